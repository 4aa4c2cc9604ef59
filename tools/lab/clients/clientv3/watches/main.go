// Keeps 50 watches on one stream while it cuts its own connections, and checks that each gets every event once and in order.
// Usage: watches SECONDS ENDPOINT...; the cluster must have no users yet.
package main

import (
	"context"
	"fmt"
	"log"
	"math/rand"
	"net"
	"os"
	"strconv"
	"sync/atomic"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"
	"google.golang.org/grpc"
)

const watches, keys = 50, 10

func must[T any](value T, err error) T {
	if err != nil {
		log.Fatal(err)
	}
	return value
}

func keyOf(i int) string { return fmt.Sprint("key/", i%keys) }

// every repeats the work until the context ends. The work may fail: servers are killed meanwhile.
func every(ctx context.Context, pause time.Duration, work func(context.Context)) {
	for ctx.Err() == nil {
		attempt, cancel := context.WithTimeout(ctx, 2*time.Second)
		work(attempt)
		cancel()
		time.Sleep(pause)
	}
}

// watching is closed when all watches are open.
var watching = make(chan struct{})

// dialBriefly opens a connection that is cut within three seconds, but not before the watches are open.
func dialBriefly(ctx context.Context, address string) (net.Conn, error) {
	conn, err := (&net.Dialer{}).DialContext(ctx, "tcp", address)
	if err == nil {
		time.AfterFunc(time.Duration(500+rand.Intn(2500))*time.Millisecond, func() {
			<-watching
			conn.Close()
		})
	}
	return conn, err
}

// follow relies on versions: each put raises the version of its key by one.
func follow(id int, answers clientv3.WatchChan, version, position *atomic.Int64) {
	for answer := range answers {
		if err := answer.Err(); err != nil {
			log.Fatalf("watch %d: %v", id, err)
		}
		for _, event := range answer.Events {
			if wanted := version.Add(1); event.Kv.Version != wanted {
				log.Fatalf("watch %d got version %d in place of %d", id, event.Kv.Version, wanted)
			}
			position.Store(event.Kv.ModRevision)
		}
		if answer.IsProgressNotify() {
			position.Store(answer.Header.Revision)
		}
	}
	log.Fatalf("watch %d ended", id)
}

// churn logs in, and leaves a lease and a watch behind.
func churn(ctx context.Context, config clientv3.Config) {
	client, err := clientv3.New(config)
	if err != nil {
		return
	}
	defer client.Close()
	client.Watch(ctx, "churn")
	if lease, err := client.Grant(ctx, 3); err == nil {
		client.Put(ctx, "churn", "", clientv3.WithLease(lease.ID))
	}
}

func main() {
	ctx := context.Background()
	config := clientv3.Config{Endpoints: os.Args[2:], DialTimeout: 10 * time.Second, Logger: zap.NewNop()}
	first := must(clientv3.New(config))
	must(first.UserAdd(ctx, "root", "example"))
	must(first.UserGrantRole(ctx, "root", "root"))
	must(first.AuthEnable(ctx))
	config.Username, config.Password = "root", "example"
	writer := must(clientv3.New(config))
	cut := config
	cut.DialOptions = []grpc.DialOption{grpc.WithContextDialer(dialBriefly)}
	watcher := must(clientv3.New(cut))

	start := must(writer.Put(ctx, "start", "")).Header.Revision
	var versions, positions [watches]atomic.Int64
	for i := range versions {
		go follow(i, watcher.Watch(ctx, keyOf(i), clientv3.WithRev(start)), &versions[i], &positions[i])
	}
	close(watching)
	fmt.Println("watching")

	running, stop := context.WithTimeout(ctx, time.Duration(must(strconv.Atoi(os.Args[1])))*time.Second)
	defer stop()
	go every(running, 20*time.Millisecond, func(c context.Context) { watcher.RequestProgress(c) })
	go every(running, time.Second, func(c context.Context) { churn(c, config) })
	// A client resumes each watch behind the last revision that it has heard of. Everything before the oldest of these may go.
	var compactions atomic.Int64
	go every(running, time.Second, func(c context.Context) {
		oldest := positions[0].Load()
		for i := range positions {
			oldest = min(oldest, positions[i].Load())
		}
		if _, err := writer.Compact(c, max(oldest, 1)); err == nil {
			compactions.Add(1)
		}
	})
	// Low keys are busy, and high ones quiet.
	every(running, 20*time.Millisecond, func(c context.Context) { writer.Put(c, keyOf(rand.Intn(1+rand.Intn(keys))), "") })

	events, deadline := int64(0), time.Now().Add(time.Minute)
	for i := range versions {
		newest, err := writer.Get(ctx, keyOf(i))
		for err != nil && time.Now().Before(deadline) {
			time.Sleep(50 * time.Millisecond)
			newest, err = writer.Get(ctx, keyOf(i))
		}
		for _, kv := range must(newest, err).Kvs {
			for versions[i].Load() < kv.Version {
				if time.Now().After(deadline) {
					log.Fatalf("watch %d got %d of %d events", i, versions[i].Load(), kv.Version)
				}
				time.Sleep(50 * time.Millisecond)
			}
			events += kv.Version
		}
	}
	fmt.Println(events, "events,", compactions.Load(), "compactions")
}
