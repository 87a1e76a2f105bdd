package main

import (
	"context"
	"fmt"
	"os"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"
)

const (
	sqsWorkers            = 6
	jobsPerReceive metric = "batch"
)

// A jobLoad has sqsWorkers workers, spread over the brokers. Each sends a batch of jobs, receives as many,
// and deletes them.
type jobLoad struct {
	cluster  *cluster
	protocol jobProtocol
	queue    string
	pool     *pool
}

// createQueue uses SQS for both protocols, so that their topics and queues have the same settings. It
// waits until every broker serves the queue.
func (l jobLoad) createQueue(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	for i, addr := range l.cluster.addrs {
		create := func() error {
			conn, err := dialJobs(ctx, addr, l.queue)
			if err != nil {
				return err
			}
			defer conn.Close()
			return conn.callSQS("CreateQueue", map[string]string{"QueueName": l.queue}, nil)
		}
		for err := create(); err != nil; err = create() {
			b := l.cluster.brokers[i]
			if !b.running() || sleep(ctx, 100*time.Millisecond) != nil {
				output, _ := os.ReadFile(b.logFile) // it only adds to the error
				return fmt.Errorf("create a queue: %w\n%s", err, output)
			}
		}
	}
	return nil
}

// run measures whole cycles, so it leaves the queue empty.
func (l jobLoad) run(ctx context.Context, window time.Duration) (figures, error) {
	ctx, cancel := context.WithTimeout(ctx, window+time.Minute)
	defer cancel()
	var conns []*jobConn
	for i := range sqsWorkers {
		conn, err := dialJobs(ctx, l.cluster.addrs[i%len(l.cluster.addrs)], l.queue)
		if err != nil {
			return nil, err
		}
		defer conn.Close()
		conns = append(conns, conn)
	}

	var jobs, receives atomic.Int64
	var workers errgroup.Group
	m := newMeter(l.cluster)
	from := m.sample(0)
	for _, conn := range conns {
		workers.Go(func() error {
			for {
				first := int(jobs.Add(jobBatch)) - jobBatch
				n, err := l.cycle(conn, first)
				receives.Add(int64(n))
				if err != nil || time.Since(from.at) > window {
					return err
				}
			}
		})
	}
	if err := workers.Wait(); err != nil {
		return nil, err
	}
	f, err := m.figures(from, m.sample(int(jobs.Load())))
	if err != nil {
		return nil, err
	}
	f[jobsPerReceive] = float64(jobs.Load()) / float64(receives.Load())
	return f, nil
}

// cycle runs one batch, which starts at record first of the pool. It returns the number of its receives.
func (l jobLoad) cycle(conn *jobConn, first int) (receives int, _ error) {
	values := make([][]byte, jobBatch)
	for i := range values {
		_, values[i] = l.pool.record(first + i)
	}
	if err := l.protocol.send(conn, values); err != nil {
		return receives, err
	}
	for left := jobBatch; left > 0; receives++ {
		receipts, err := l.protocol.receive(conn, left)
		if err == nil && len(receipts) > 0 {
			err = l.protocol.delete(conn, receipts)
		}
		if err != nil {
			return receives, err
		}
		left -= len(receipts)
	}
	return receives, nil
}
