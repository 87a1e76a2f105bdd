package main

import (
	"bufio"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"strings"
	"sync"
)

// postProducer sends each record in its own request to any broker, over keep-alive connections.
// It bypasses http.Client, which would take CPU time from the brokers.
func postProducer(ctx context.Context, r round, ack func([]byte, error)) (producer, error) {
	const format = "POST /v1/topic/%s/messages?partitionKey=%s HTTP/1.1\r\nHost: %s\r\n%s" +
		"Content-Type: application/json\r\nContent-Length: %d\r\n\r\n%s"
	login := r.cluster.loginHeader()
	type record struct{ key, value []byte }
	queue := make(chan record, max(r.inFlight, r.queued))
	ctx, cancel := context.WithCancel(ctx)
	var workers sync.WaitGroup
	stop := func() {
		cancel()
		close(queue)
		workers.Wait()
	}
	for i := range r.inFlight {
		addr := r.cluster.addrs[i%brokers] + ":9251"
		conn, err := r.cluster.dial(ctx, addr)
		if err != nil {
			stop()
			return producer{}, err
		}
		context.AfterFunc(ctx, func() { conn.Close() })
		workers.Go(func() {
			responses := bufio.NewReader(conn)
			for rec := range queue {
				_, err := fmt.Fprintf(conn, format, r.topic.name, rec.key, addr, login, len(rec.value), rec.value)
				if err == nil {
					_, err = readBody(http.ReadResponse(responses, nil))
				}
				ack(rec.value, err)
			}
		})
	}
	send := func(key, value []byte) error {
		queue <- record{key, value}
		return nil
	}
	return producer{send, stop}, nil
}

// callHTTP sends a request and decodes the JSON response into out, unless out is nil. Deleting a
// missing resource succeeds.
func (a access) callHTTP(ctx context.Context, method, target, body string, out any) error {
	req, err := http.NewRequestWithContext(ctx, method, "http://"+target, strings.NewReader(body))
	if err != nil {
		return err
	}
	res, err := a.do(req)
	if err == nil && method == "DELETE" && res.StatusCode == http.StatusNotFound {
		return res.Body.Close()
	}
	data, err := readBody(res, err)
	if err != nil || out == nil {
		return err
	}
	return json.Unmarshal(data, out)
}

// readBody returns the body of a successful response.
func readBody(res *http.Response, err error) ([]byte, error) {
	if err != nil {
		return nil, err
	}
	defer res.Body.Close()
	body, err := io.ReadAll(res.Body)
	if res.StatusCode/100 != 2 {
		return nil, fmt.Errorf("%s: %s", res.Status, body)
	}
	return body, err
}
