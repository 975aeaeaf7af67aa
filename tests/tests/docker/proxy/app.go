// The web app of the stories about the way in from outside, and its clients.
//
//	app serve              port 8080; closes it on SIGTERM. Each POST is a line in /counts.
//	                       LISTEN is the only address to listen on; "hostname" is the container's own name.
//	                       With RESET, every 20th POST is read and counted, and its connection is then reset.
//	app load CA SECONDS RATE NAME ADDRESS...   GET and POST in turn, prints what failed as JSON
package main

import (
	"bufio"
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"os/signal"
	"strconv"
	"sync"
	"sync/atomic"
	"syscall"
	"time"
)

func main() {
	if len(os.Args) > 1 && os.Args[1] == "load" {
		load(os.Args[2:])
		return
	}
	serve()
}

func serve() {
	host, _ := os.Hostname()
	counts, err := os.OpenFile("/counts/"+host, os.O_APPEND|os.O_CREATE|os.O_WRONLY, 0o644)
	if err != nil {
		fmt.Println(err)
	}
	var posts atomic.Int64
	http.HandleFunc("/", func(w http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body)
		if r.Method == "POST" {
			// One write, so that lines stay whole.
			fmt.Fprintf(counts, "%s\n", r.URL.Query().Get("id"))
			if os.Getenv("RESET") != "" && posts.Add(1)%20 == 0 {
				connection, _, _ := w.(http.Hijacker).Hijack()
				connection.(*net.TCPConn).SetLinger(0)
				connection.Close()
				return
			}
		}
		fmt.Fprintf(w, "%s %s %s %d for=%s proto=%s host=%s\n", r.Method, r.URL, os.Getenv("VERSION"), len(body),
			r.Header.Get("X-Forwarded-For"), r.Header.Get("X-Forwarded-Proto"), r.Host)
	})
	// Three lines, a moment apart.
	http.HandleFunc("/stream", func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Content-Type", "text/event-stream")
		for number := 1; number <= 3; number++ {
			fmt.Fprintf(w, "data: %d %d\n\n", number, time.Now().UnixMilli())
			w.(http.Flusher).Flush()
			time.Sleep(300 * time.Millisecond)
		}
	})
	// As a WebSocket begins; afterwards each line comes back.
	http.HandleFunc("/socket", func(w http.ResponseWriter, r *http.Request) {
		connection, both, err := w.(http.Hijacker).Hijack()
		if err != nil {
			return
		}
		defer connection.Close()
		fmt.Fprintf(connection, "HTTP/1.1 101 Switching Protocols\r\nConnection: Upgrade\r\nUpgrade: %s\r\n\r\n", r.Header.Get("Upgrade"))
		for {
			line, err := both.ReadString('\n')
			if err != nil {
				return
			}
			fmt.Fprintf(connection, "you said %s", line)
		}
	})
	listen := os.Getenv("LISTEN")
	if listen == "hostname" {
		listen = host
	}
	server := &http.Server{Addr: listen + ":8080"}
	stop := make(chan os.Signal, 1)
	signal.Notify(stop, syscall.SIGTERM)
	ended := make(chan bool)
	go func() {
		<-stop
		server.Shutdown(context.Background())
		close(ended)
	}()
	fmt.Println(server.ListenAndServe())
	<-ended
}

type result struct {
	Sent, Failed, FailedPosts int
	LongestMs                 int64
	Errors                    map[string]int
	Posts                     []string
}

func load(arguments []string) {
	pem, err := os.ReadFile(arguments[0])
	roots := x509.NewCertPool()
	if err != nil || !roots.AppendCertsFromPEM(pem) {
		fmt.Println("no CA:", err)
		os.Exit(1)
	}
	seconds, _ := strconv.ParseFloat(arguments[1], 64)
	rate, _ := strconv.ParseFloat(arguments[2], 64)
	name, addresses := arguments[3], arguments[4:]
	clients := make([]*http.Client, len(addresses))
	for at, address := range addresses {
		transport := &http.Transport{
			TLSClientConfig:     &tls.Config{RootCAs: roots},
			MaxIdleConnsPerHost: 1000,
			DialContext: func(ctx context.Context, network, _ string) (net.Conn, error) {
				return (&net.Dialer{Timeout: 5 * time.Second}).DialContext(ctx, network, address+":443")
			},
		}
		clients[at] = &http.Client{Transport: transport, Timeout: 60 * time.Second}
	}
	found := result{Errors: map[string]int{}}
	var lock sync.Mutex
	var all sync.WaitGroup
	// The test ends the load by closing standard input, or the time does.
	over := make(chan bool)
	go func() {
		bufio.NewReader(os.Stdin).ReadString('\n')
		close(over)
	}()
	ticks := time.NewTicker(time.Duration(float64(time.Second) / rate))
	end := time.After(time.Duration(seconds * float64(time.Second)))
	run := strconv.FormatInt(time.Now().UnixNano(), 36)
	for number := 0; ; number++ {
		select {
		case <-ticks.C:
		case <-end:
			number = -1
		case <-over:
			number = -1
		}
		if number < 0 {
			break
		}
		all.Add(1)
		go func(number int) {
			defer all.Done()
			method, id := "GET", fmt.Sprintf("%s-%d", run, number)
			if number%2 == 1 {
				method = "POST"
			}
			request, _ := http.NewRequest(method, "https://"+name+"/?id="+id, nil)
			begun := time.Now()
			answer, err := clients[number/2%len(clients)].Do(request)
			problem := ""
			if err != nil {
				problem = err.Error()
			} else {
				body, _ := io.ReadAll(answer.Body)
				answer.Body.Close()
				if answer.StatusCode != 200 {
					problem = fmt.Sprintf("%s %d %s", method, answer.StatusCode, body)
				}
			}
			lock.Lock()
			defer lock.Unlock()
			found.Sent++
			found.LongestMs = max(found.LongestMs, time.Since(begun).Milliseconds())
			if problem != "" {
				found.Failed++
				if method == "POST" {
					found.FailedPosts++
				}
				found.Errors[problem]++
			} else if method == "POST" {
				found.Posts = append(found.Posts, id)
			}
		}(number)
	}
	all.Wait()
	json.NewEncoder(os.Stdout).Encode(found)
}
