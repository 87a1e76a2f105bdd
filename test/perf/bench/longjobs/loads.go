package main

import (
	"context"
	"encoding/json"
	"fmt"
	"log"
	"math/rand/v2"
	"net/http"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"
)

// These are the intervals of the libraries.
const (
	extendInterval = time.Second
	longPoll       = 30 * time.Second
)

// worker is the jobs that one process runs.
type worker []struct{ ID, Receipt string }

// lease enqueues the jobs one by one, as applications do, and divides them among the workers.
func (b *bench) lease(ctx context.Context) (workers []worker, _ error) {
	const producers = 32
	payload := fmt.Sprintf(`{"prompt":%q}`, strings.Repeat("x", 200))
	var producing errgroup.Group
	for p := range producers {
		producing.Go(func() error {
			c := newConnection()
			defer c.CloseIdleConnections()
			for job := p; job < b.jobs; job += producers {
				if _, err := c.send(ctx, "POST", b.url(p, fmt.Sprint("/v1/topic/long/messages?partitionKey=", job)), payload); err != nil {
					return err
				}
			}
			return nil
		})
	}
	if err := producing.Wait(); err != nil {
		return nil, err
	}

	for left := b.jobs; left > 0; {
		path := fmt.Sprint("/v1/queues/long/receive?topic=long&wait=30s&maxRecords=", min(left, b.slots))
		body, err := b.control.send(ctx, "POST", b.url(len(workers), path), "")
		if err != nil {
			return nil, err
		}
		var w worker
		if err := json.Unmarshal(body, &w); err != nil {
			return nil, fmt.Errorf("%d jobs were not delivered: %w", left, err)
		}
		workers = append(workers, w)
		left -= len(w)
	}
	if b.mixed {
		mix(workers)
	}
	return workers, nil
}

// mix exchanges jobs between the workers, as if each had filled its slots one at a time. Its jobs then come
// from many partitions, and its extensions need every leader.
func mix(workers []worker) {
	jobs := slices.Concat(workers...)
	rand.Shuffle(len(jobs), func(i, j int) { jobs[i], jobs[j] = jobs[j], jobs[i] })
	for _, w := range workers {
		jobs = jobs[copy(w, jobs):]
	}
}

// extendAll makes each worker extend all of its jobs in one request, at even distances from the others.
func (b *bench) extendAll(ctx context.Context, workers []worker) {
	for i, w := range workers {
		var receipts []string
		for _, job := range w {
			receipts = append(receipts, job.Receipt)
		}
		body := `{"receipts":["` + strings.Join(receipts, `","`) + `"]}`
		delay := extendInterval * time.Duration(i) / time.Duration(len(workers))
		r := &repeater{method: "POST", url: b.url(i, "/v1/queues/long/extend"), body: body, want: http.StatusNoContent}
		go b.repeat(ctx, delay, &b.extensions, r)
	}
}

// awaitAll starts a caller for each job, evenly over one long poll, and returns when all of them wait.
func (b *bench) awaitAll(ctx context.Context, workers []worker) {
	log.Print("starting the callers")
	for i, job := range slices.Concat(workers...) {
		url := b.url(i, fmt.Sprintf("/v1/queues/long/jobs/%s?wait=%s", job.ID, longPoll))
		delay := longPoll * time.Duration(i) / time.Duration(b.jobs)
		go b.repeat(ctx, delay, &b.responses, &repeater{method: "GET", url: url, want: http.StatusOK})
	}
	sleep(ctx, longPoll)
}

// repeat sends requests on one connection, at most once a second, until ctx ends. It logs the first
// failure of each measurement.
func (b *bench) repeat(ctx context.Context, delay time.Duration, successes *atomic.Int64, r *repeater) {
	defer r.close()
	for sleep(ctx, delay) {
		began := time.Now()
		err := r.send(ctx)
		switch {
		case err == nil:
			successes.Add(1)
		case ctx.Err() == nil:
			isFirst := b.failures.Add(1) == 1
			if isFirst {
				log.Print(err)
			}
		}
		delay = time.Second - time.Since(began)
	}
}
