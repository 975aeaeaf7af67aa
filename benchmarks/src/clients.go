// Ordinary clients for the key-value benchmarks: etcd's Go client, and Go's HTTP client for Consul's API.
//
// Usage: clients etcd|http put|get|stale-get CLIENTS ADDRESS...
//
// Each line on standard input is a duration in milliseconds, for which all clients send requests. The reply is one
// line: the elapsed nanoseconds, the number of failures, and the nanoseconds of each successful request.
package main

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"log"
	"net/http"
	"os"
	"strconv"
	"strings"
	"sync"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
)

// The keys and values are the same as in load.rs, which writes them before they are read.
const (
	keysPerClient = 50
	valueBytes    = 256
)

var value = strings.Repeat("v", valueBytes)

type request func(key string) error

// All clients of one server share a connection, as etcd's documentation recommends.
func etcdRequest(work, address string) request {
	client, err := clientv3.New(clientv3.Config{Endpoints: []string{address}})
	if err != nil {
		log.Fatal(err)
	}
	var options []clientv3.OpOption
	if work == "stale-get" {
		options = append(options, clientv3.WithSerializable())
	}
	return func(key string) error {
		if work == "put" {
			_, err := client.Put(context.Background(), key, value)
			return err
		}
		reply, err := client.Get(context.Background(), key, options...)
		if err == nil && len(reply.Kvs) != 1 {
			return errors.New("the key does not exist")
		}
		return err
	}
}

func httpRequest(work, address string, clients int) request {
	client := &http.Client{Transport: &http.Transport{MaxIdleConnsPerHost: clients}}
	return func(key string) error {
		method, url, body := "GET", "http://"+address+"/v1/kv/"+key, io.Reader(nil)
		switch work {
		case "put":
			method, body = "PUT", strings.NewReader(value)
		case "stale-get":
			url += "?stale"
		}
		request, err := http.NewRequest(method, url, body)
		if err != nil {
			return err
		}
		response, err := client.Do(request)
		if err != nil {
			return err
		}
		defer response.Body.Close()
		text, err := io.ReadAll(response.Body)
		if err == nil && (response.StatusCode != http.StatusOK || string(text) == "false") {
			return fmt.Errorf("%s: %s", response.Status, text)
		}
		return err
	}
}

// run lets each client send one request after another, at least one, until length has passed.
func run(servers []request, clients int, length time.Duration) (times []time.Duration, failures []error) {
	var group sync.WaitGroup
	var results sync.Mutex
	end := time.Now().Add(length)
	for number := range clients {
		group.Go(func() {
			var own []time.Duration
			var failed []error
			for round := 0; round == 0 || time.Now().Before(end); round++ {
				key := "bench/" + strconv.Itoa(number) + "/" + strconv.Itoa(round%keysPerClient)
				begin := time.Now()
				if err := servers[number%len(servers)](key); err != nil {
					failed = append(failed, err)
				} else {
					own = append(own, time.Since(begin))
				}
			}
			results.Lock()
			defer results.Unlock()
			times, failures = append(times, own...), append(failures, failed...)
		})
	}
	group.Wait()
	return times, failures
}

func main() {
	if len(os.Args) < 5 {
		log.Fatal("usage: clients etcd|http put|get|stale-get CLIENTS ADDRESS...")
	}
	protocol, work := os.Args[1], os.Args[2]
	clients, err := strconv.Atoi(os.Args[3])
	if err != nil {
		log.Fatal(err)
	}
	var servers []request
	for _, address := range os.Args[4:] {
		if protocol == "etcd" {
			servers = append(servers, etcdRequest(work, address))
		} else {
			servers = append(servers, httpRequest(work, address, clients))
		}
	}
	output := bufio.NewWriter(os.Stdout)
	for input := bufio.NewScanner(os.Stdin); input.Scan(); {
		milliseconds, err := strconv.Atoi(input.Text())
		if err != nil {
			log.Fatal(err)
		}
		begin := time.Now()
		times, failures := run(servers, clients, time.Duration(milliseconds)*time.Millisecond)
		fmt.Fprint(output, time.Since(begin).Nanoseconds(), len(failures))
		for _, one := range times {
			fmt.Fprint(output, " ", one.Nanoseconds())
		}
		if len(failures) > 0 {
			log.Print(failures[0])
		}
		fmt.Fprintln(output)
		output.Flush()
	}
}
