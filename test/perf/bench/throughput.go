package main

import (
	"context"
	"errors"
	"math"
	"sync/atomic"

	"github.com/twmb/franz-go/pkg/kgo"
)

// probeRecords is enough records to reach every partition.
const probeRecords = 20 * partitions

// saturate sends total records as fast as r.inFlight allows, and counts their acknowledgements.
func saturate(ctx context.Context, r round, total int, acked *atomic.Int64) error {
	ctx, t := newTasks(ctx)
	defer t.stop()
	slots := make(chan struct{}, r.inFlight)
	p, err := r.driver.producer(ctx, r, func(_ []byte, err error) {
		t.check(err)
		acked.Add(1)
		<-slots
	})
	if err != nil {
		return err
	}
	defer p.close()
	flush := func(sent int) error { return await(ctx, func() bool { return int(acked.Load()) == sent }) }
	for n := range total {
		if n == probeRecords { // a partition that starts late must not collect all records in flight
			t.check(flush(n))
		}
		select {
		case slots <- struct{}{}:
			t.check(p.send(r.pool.record(n)))
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
	return flush(total)
}

func measureProduce(ctx context.Context, r round) (figures, error) {
	return measureLoad(ctx, r, func(ctx context.Context, acked *atomic.Int64) error {
		if _, isNATS := r.driver.(natsDriver); isNATS {
			return saturateNATS(ctx, r, acked)
		}
		return saturate(ctx, r, math.MaxInt, acked)
	})
}

// measureTransactions has one producer commit one transaction after the other.
func measureTransactions(ctx context.Context, r round) (figures, error) {
	const size = 100
	c, err := kafkaDriver{}.connect(r, append(producerOptions(r), kgo.TransactionalID(r.topic.name))...)
	if err != nil {
		return nil, err
	}
	defer c.Close()
	return measureLoad(ctx, r, func(ctx context.Context, committed *atomic.Int64) error {
		uninterrupted := context.WithoutCancel(ctx) // an open transaction would outlive the round
		for n := 0; ctx.Err() == nil; committed.Add(size) {
			if err := c.BeginTransaction(); err != nil {
				return err
			}
			var produced kgo.FirstErrPromise
			for end := n + size; n < end; n++ {
				key, value := r.pool.record(n)
				c.Produce(uninterrupted, &kgo.Record{Topic: r.topic.name, Key: key, Value: value}, produced.Promise())
			}
			if err := errors.Join(c.Flush(uninterrupted), produced.Err(), c.EndTransaction(uninterrupted, kgo.TryCommit)); err != nil {
				return err
			}
		}
		return nil
	})
}

// measureLoad measures a window of a load that counts its completed records, after a lead-in.
func measureLoad(ctx context.Context, r round, load func(context.Context, *atomic.Int64) error) (figures, error) {
	ctx, t := newTasks(ctx)
	defer t.stop()
	var acked atomic.Int64
	count := func() int { return int(acked.Load()) }
	m := newMeter(r.cluster)
	t.start(func() error { return load(ctx, &acked) })
	t.check(await(ctx, func() bool { return count() > probeRecords }))
	t.check(sleep(ctx, r.window/5))
	from := m.sample(count())
	t.check(sleep(ctx, r.window))
	if err := await(ctx, func() bool { return count() > from.records }); err != nil {
		return nil, err
	}
	return m.figures(from, m.sample(count()))
}

// measureDrain reads the backlog in a new group and measures from 10% to 85% of it. That excludes
// joining the group, and the client has prefetched equally far at both ends.
//
// Counts cover the whole backlog, because the client goes on prefetching while they are read.
func measureDrain(ctx context.Context, r round) (figures, error) {
	ctx, t := newTasks(ctx)
	defer t.stop()
	var received atomic.Int64
	samples := make(chan sample, 2)
	m := newMeter(r.cluster)
	first := r.backlog / 10
	last := r.backlog * 85 / 100
	if r.cluster.counted {
		first = 0
		last = r.backlog
		samples <- m.sample(first)
	}
	t.start(func() error {
		return r.driver.consume(ctx, r, func([]byte) {
			n := int(received.Add(1))
			if n == first || n == last {
				samples <- m.sample(n)
			}
		})
	})
	if err := await(ctx, func() bool { return int(received.Load()) >= r.backlog }); err != nil {
		return nil, err
	}
	return m.figures(<-samples, <-samples)
}
