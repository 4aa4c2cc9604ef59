// A client over HTTP with retries and a watch. Each goroutine that writes needs a client id of its own.
package main

import (
	"bufio"
	"bytes"
	"crypto/rand"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"time"
)

var servers = []string{"http://127.0.0.1:7400"} // name all of them
var client = make([]byte, 16)
var writes int

type answer struct {
	Value    []byte
	Revision int64 `json:",string"`
	Changes  []struct{ Value []byte }
}

// call sends a request until it is answered. A write keeps its id, so that it runs once.
func call(method, path, body string) (found answer, err error) {
	writes++
	id := fmt.Sprintf("%s:%d", hex.EncodeToString(client), writes)
	patient := http.Client{Timeout: 10 * time.Second}
	for try := 0; try < 10; try++ {
		request, _ := http.NewRequest(method, servers[try%len(servers)]+path, bytes.NewBufferString(body))
		if method != "GET" {
			request.Header.Set("x-keychaindb-request-id", id)
		}
		if response, failure := patient.Do(request); failure == nil {
			text, cut := io.ReadAll(response.Body)
			response.Body.Close()
			if cut == nil && response.StatusCode == 200 {
				return found, json.Unmarshal(text, &found)
			}
			if response.StatusCode >= 400 && response.StatusCode < 500 && response.StatusCode != 429 {
				return found, fmt.Errorf("%s", text)
			}
		}
		time.Sleep(100 * time.Millisecond << min(try, 4))
	}
	return found, fmt.Errorf("%s %s: no answer; a write may have been applied", method, path)
}

// watch tells of every change from a revision on, until told returns false. A lost connection leaves no gap.
func watch(prefix string, revision int64, told func(value []byte) bool) error {
	for try := 0; ; try++ {
		url := fmt.Sprintf("%s/v1/watch?prefix=%s&revision=%d", servers[try%len(servers)], prefix, revision)
		if response, err := http.Get(url); err == nil {
			if response.StatusCode >= 400 && response.StatusCode < 500 && response.StatusCode != 429 {
				defer response.Body.Close()
				text, _ := io.ReadAll(response.Body)
				return fmt.Errorf("%s", text) // e.g. COMPACTED after a restore: read all keys again
			}
			lines := bufio.NewReader(response.Body)
			for {
				line, err := lines.ReadBytes('\n')
				var next answer
				if err != nil || json.Unmarshal(line, &next) != nil || next.Revision == 0 {
					break
				}
				for _, change := range next.Changes {
					if !told(change.Value) {
						response.Body.Close()
						return nil
					}
				}
				revision = next.Revision + 1
			}
			response.Body.Close()
		}
		time.Sleep(500 * time.Millisecond)
	}
}

func main() {
	rand.Read(client)
	written, err := call("PUT", "/v1/keys/colour", `{"valueText":"red"}`)
	if err != nil {
		panic(err)
	}
	found, _ := call("GET", "/v1/keys/colour", "")
	fmt.Println(string(found.Value))
	err = watch("colour", written.Revision, func(value []byte) bool {
		fmt.Println("watched", string(value))
		return false
	})
	if err != nil {
		panic(err)
	}
}
