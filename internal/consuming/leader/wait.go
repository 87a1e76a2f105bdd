package leader

import (
	"context"
	"time"

	"github.com/skeinmq/skein/internal/core"
)

// waiter lets a poll wait for records.
type waiter struct {
	dp      *Dispatcher
	ses     *LocalSession
	number  uint64
	until   time.Time
	waiting bool
	waited  time.Duration
}

// begin registers the poll as a waiter. It must precede the read so that no wakeup is lost.
func (w *waiter) begin(waits bool) {
	if !waits {
		return
	}
	w.waiting = true
	g := w.ses.Group
	g.Waiting.Add(1)
	g.Lock()
	w.ses.Sleeping = true
	if w.ses.Polls != w.number { // the newer poll found no sleeper to wake
		w.ses.Signal()
	}
	g.Unlock()
}

func (w *waiter) end() {
	if !w.waiting {
		return
	}
	w.waiting = false
	g := w.ses.Group
	g.Lock()
	w.ses.Sleeping = false
	g.Unlock()
	g.Waiting.Add(-1)
}

// sleep waits up to limit for a wakeup. If again is false, the poll ends with the returned outcome.
func (w *waiter) sleep(ctx context.Context, now core.PollOutcome, limit time.Duration) (again bool, _ core.PollOutcome, err error) {
	started := w.dp.cfg.Now()
	rest := w.until.Sub(started)
	if rest <= 0 {
		return false, now, nil
	}
	if w.ses.timer == nil {
		w.ses.timer = time.NewTimer(rest)
	}
	t := w.ses.timer
	t.Reset(min(rest, limit))
	defer t.Stop()
	defer func() { w.waited += w.dp.cfg.Now().Sub(started) }()
	select {
	case <-w.ses.Woken:
		g := w.ses.Group
		g.Lock()
		defer g.Unlock()
		switch {
		case w.ses.Closed:
			return false, now, core.ErrNotRegistered
		case w.ses.Polls != w.number:
			return false, core.PollSuperseded, nil
		}
		return true, now, nil
	case <-t.C:
		return limit < rest, now, nil
	case <-core.CallerFrom(ctx).Draining:
		return false, core.PollDraining, nil
	case <-ctx.Done():
		return false, now, ctx.Err()
	}
}
