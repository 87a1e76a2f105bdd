package queues

import (
	"container/list"
	"context"
	"errors"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"time"

	"github.com/skeinmq/skein/internal/base/fair"
	"github.com/skeinmq/skein/internal/base/wait"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/interbroker/call"
)

// Receivers that wait for a queue's records of one topic at one leader form a line:
//
//  1. The line's pump keeps one call at that leader, which returns the number of ready records. It
//     takes no lease, so nothing has to be given back when a receiver leaves.
//  2. The pump wakes that many receivers, the longest waiting first, and each asks that leader.
//  3. When they have their responses, the pump calls again.
//
// A record therefore wakes one receiver per broker, however many are waiting. Each call to another
// broker is charged to the principal that started its line. Beyond that principal's share, the line polls.

const (
	// awaitTime is how long a leader keeps a pump's call.
	awaitTime = 10 * time.Second
	// recheckInterval applies to a partition that is blocked by something that marks no feed.
	recheckInterval = 100 * time.Millisecond
	// maxAwaitCalls limits the calls that this broker keeps at others.
	maxAwaitCalls = 8192
	// pollInterval applies to a line that may not keep a call.
	pollInterval = 2 * time.Second
)

type lineKey struct {
	queue string
	topicRef
	leader topology.Ordinal
}

type line struct {
	principal string    // of its first waiter
	waiters   list.List // of *waiter
	awaiting  bool      // the pump has no sign of a ready record
}

type lineSet struct {
	calls *fair.Pool

	mu    sync.Mutex
	byKey map[lineKey]*line
}

// waiter stands in several lines, and leaves all of them when one wakes it.
type waiter struct {
	places map[*line]*list.Element
	woken  chan wakeup
}

// wakeup tells a receiver which leader to ask. It must then call done.
type wakeup struct {
	leader topology.Ordinal
	done   func(gotRecords bool)
}

var notWoken = wakeup{noLeader, func(bool) {}}

// leave requires lineSet.mu.
func (w *waiter) leave() {
	for l, place := range w.places {
		l.waiters.Remove(place)
	}
	w.places = nil
}

// allAwaiting reports whether a receiver can join the lines without asking their leaders first.
func (ls *lineSet) allAwaiting(keys []lineKey) bool {
	ls.mu.Lock()
	defer ls.mu.Unlock()
	for _, key := range keys {
		if l := ls.byKey[key]; l == nil || !l.awaiting {
			return false
		}
	}
	return len(keys) > 0
}

// wait stands in the given lines until one has records. ok is false after the deadline, a change of
// leadership, or the end of the caller.
func (s *Service) wait(ctx context.Context, c core.Caller, keys []lineKey, deadline time.Time, changed <-chan struct{}) (_ wakeup, ok bool) {
	w := &waiter{places: map[*line]*list.Element{}, woken: make(chan wakeup, 1)}
	s.lines.mu.Lock()
	for _, key := range keys {
		l := s.lines.byKey[key]
		if l == nil {
			l = &line{principal: c.Principal}
			s.lines.byKey[key] = l
			s.tasks.start(func(ctx context.Context) { s.pump(ctx, key, l) })
		}
		w.places[l] = l.waiters.PushBack(w)
	}
	s.lines.mu.Unlock()
	timer := time.NewTimer(time.Until(deadline))
	defer timer.Stop()
	select {
	case woken := <-w.woken:
		return woken, true
	case <-timer.C:
	case <-changed:
	case <-c.Draining:
	case <-ctx.Done():
	}
	s.lines.mu.Lock()
	defer s.lines.mu.Unlock()
	if w.leave(); len(w.woken) > 0 {
		(<-w.woken).done(true) // the pump wakes another
	}
	return notWoken, false
}

// pump serves a line until it is empty or ctx ends.
func (s *Service) pump(ctx context.Context, key lineKey, l *line) {
	for backoff := (wait.Backoff{Min: time.Millisecond, Max: recheckInterval}); ; {
		s.lines.mu.Lock()
		want := min(l.waiters.Len(), core.MaxReceipts)
		if l.awaiting = true; want == 0 || ctx.Err() != nil {
			delete(s.lines.byKey, key)
			s.lines.mu.Unlock()
			return
		}
		s.lines.mu.Unlock()
		began := time.Now()
		n, err := s.awaitRecords(ctx, key, l.principal, want)
		if call.Retryable(err) {
			wait.Sleep(ctx, s.lines.retryDelay())
			n = 1 // the receiver's own call reports the error
		} else if err != nil {
			n = want
		}
		waited := time.Since(began) > 10*time.Millisecond
		// Without a pause, a record that no receiver of this line can take would make it spin.
		if s.lines.wake(l, key.leader, n) || waited {
			backoff.Reset()
		} else {
			wait.Sleep(ctx, backoff.Next(0))
		}
	}
}

// awaitRecords returns how many receivers of a line should ask its leader.
func (s *Service) awaitRecords(ctx context.Context, key lineKey, principal string, want int) (int, error) {
	if key.leader != s.cfg.Self {
		share := s.lines.calls.Lease(principal)
		defer share.Release()
		if share.Grow(1) != nil {
			wait.Sleep(ctx, pollInterval)
			return want, nil
		}
	}
	return s.await.At(ctx, key.leader, awaitRequest{key.queue, key.topicRef, want})
}

// retryDelay spreads the attempts of the lines over a millisecond each. All lines of a leader fail
// together, and thousands of them would otherwise keep an overloaded broker from recovering.
func (ls *lineSet) retryDelay() time.Duration {
	ls.mu.Lock()
	defer ls.mu.Unlock()
	return rand.N(1 + min(time.Duration(len(ls.byKey))*time.Millisecond, awaitTime))
}

// wake wakes n receivers, waits for their attempts, and reports whether any got records.
func (ls *lineSet) wake(l *line, leader topology.Ordinal, n int) bool {
	var attempts sync.WaitGroup
	var productive atomic.Bool
	done := func(gotRecords bool) {
		productive.CompareAndSwap(false, gotRecords)
		attempts.Done()
	}
	ls.mu.Lock()
	for l.awaiting = n == 0; n > 0 && l.waiters.Len() > 0; n-- {
		w := l.waiters.Front().Value.(*waiter)
		w.leave()
		attempts.Add(1)
		w.woken <- wakeup{leader, done}
	}
	ls.mu.Unlock()
	attempts.Wait()
	return productive.Load()
}

type awaitRequest struct {
	Queue string `json:"queue"`
	topicRef
	Want int `json:"want"`
}

// handleAwait returns how many records, up to r.Want, are ready on this broker, or 0 after awaitTime.
func (s *Service) handleAwait(ctx context.Context, r awaitRequest) (ready int, _ error) {
	timeout := time.NewTimer(awaitTime)
	defer timeout.Stop()
	for {
		t, err := s.topic(ctx, r.topicRef)
		if err != nil {
			return 0, err
		}
		routes, f := s.feeds.get(t, r.Queue)
		marked, recheck := f.watch(), awaitTime
		for _, p := range f.marked(false) {
			n, idle, err := s.probe(ctx, t, p, f, r.Queue, r.Want-ready)
			switch ready += n; {
			case ready >= r.Want:
				return ready, nil
			case errors.Is(err, errScanning):
				recheck = 0
			case errors.Is(err, errNoQueue):
				return r.Want, nil // each receiver finds out whether it was removed
			case !idle:
				recheck = min(recheck, recheckInterval)
			}
		}
		if ready > 0 {
			return ready, nil
		}
		select {
		case <-marked:
		case <-routes.stale:
		case <-time.After(recheck):
		case <-timeout.C:
			return 0, nil
		case <-s.tasks.ctx.Done():
			return 0, topology.ErrShuttingDown
		case <-ctx.Done():
			return 0, nil
		}
	}
}

// probe counts up to want ready records of a marked partition.
func (s *Service) probe(ctx context.Context, t *topology.Topic, p topology.Partition, f *feed, queue string, want int) (ready int, idle bool, _ error) {
	mark, _ := f.markOf(p)
	pt, err := s.open(t, p)
	if err != nil {
		return 0, false, err
	}
	plan, idle, err := s.scan(ctx, pt, t, queue, want)
	if idle {
		f.visited(p, mark, time.Duration(plan.Lease), true)
	}
	return len(plan.Ready), idle, err
}
