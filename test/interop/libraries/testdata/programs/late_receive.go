// The response to a receive is seconds late, as after packet loss. Its job has one delivery.
package main

import (
	"context"
	"fmt"
	"log"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os"
	"strings"
	"sync/atomic"
	"time"

	"github.com/skeinmq/skein/client"
)

const (
	late    = 7500 * time.Millisecond // a worker moves on after 4.5 seconds
	timeout = 20 * time.Second
)

func main() {
	broker, name := os.Getenv("SKEIN_URL"), os.Getenv("NAME")
	send(http.MethodPost, broker+"/v1/topic/"+name+"/messages", `"job"`)
	send(http.MethodPut, broker+"/v1/queues/"+name, fmt.Sprintf(`{"topics":[%q],"maxDeliveries":1}`, name))

	c, err := client.New(client.Config{Servers: []string{lateProxy(broker)}, Via: client.Through})
	check(err)
	ctx, cancel := context.WithTimeout(context.Background(), late+timeout)
	defer cancel()
	err = c.Work(ctx, client.WorkConfig{Queue: name, Topic: name, MaxJobs: 1}, func(_ context.Context, job *client.Job) error {
		fmt.Println("ran as delivery", job.Deliveries)
		return nil
	})
	fmt.Println("Work returned", err)
}

// lateProxy holds the first response with a job, until the client asks again or for late.
func lateProxy(broker string) string {
	target, err := url.Parse(broker)
	check(err)
	var held atomic.Bool
	askedAgain := make(chan struct{}, 1)
	proxy := httputil.NewSingleHostReverseProxy(target)
	proxy.ModifyResponse = func(res *http.Response) error {
		switch {
		case !strings.HasSuffix(res.Request.URL.Path, "/receive"):
		case held.Load():
			select {
			case askedAgain <- struct{}{}:
			default:
			}
		case res.StatusCode == http.StatusOK:
			held.Store(true)
			select {
			case <-askedAgain:
			case <-time.After(late):
			}
		}
		return nil
	}
	return httptest.NewServer(proxy).URL
}

func send(method, address, body string) {
	req, err := http.NewRequest(method, address, strings.NewReader(body))
	check(err)
	res, err := http.DefaultClient.Do(req)
	check(err)
	defer res.Body.Close()
	if res.StatusCode >= 300 {
		log.Fatalf("%s %s: %s", method, address, res.Status)
	}
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}
