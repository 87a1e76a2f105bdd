package main

import (
	"bytes"
	"context"
	"io"
	"math/rand/v2"
	"net/http"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"
)

// The paths of a pushReceiver.
const (
	backlogPath = "/backlog" // counts records
	livePath    = "/live"    // notes when each arrives
	slowPath    = "/slow"    // accepts a record after 2 to 6 s
	failingPath = "/failing" // responds with 500
)

// pushConcurrency is the default of a webhook.
const pushConcurrency = 16

// A pushReceiver is the server behind all webhooks of a round.
type pushReceiver struct {
	drained   atomic.Int64 // requests to backlogPath
	neighbors atomic.Int64 // requests to slowPath and failingPath
	arrivals  sync.Map     // time.Time by sequence number
}

func (rc *pushReceiver) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	var start [32]byte
	n, _ := io.ReadFull(r.Body, start[:]) // a short body has no sequence number, and is missed
	io.Copy(io.Discard, r.Body)
	switch r.URL.Path {
	case backlogPath:
		rc.drained.Add(1)
	case livePath:
		rc.arrivals.LoadOrStore(sequenceOf(start[:n]), time.Now())
	case slowPath:
		rc.neighbors.Add(1)
		sleep(r.Context(), 2*time.Second+rand.N(4*time.Second))
	case failingPath:
		rc.neighbors.Add(1)
		w.WriteHeader(http.StatusInternalServerError)
		return
	}
	w.WriteHeader(http.StatusNoContent)
}

// runPushFloor posts records until the process is killed. It neither stores nor signs them.
func runPushFloor(url string) error {
	client := &http.Client{Transport: &http.Transport{MaxIdleConnsPerHost: pushConcurrency, DisableCompression: true}}
	value := pushValue(0, 100)
	posts, failed := errgroup.WithContext(context.Background())
	for range pushConcurrency {
		posts.Go(func() (err error) {
			for err == nil && failed.Err() == nil {
				_, err = readBody(client.Post(url, "application/json", bytes.NewReader(value)))
			}
			return err
		})
	}
	return posts.Wait()
}
