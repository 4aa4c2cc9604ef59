//! A stream for each watch and each lease. test/long/many-streams.test.ts describes the arguments and the output.
//! The crate resumes no stream, so this program does.
use etcd_client::{Client, ConnectOptions, Error, LockOptions, WatchOptions};
use std::time::Duration;
use tokio::time::sleep;

const TTL_SECONDS: u64 = 30;
const RETRY_PAUSE: Duration = Duration::from_millis(500);

async fn watch(client: &mut Client, key: &str, next_revision: &mut i64) -> Result<(), Error> {
    let options = WatchOptions::new().with_start_revision(*next_revision);
    let mut stream = client.watch(key, Some(options)).await?;
    while let Some(response) = stream.message().await? {
        if response.canceled() {
            println!("lost {key} {}", response.cancel_reason());
        }
        for kv in response.events().iter().filter_map(|event| event.kv()) {
            println!("event {key} {}", kv.version());
            *next_revision = kv.mod_revision() + 1;
        }
    }
    Ok(())
}

async fn keep_alive(client: &mut Client, lease: i64) -> Result<(), Error> {
    let (mut keeper, mut responses) = client.lease_keep_alive(lease).await?;
    loop {
        keeper.keep_alive().await?;
        match responses.message().await? {
            Some(response) if response.ttl() > 0 => println!("renewed {lease}"),
            Some(_) => println!("lost {lease}"),
            None => return Ok(()),
        }
        sleep(Duration::from_secs(TTL_SECONDS / 6)).await;
    }
}

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let args: Vec<String> = std::env::args().skip(1).collect();
    let (watches, leases): (usize, usize) = (args[0].parse()?, args[1].parse()?);
    let login = ConnectOptions::new().with_user(&args[2], &args[3]);
    let mut client = Client::connect(&args[4..], Some(login)).await?;

    for index in 0..leases {
        let lease = client.lease_grant(TTL_SECONDS as i64, None).await?.id();
        if index == 0 {
            let options = LockOptions::new().with_lease(lease);
            let lock = client.lock("app/lock", Some(options)).await?;
            println!("locked {}", String::from_utf8_lossy(lock.key()));
        }
        let mut client = client.clone();
        tokio::spawn(async move {
            loop {
                let _ = keep_alive(&mut client, lease).await;
                sleep(RETRY_PAUSE).await;
            }
        });
    }
    for index in 0..watches {
        let mut client = client.clone();
        tokio::spawn(async move {
            let (key, mut next_revision) = (format!("app/watched/{index}"), 1);
            loop {
                let _ = watch(&mut client, &key, &mut next_revision).await;
                sleep(RETRY_PAUSE).await;
            }
        });
    }
    for index in 0u64.. {
        let key = format!("app/put/{index}");
        match client.put(key.as_str(), "", None).await {
            Ok(_) => println!("put {key}"),
            Err(error) => println!("error {error}"),
        }
        sleep(Duration::from_millis(100)).await;
    }
    Ok(())
}
