// Loads a store through etcd's Go client, with keys and requests like those of Kubernetes. Checks each answer. Prints "ready"
// when the load begins, and one line of JSON at its end.
package main

import (
	"context"
	"encoding/json"
	"flag"
	"fmt"
	"log"
	"math/rand"
	"os"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/client/pkg/v3/transport"
	etcd "go.etcd.io/etcd/client/v3"
)

var (
	endpoints = flag.String("endpoints", "", "host:port,…")
	work      = flag.String("work", "get", "fill, check, get, serializable, mixed, put, update, watched, page, count, list, keepalive or delete")
	inFlight  = flag.Int("in-flight", 16, "requests at a time")
	keys      = flag.Int("keys", 20000, "keys that fill writes, and the others expect")
	size      = flag.Int("bytes", 2000, "of a value")
	seconds   = flag.Float64("seconds", 3, "of a run; fill, check and delete take as long as they need")
	first     = flag.Int("first", 0, "number of the first key that fill writes")
	batch     = flag.Int("batch", 1, "keys in each transaction of fill; 1: plain puts")
	pass      = flag.Int("pass", 0, "chooses the values that fill writes, and check expects")
	beside    = flag.Float64("puts-beside", 0, "puts a second that run beside the load, and are not counted")
	ca        = flag.String("ca", "", "CA of the servers: connect with TLS")
	cert      = flag.String("cert", "", "certificate of the client")
	certKey   = flag.String("key", "", "its key")

	ctx   = context.Background()
	noise = make([]byte, 4<<20)
	// The keys that fill has taken.
	filled atomic.Int64
	// The namespaces that check has taken.
	checked atomic.Int64
	// The highest revision in a header that mixed has seen.
	newest atomic.Int64
)

const (
	prefix = "/registry/pods/"
	// Each client stands for an API server.
	clientCount = 3
	pageKeys    = 500
	namespaces  = 100
	// Each worker of update has so many keys of its own.
	updatedKeys = 50
	// The share of puts in mixed.
	putShare = 0.05
)

func key(i int) string { return fmt.Sprintf("%sns-%03d/pod-%08d", prefix, i%namespaces, i) }

func value() string {
	at := rand.Intn(len(noise) - *size)
	return string(noise[at : at+*size])
}

// filledValue depends only on the number of its key, and on the pass.
func filledValue(i int) string {
	at := (i*1_000_003 + *pass*7_919) % (len(noise) - *size)
	return string(noise[at : at+*size])
}

func must[T any](v T, err error) T {
	if err != nil {
		log.Fatal(err)
	}
	return v
}

func expect(isSo bool, fault string) {
	if !isSo {
		log.Fatal(fault)
	}
}

// requestOf returns the function that sends one request of a worker. It returns false when there is nothing left to send.
func requestOf(c *etcd.Client, worker int) func() bool {
	always := func(send func()) func() bool { return func() bool { send(); return true } }
	switch *work {
	case "fill":
		return func() bool { return fill(c) }
	case "check":
		return func() bool { return check(c) }
	case "get":
		return always(func() { expect(len(must(c.Get(ctx, key(rand.Intn(*keys)))).Kvs) == 1, "a key is missing") })
	case "serializable":
		return always(func() {
			expect(len(must(c.Get(ctx, key(rand.Intn(*keys)), etcd.WithSerializable())).Kvs) == 1, "a key is missing")
		})
	case "mixed":
		return always(func() { getOrPut(c) })
	case "put":
		return always(func() { must(c.Put(ctx, key(rand.Intn(*keys)), value())) })
	case "update", "watched":
		var own []string
		for i := range updatedKeys {
			own = append(own, key((worker+*inFlight*i)%*keys))
		}
		known := revisionsOf(c, own)
		return always(func() { update(c, own[rand.Intn(updatedKeys)], known) })
	case "page":
		return always(func() {
			from := fmt.Sprintf("%sns-%03d/", prefix, rand.Intn(90))
			r := must(c.Get(ctx, from, etcd.WithRange(etcd.GetPrefixRangeEnd(prefix)), etcd.WithLimit(pageKeys)))
			expect(r.Count > 0 && len(r.Kvs) == min(pageKeys, int(r.Count)) && r.More == (r.Count > pageKeys), "a page is short")
		})
	case "count":
		return always(func() {
			expect(must(c.Get(ctx, prefix, etcd.WithPrefix(), etcd.WithCountOnly())).Count == int64(*keys), "a count is wrong")
		})
	case "list":
		return always(func() { expect(len(must(c.Get(ctx, prefix, etcd.WithPrefix())).Kvs) == *keys, "a list is short") })
	case "keepalive":
		lease := must(c.Grant(ctx, 60)).ID
		stream := must(pb.NewLeaseClient(c.ActiveConnection()).LeaseKeepAlive(ctx))
		return always(func() {
			expect(stream.Send(&pb.LeaseKeepAliveRequest{ID: int64(lease)}) == nil && must(stream.Recv()).TTL > 0, "a lease has ended")
		})
	case "delete":
		return always(func() { must(c.Put(ctx, "/other", "value")) })
	}
	log.Fatalf("there is no work %q", *work)
	return nil
}

// getOrPut checks that no header names an older revision than any worker had seen before the request.
func getOrPut(c *etcd.Client) {
	seen := newest.Load()
	var revision int64
	if rand.Float64() < putShare {
		revision = must(c.Put(ctx, key(rand.Intn(*keys)), value())).Header.Revision
	} else {
		r := must(c.Get(ctx, key(rand.Intn(*keys))))
		expect(len(r.Kvs) == 1, "a key is missing")
		revision = r.Header.Revision
	}
	expect(revision >= seen, "a header names an old revision")
	for seen < revision && !newest.CompareAndSwap(seen, revision) {
		seen = newest.Load()
	}
}

// putBeside sends puts at random times, however long each one takes.
func putBeside(c *etcd.Client) {
	for {
		time.Sleep(time.Duration(rand.ExpFloat64() / *beside * float64(time.Second)))
		go func() { must(c.Put(ctx, key(rand.Intn(*keys)), value())) }()
	}
}

// fill writes the next batch of keys. It returns false if none is left.
func fill(c *etcd.Client) bool {
	end := *first + int(filled.Add(int64(*batch)))
	var puts []etcd.Op
	for i := end - *batch; i < min(end, *keys); i++ {
		puts = append(puts, etcd.OpPut(key(i), filledValue(i)))
	}
	if len(puts) == 0 {
		return false
	}
	request := etcd.OpTxn(nil, puts, nil)
	if len(puts) == 1 {
		request = puts[0]
	}
	// One stall must not cost a fill of many minutes. The client logs each failure.
	for range 3 {
		if _, err := c.Do(ctx, request); err == nil {
			return true
		}
		time.Sleep(time.Second)
	}
	must(c.Do(ctx, request))
	return true
}

// check reads the next namespace, and compares it with what fill has written. It returns false if none is left.
func check(c *etcd.Client) bool {
	i := int(checked.Add(1)) - 1
	if i >= namespaces {
		return false
	}
	from := fmt.Sprintf("%sns-%03d/", prefix, i)
	end := etcd.GetPrefixRangeEnd(from)
	for more := true; more; {
		r := must(c.Get(ctx, from, etcd.WithRange(end), etcd.WithLimit(pageKeys)))
		for _, kv := range r.Kvs {
			expect(i < *keys && string(kv.Key) == key(i) && string(kv.Value) == filledValue(i), "wrong content at "+key(i))
			from, i = key(i)+"\x00", i+namespaces
		}
		more = r.More
	}
	expect(i >= *keys, "missing: "+key(i))
	return true
}

// revisionsOf stands for the cache of an API server. Without it the first update of each key would take two transactions, and a short
// run would punish the slower store twice.
func revisionsOf(c *etcd.Client, keys []string) map[string]int64 {
	var gets []etcd.Op
	for _, key := range keys {
		gets = append(gets, etcd.OpGet(key, etcd.WithKeysOnly()))
	}
	known := map[string]int64{}
	for i, r := range must(c.Txn(ctx).Then(gets...).Commit()).Responses {
		known[keys[i]] = r.GetResponseRange().Kvs[0].ModRevision
	}
	return known
}

// update is the API server's: it compares the revision of the key, then puts, or else reads and tries again.
func update(c *etcd.Client, key string, known map[string]int64) {
	for {
		isKnown := etcd.Compare(etcd.ModRevision(key), "=", known[key])
		r := must(c.Txn(ctx).If(isKnown).Then(etcd.OpPut(key, value())).Else(etcd.OpGet(key)).Commit())
		if r.Succeeded {
			known[key] = r.Header.Revision
			return
		}
		known[key] = r.Responses[0].GetResponseRange().Kvs[0].ModRevision
	}
}

// watch counts the events of all keys, which come with the values before.
func watch(c *etcd.Client, events *atomic.Int64) {
	changes := c.Watch(ctx, prefix, etcd.WithPrefix(), etcd.WithPrevKV(), etcd.WithCreatedNotify())
	<-changes
	go func() {
		for answer := range changes {
			events.Add(int64(len(answer.Events)))
		}
	}()
}

// run sends requests until isOver, and returns the milliseconds of each one, sorted.
func run(requests []func() bool, isOver func() bool) []float64 {
	times := make([][]float64, len(requests))
	var group sync.WaitGroup
	for w, request := range requests {
		group.Go(func() {
			for began := time.Now(); request(); began = time.Now() {
				times[w] = append(times[w], time.Since(began).Seconds()*1000)
				if isOver() {
					return
				}
			}
		})
	}
	group.Wait()
	all := slices.Concat(times...)
	slices.Sort(all)
	return all
}

func main() {
	flag.Parse()
	rand.New(rand.NewSource(1)).Read(noise)
	var clients []*etcd.Client
	var events atomic.Int64
	config := etcd.Config{Endpoints: strings.Split(*endpoints, ","), DialTimeout: 5 * time.Second}
	if *ca != "" {
		config.TLS = must(transport.TLSInfo{TrustedCAFile: *ca, CertFile: *cert, KeyFile: *certKey}.ClientConfig())
	}
	for range clientCount {
		c := must(etcd.New(config))
		must(c.Get(ctx, "warm"))
		if *work == "watched" {
			watch(c, &events)
		}
		clients = append(clients, c)
	}
	var requests []func() bool
	for w := range *inFlight {
		requests = append(requests, requestOf(clients[w%clientCount], w))
	}
	if *beside > 0 {
		go putBeside(clients[0])
	}
	fmt.Println("ready")
	start := time.Now()
	isOver := func() bool { return *work != "fill" && *work != "check" && time.Since(start).Seconds() >= *seconds }
	if *work == "delete" {
		// One call deletes all keys, and the figures are those of the other requests meanwhile.
		var isDeleted atomic.Bool
		isOver = isDeleted.Load
		go func() {
			expect(must(clients[0].Delete(ctx, prefix, etcd.WithPrefix())).Deleted == int64(*keys), "keys are left")
			isDeleted.Store(true)
		}()
	}
	times := run(requests, isOver)
	n := len(times)
	for *work == "watched" && events.Load() < int64(clientCount*n) {
		expect(time.Since(start).Seconds() < *seconds+30, "events are missing")
		time.Sleep(time.Millisecond)
	}
	json.NewEncoder(os.Stdout).Encode(map[string]float64{
		"count": float64(n), "seconds": time.Since(start).Seconds(), "p50": times[n/2], "p99": times[n*99/100], "max": times[n-1],
	})
}
