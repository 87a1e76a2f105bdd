package main

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"
)

const recoveryLimit = 40 * time.Second

// startPaced starts the consumers and a producer that sends at r.rate, however slowly the brokers
// respond, until the ledger is closed. It returns once records flow through every partition and group.
func startPaced(ctx context.Context, t *tasks, r round) (*ledger, error) {
	l := &ledger{}
	t.start(func() error { return r.driver.consume(ctx, r, l.deliver) })
	var joined atomic.Int64
	for range r.extraGroups {
		first := sync.OnceFunc(func() { joined.Add(1) })
		t.start(func() error { return r.driver.consume(ctx, r, func([]byte) { first() }) })
	}
	t.start(func() error {
		p, err := r.driver.producer(ctx, r, func(value []byte, err error) {
			if t.check(err); err == nil {
				l.ack(value)
			}
		})
		if err != nil {
			return err
		}
		defer p.close()
		for due := time.Now(); ctx.Err() == nil; due = due.Add(time.Second * time.Duration(r.slowdown) / time.Duration(r.rate)) {
			time.Sleep(time.Until(due))
			if n, ok := l.add(due); ok {
				t.check(p.send(r.pool.record(n)))
			}
		}
		return nil
	})
	t.check(await(ctx, func() bool { return int(joined.Load()) == r.extraGroups }))
	return l, awaitCaughtUp(ctx, r, l, l.sent()+probeRecords)
}

// awaitCaughtUp waits until n records are complete and none has been pending for half a second.
func awaitCaughtUp(ctx context.Context, r round, l *ledger, n int) error {
	return await(ctx, func() bool {
		completed, pending := l.progress()
		return completed >= n && pending < r.rate/2
	})
}

// finishPaced stops sending and waits for the remaining acknowledgements and deliveries.
func finishPaced(ctx context.Context, l *ledger) error {
	l.close()
	var completed, pending int
	if err := await(ctx, func() bool { completed, pending = l.progress(); return pending == 0 }); err != nil {
		return fmt.Errorf("record %d of %d was not both acknowledged and delivered: %w", completed, completed+pending, err)
	}
	return nil
}

func measureEndToEnd(ctx context.Context, r round) (figures, error) {
	ctx, t := newTasks(ctx)
	defer t.stop()
	m := newMeter(r.cluster)
	l, err := startPaced(ctx, t, r)
	if err != nil {
		return nil, err
	}
	t.check(sleep(ctx, r.window/10))
	from := m.sample(l.sent())
	t.check(sleep(ctx, r.window))
	f, err := m.figures(from, m.sample(l.sent()))
	if err := errors.Join(err, finishPaced(ctx, l)); err != nil {
		return nil, err
	}
	_, deliveries := l.latencies(from.records)
	f[deliveryMedian] = quantile(deliveries, 0.5) * 1000
	f[deliveryP99] = quantile(deliveries, 0.99) * 1000
	return f, nil
}

// measureFailover applies the workload's fault to one broker under paced load. Once the clients have
// caught up without that broker, it repairs the cluster and audits the topic.
func measureFailover(ctx context.Context, r round) (figures, error) {
	// The victim is never the controller, whose loss would cost Kafka and NATS another election. It
	// is the same in every round, so that the surviving JVMs stay warm.
	controller, err := r.cluster.controller(ctx)
	if err != nil {
		return nil, err
	}
	victim := (controller + 1) % brokers
	load, t := newTasks(ctx)
	defer t.stop()
	l, err := startPaced(load, t, r)
	if err != nil {
		return nil, err
	}
	t.check(sleep(load, r.window/5))
	first, _ := l.progress()
	t.check(r.fault(r.cluster, load, victim))
	recovery, cancel := context.WithTimeout(load, recoveryLimit)
	defer cancel()
	t.check(awaitCaughtUp(recovery, r, l, l.sent()+r.rate*3/2))
	stalled := finishPaced(recovery, l)
	t.cancel(nil)

	if err := r.cluster.repair(ctx); err != nil {
		return nil, err
	}
	if err := r.cluster.retry(ctx, r.cluster.balance, r.topic); err != nil {
		return nil, errors.Join(stalled, err)
	}
	f, err := audit(ctx, r, l)
	if err != nil || stalled != nil {
		return f, errors.Join(stalled, err)
	}
	acks, deliveries := l.latencies(first)
	f[slowestAck], f[slowestDelivery] = quantile(acks, 1), quantile(deliveries, 1)
	return f, nil
}

// audit reads the topic again, and counts the records that are missing or stored more than once.
func audit(ctx context.Context, r round, l *ledger) (figures, error) {
	ctx, t := newTasks(ctx)
	defer t.stop()
	r.fault = nil // short timeouts could cause redeliveries, which would count as duplicates
	t.start(func() error { return r.driver.consume(ctx, r, l.found) })
	deadline := time.Now().Add(recoveryLimit)
	t.check(await(ctx, func() bool { return l.audit()[lost] == 0 || time.Now().After(deadline) }))
	if err := sleep(ctx, r.window/10); err != nil { // duplicates may follow the last record
		return nil, err
	}
	return l.audit(), nil
}
