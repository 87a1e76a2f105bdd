package main

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"sync/atomic"
	"syscall"
	"time"
)

// measurePosts sends POSTs at r.rate, and times each from when it is queued for a connection. A stall
// therefore counts for all requests that it delays.
func measurePosts(ctx context.Context, r round) (figures, error) {
	ctx, t := newTasks(ctx)
	defer t.stop()
	total := int(r.window.Seconds() * float64(r.rate))
	sent := make([]atomic.Int64, poolSize) // nanoseconds since began
	millis := make([]float64, total)
	var finishing, finished atomic.Int64
	began := time.Now()
	r.queued = total
	p, err := postProducer(ctx, r, func(value []byte, err error) {
		t.check(err)
		millis[finishing.Add(1)-1] = float64(int64(time.Since(began))-sent[sequenceOf(value)].Load()) / 1e6
		finished.Add(1)
	})
	if err != nil {
		return nil, err
	}
	defer p.close()
	m := newMeter(r.cluster)
	from := m.sample(0)
	for n := 0; n < total && ctx.Err() == nil; n++ {
		time.Sleep(time.Until(from.at.Add(time.Duration(n) * time.Second / time.Duration(r.rate))))
		sent[n%poolSize].Store(int64(time.Since(began)))
		t.check(p.send(r.pool.record(n)))
	}
	if err := await(ctx, func() bool { return int(finished.Load()) == total }); err != nil {
		return nil, err
	}
	f, err := m.figures(from, m.sample(total))
	if err != nil {
		return nil, err
	}
	f[ackMedian], f[ackP99] = quantile(millis, 0.5), quantile(millis, 0.99)
	if total >= 100_000 {
		f[ackP999], f[ackMax] = quantile(millis, 0.999), quantile(millis, 1)
	}
	return f, nil
}

// restartEmpty replaces the brokers with new ones on empty disks. With upkeep, Skein's roll segments
// every 25 s of a paced POST load, keep 100 s of records, and back up to the same disk.
func (c *cluster) restartEmpty(ctx context.Context, upkeep bool) error {
	var errs []error
	for i := range c.brokers {
		c.kill(ctx, i) // a floor process ends by itself when a peer does
	}
	archive := filepath.Join(filepath.Dir(c.brokers[0].dir), "archive")
	errs = append(errs, os.RemoveAll(archive), os.Mkdir(archive, 0o755))
	for _, b := range c.brokers {
		errs = append(errs, os.RemoveAll(b.dir))
	}
	syscall.Sync()
	for _, b := range c.brokers {
		if _, skein := c.admin.(skeinAdmin); skein && upkeep {
			b.args = slices.Concat(b.args, []string{"--retention-age=100s", "--archive-url=file://" + archive})
		}
		errs = append(errs, b.start())
	}
	return errors.Join(errs...)
}
