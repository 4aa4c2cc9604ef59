// etcd's own Go client, with nothing changed but the address. In a module: go get go.etcd.io/etcd/client/v3
package main

import (
	"context"
	"fmt"
	"log"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
)

func main() {
	client, err := clientv3.New(clientv3.Config{Endpoints: []string{"127.0.0.1:7400"}})
	if err != nil {
		log.Fatal(err)
	}
	defer client.Close()
	ctx, cancel := context.WithTimeout(context.Background(), 30*time.Second)
	defer cancel()

	put, err := client.Put(ctx, "colour", "red")
	if err != nil {
		log.Fatal(err)
	}
	got, err := client.Get(ctx, "colour")
	if err != nil {
		log.Fatal(err)
	}
	for _, kv := range got.Kvs {
		fmt.Printf("%s\n", kv.Value)
	}
	changes := <-client.Watch(ctx, "colour", clientv3.WithRev(put.Header.Revision))
	for _, event := range changes.Events {
		fmt.Printf("watched %s\n", event.Kv.Value)
	}
}
