package main

import (
	"bufio"
	"bytes"
	"context"
	"fmt"
	"io"
	"math/rand/v2"
	"net/http"
	"sync"
	"time"
)

// reconnectDelay is how long an EventSource waits, as Skein's "retry" field tells it to.
const reconnectDelay = time.Second

// A feedReader follows one feed as an EventSource does.
type feedReader struct {
	round  *feedRound
	feed   int
	addr   string
	token  string
	lastID []byte

	mu       sync.Mutex
	received map[int]time.Time // by sequence number
}

func (rd *feedReader) connect(ctx context.Context) (io.ReadCloser, error) {
	r := rd.round
	_, path := r.paths(rd.feed)
	req, err := http.NewRequestWithContext(ctx, "GET", r.url(rd.addr, path), nil)
	if err != nil {
		return nil, err
	}
	req.Header.Set("Accept", "text/event-stream")
	if r.secured {
		req.Header.Set("Authorization", "Bearer "+rd.token)
	}
	if rd.lastID != nil {
		req.Header.Set("Last-Event-ID", string(rd.lastID))
	}
	res, err := r.client.Do(req)
	if err != nil || res.StatusCode != http.StatusOK {
		_, err = readBody(res, err)
		return nil, fmt.Errorf("open a stream: %w", err)
	}
	return res.Body, nil
}

// follow reads a stream, and resumes it whenever it ends. It fails only on a wrong event.
func (rd *feedReader) follow(ctx context.Context, stream io.ReadCloser) error {
	for first := true; ; first = false {
		if err := rd.read(stream); err != nil {
			return err
		}
		for stream = nil; stream == nil; stream, _ = rd.connect(ctx) {
			if sleep(ctx, reconnectDelay) != nil {
				return nil
			}
		}
		if first {
			rd.round.resumed.Add(1)
		}
	}
}

// read consumes a stream until it ends. An event counts only once its empty line has arrived.
func (rd *feedReader) read(stream io.ReadCloser) error {
	defer stream.Close()
	var id, data []byte
	isPosition := false
	for lines := bufio.NewScanner(stream); lines.Scan(); {
		line := lines.Bytes()
		if value, ok := bytes.CutPrefix(line, []byte("id: ")); ok {
			id = append(id[:0], value...)
		} else if value, ok := bytes.CutPrefix(line, []byte("data: ")); ok {
			data = append(data, value...)
		} else if string(line) == "event: position" {
			isPosition = true
		}
		if len(line) > 0 {
			continue
		}
		if len(id) > 0 {
			rd.lastID = append(rd.lastID[:0], id...)
		}
		if len(data) > 0 && !isPosition {
			if err := rd.deliver(data); err != nil {
				return err
			}
		}
		data = data[:0]
		isPosition = false
	}
	return nil
}

func (rd *feedReader) deliver(data []byte) error {
	now := time.Now()
	n := sequenceOf(data[max(0, bytes.Index(data, []byte(`{"seq":"`))):])
	if n < 0 || n%rd.round.feeds != rd.feed {
		return fmt.Errorf("a reader of feed %d got a foreign event: %.200s", rd.feed, data)
	}
	rd.mu.Lock()
	defer rd.mu.Unlock()
	if _, repeated := rd.received[n]; repeated {
		return fmt.Errorf("a reader of feed %d got record %d twice", rd.feed, n)
	}
	rd.received[n] = now
	return nil
}

// post sends a record to a random one of r.writeAddrs. Header loads give it the feed's header.
func (r *feedRound) post(ctx context.Context, path string, feed int, value []byte) error {
	addr := r.writeAddrs[rand.IntN(len(r.writeAddrs))]
	req, err := http.NewRequestWithContext(ctx, "POST", r.url(addr, path), bytes.NewReader(value))
	if err != nil {
		return err
	}
	req.Header.Set("Content-Type", "application/json")
	if r.byHeader {
		req.Header.Set("Skein-Header", "user="+feedKey(feed))
	}
	if r.secured {
		req.SetBasicAuth(loadUser, password)
	}
	_, err = readBody(r.client.Do(req))
	return err
}

func (r *feedRound) url(addr, path string) string {
	if r.secured {
		return "https://" + addr + ":9250" + path
	}
	return "http://" + addr + ":9250" + path
}
