import io.etcd.jetcd.ByteSequence;
import io.etcd.jetcd.Client;
import io.etcd.jetcd.lease.LeaseKeepAliveResponse;
import io.etcd.jetcd.options.WatchOption;
import io.etcd.jetcd.support.Observers;
import java.nio.charset.StandardCharsets;
import java.util.Arrays;
import java.util.concurrent.ExecutionException;

/**
 * A stream for each watch. test/long/many-streams.test.ts describes the arguments and the output.
 * jetcd resumes watches and keepalives by itself.
 */
public class ManyStreams {
  static final long TTL_SECONDS = 30;

  public static void main(String[] args) throws Exception {
    int watches = Integer.parseInt(args[0]);
    int leases = Integer.parseInt(args[1]);
    String[] endpoints = Arrays.copyOfRange(args, 4, args.length);
    Client client = Client.builder().endpoints(endpoints).user(bytes(args[2])).password(bytes(args[3])).build();

    for (int index = 0; index < leases; index++) {
      long lease = client.getLeaseClient().grant(TTL_SECONDS).get().getID();
      if (index == 0) {
        System.out.println("locked " + client.getLockClient().lock(bytes("app/lock"), lease).get().getKey());
      }
      client.getLeaseClient().keepAlive(lease, Observers.<LeaseKeepAliveResponse>builder()
          .onNext(response -> System.out.println("renewed " + lease))
          .onCompleted(() -> System.out.println("lost " + lease))
          .build());
    }
    for (int index = 0; index < watches; index++) {
      String key = "app/watched/" + index;
      client.getWatchClient().watch(bytes(key), WatchOption.builder().withRevision(1).build(),
          response -> response.getEvents().forEach(event ->
              System.out.println("event " + key + " " + event.getKeyValue().getVersion())),
          error -> System.out.println("error of a watch: " + error.getMessage()),
          () -> System.out.println("lost " + key));
    }
    for (long index = 0; ; index++) {
      String key = "app/put/" + index;
      try {
        client.getKVClient().put(bytes(key), ByteSequence.EMPTY).get();
        System.out.println("put " + key);
      } catch (ExecutionException error) {
        System.out.println("error " + error.getMessage());
      }
      Thread.sleep(100);
    }
  }

  static ByteSequence bytes(String text) {
    return ByteSequence.from(text, StandardCharsets.UTF_8);
  }
}
