package dispatch

import (
	"container/list"
	"context"
	"math"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"time"

	"github.com/skeinmq/skein/internal/base/wait"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/interbroker/call"
)

const (
	// pollInterval applies to a line that the pool queue_waits has no space for.
	pollInterval = 2 * time.Second
	// maxRetrySpread bounds retrySpread.
	maxRetrySpread = 10 * time.Second
)

// lineSet holds what this broker knows of each source, and the receivers that wait for it.
type lineSet struct {
	cfg       Config
	probeCall call.Call[probeRequest, probeResult]

	mu       sync.Mutex // also guards the lines and their places
	bySource map[Source]*line
	pumps    int
}

// A line exists while it has a waiter, a call, a pump or a watch. While it has a waiter, it also has a
// watch, an overdue call, or a pump that tries to get a watch.
type line struct {
	source  Source
	waiters list.List // of *place, the longest waiting first
	want    int       // the sum of their jobs
	wokenAt time.Time // when a receiver was last woken
	pumping bool
	calls   int // in flight
	overdue int // those of them that have taken longer than Patience

	watch  *heldWatch // nil without one
	losses int        // of watches; a probe that overlaps one cannot tell whether its own was meant
}

// heldWatch is this broker's side of a watch.
type heldWatch struct {
	probeResult
	changed <-chan struct{} // the leader may have lost the watch
	expiry  *time.Timer
}

func (l *line) isWatched() bool { return l.watch != nil && !isClosed(l.watch.changed) }

func (l *line) needsPump() bool { return l.waiters.Len() > 0 && l.overdue == 0 && !l.isWatched() }

func (l *line) forgetWatch() {
	if l.watch != nil {
		l.watch.expiry.Stop()
		l.watch = nil
	}
}

// A place is a receiver in several lines. It leaves all of them when one wakes it.
type place struct {
	Waiter
	elements map[*line]*list.Element
	woken    chan Wakeup
}

// Wakeup tells a receiver which source to ask. It must then call Done.
type Wakeup struct {
	Source
	attempts *attempts // nil if no pump waits for them
}

// attempts are those of the receivers that a pump has woken.
type attempts struct {
	pending    sync.WaitGroup
	productive atomic.Bool
}

// Done ends the receiver's attempt. It does nothing for the zero Wakeup.
func (w Wakeup) Done(gotJobs bool) {
	if w.attempts == nil {
		return
	}
	if gotJobs {
		w.attempts.productive.Store(true)
	}
	w.attempts.pending.Done()
}

// get requires ls.mu. The caller must then call update.
func (ls *lineSet) get(source Source) *line {
	l := ls.bySource[source]
	if l == nil {
		l = &line{source: source}
		ls.bySource[source] = l
	}
	return l
}

// update restores the invariants of a line. It requires ls.mu.
func (ls *lineSet) update(l *line) {
	if !l.pumping && l.needsPump() {
		l.pumping = ls.cfg.Start(func(ctx context.Context) { ls.pump(ctx, l) })
		ls.pumps++
	}
	unused := l.waiters.Len() == 0 && l.calls == 0 && !l.pumping && l.watch == nil
	if unused {
		delete(ls.bySource, l.source)
	}
}

func (ls *lineSet) join(w Waiter, sources []Source) *place {
	p := &place{Waiter: w, elements: make(map[*line]*list.Element, len(sources)), woken: make(chan Wakeup, 1)}
	ls.mu.Lock()
	defer ls.mu.Unlock()
	for _, source := range sources {
		l := ls.get(source)
		p.elements[l] = l.waiters.PushBack(p)
		l.want += w.Jobs
		ls.update(l)
	}
	return p
}

// leave ends a wait, and returns the wakeup that has arrived meanwhile, if any.
func (ls *lineSet) leave(p *place) (Wakeup, bool) {
	ls.mu.Lock()
	defer ls.mu.Unlock()
	ls.remove(p)
	select {
	case woken := <-p.woken:
		return woken, true
	default:
		return Wakeup{}, false
	}
}

// remove requires ls.mu.
func (ls *lineSet) remove(p *place) {
	for l, element := range p.elements {
		l.waiters.Remove(element)
		l.want -= p.Jobs
		ls.update(l)
	}
	p.elements = nil
}

// wake wakes enough receivers for so many jobs, and returns how many of the jobs they can take. It
// requires ls.mu.
func (ls *lineSet) wake(l *line, jobs int, a *attempts) int {
	capacity := 0
	for capacity < jobs && l.waiters.Len() > 0 {
		p := l.waiters.Front().Value.(*place)
		ls.remove(p)
		l.wokenAt = time.Now()
		capacity += p.Jobs
		if a != nil {
			a.pending.Add(1)
		}
		p.woken <- Wakeup{l.source, a}
	}
	return min(capacity, jobs)
}

type offerRequest struct {
	Key
	Jobs int `json:"jobs"`
}

type offerResult struct {
	Accepted int `json:"accepted"`       // jobs; 0 ends the watch
	Want     int `json:"want,omitempty"` // an estimate for the next offer
	// HasOwnJobs means that the receivers get jobs of the Key from their own broker too.
	HasOwnJobs bool `json:"hasOwnJobs,omitempty"`
}

func (ls *lineSet) handleOffer(_ context.Context, leader topology.Ordinal, r offerRequest) (offerResult, error) {
	ls.mu.Lock()
	defer ls.mu.Unlock()
	l := ls.get(Source{r.Key, leader})
	usable := r.Jobs > 0 && l.waiters.Len() > 0 && l.overdue == 0
	if usable {
		want := min(l.want, core.MaxReceipts)
		accepted := ls.wake(l, r.Jobs, nil)
		own := ls.bySource[Source{r.Key, ls.cfg.Self}]
		hasOwnJobs := own != nil && time.Since(own.wokenAt) < ownJobsTime
		return offerResult{Accepted: accepted, Want: want, HasOwnJobs: hasOwnJobs}, nil
	}
	l.forgetWatch()
	l.losses++
	ls.update(l)
	return offerResult{}, nil
}

// stateOf returns what this broker knows of a source without asking it. watched is zero without a watch,
// and isSlow means that a call is overdue.
func (ls *lineSet) stateOf(source Source) (watched probeResult, isSlow bool) {
	ls.mu.Lock()
	defer ls.mu.Unlock()
	l := ls.bySource[source]
	if l == nil {
		return watched, false
	}
	if l.isWatched() {
		watched = l.watch.probeResult
	}
	return watched, l.overdue > 0
}

// track runs a call to a source, which counts as slow from Patience on until the call ends.
func (ls *lineSet) track(source Source, run func(*line)) {
	ls.mu.Lock()
	l := ls.get(source)
	l.calls++
	ls.mu.Unlock()

	ended := false
	overdue := false
	timer := time.AfterFunc(Patience, func() {
		ls.mu.Lock()
		defer ls.mu.Unlock()
		if !ended {
			overdue = true
			l.overdue++
		}
	})
	run(l)
	timer.Stop()

	ls.mu.Lock()
	defer ls.mu.Unlock()
	ended = true
	if overdue {
		l.overdue--
	}
	l.calls--
	ls.update(l)
}

// probe asks a leader how many jobs it has, and records the watch that this may leave.
func (ls *lineSet) probe(ctx context.Context, leader topology.Ordinal, r probeRequest) (result probeResult, err error) {
	ls.track(Source{r.Key, leader}, func(l *line) {
		changed := ls.cfg.Cluster.Changed()
		expires := time.Now().Add(watchTime - rand.N(watchTime/4)) // so that lines do not renew together
		ls.mu.Lock()
		losses := l.losses
		ls.mu.Unlock()

		result, err = ls.probeCall.At(ctx, leader, r)

		ls.mu.Lock()
		defer ls.mu.Unlock()
		if err == nil && result.Watching && l.losses == losses {
			ls.hold(l, &heldWatch{probeResult: result, changed: changed}, expires)
		}
	})
	return result, err
}

// hold requires ls.mu.
func (ls *lineSet) hold(l *line, w *heldWatch, expires time.Time) {
	l.forgetWatch()
	l.watch = w
	w.expiry = time.AfterFunc(time.Until(expires), func() {
		ls.mu.Lock()
		defer ls.mu.Unlock()
		if l.watch == w {
			l.watch = nil
			ls.update(l)
		}
	})
}

// pump wakes the receivers of a line for the jobs that its leader already has, until the line has a watch.
func (ls *lineSet) pump(ctx context.Context, l *line) {
	backoff := wait.Backoff{Min: time.Millisecond, Max: recheckInterval}
	for ctx.Err() == nil {
		r, ok := ls.nextProbe(l)
		if !ok {
			return
		}
		ready, err := ls.poll(ctx, l.source.Leader, r)
		if call.Retryable(err) {
			wait.Sleep(ctx, backoff.Next(0)+ls.retrySpread())
			continue
		}
		if err != nil {
			ready = math.MaxInt // each receiver gets its own error
		}
		if ready == 0 || ls.wakeAndWait(l, ready) {
			backoff.Reset()
		} else {
			wait.Sleep(ctx, backoff.Next(0)) // a job that no receiver here can take must not make it spin
		}
	}
}

// nextProbe returns the pump's next request, or ends the pump.
func (ls *lineSet) nextProbe(l *line) (probeRequest, bool) {
	ls.mu.Lock()
	defer ls.mu.Unlock()
	if !l.needsPump() {
		l.pumping = false
		ls.pumps--
		ls.update(l)
		return probeRequest{}, false
	}
	first := l.waiters.Front().Value.(*place)
	return probeRequest{Key: l.source.Key, Want: min(l.want, core.MaxReceipts), Watch: true, Principal: first.Principal}, true
}

// poll returns for how many jobs to wake receivers. Unless it gets a watch, it returns 0 only after a wait.
func (ls *lineSet) poll(ctx context.Context, leader topology.Ordinal, r probeRequest) (int, error) {
	result, err := ls.probe(ctx, leader, r)
	rejected := err == nil && result.Ready == 0 && !result.Watching
	if rejected {
		wait.Sleep(ctx, pollInterval)
	}
	return result.Ready, err
}

// retrySpread spreads the attempts of the pumps over a millisecond each. All lines of a leader fail
// together, and thousands of them would otherwise keep an overloaded broker from recovering.
func (ls *lineSet) retrySpread() time.Duration {
	ls.mu.Lock()
	defer ls.mu.Unlock()
	return rand.N(1 + min(time.Duration(ls.pumps)*time.Millisecond, maxRetrySpread))
}

// wakeAndWait wakes receivers, waits for their attempts, and reports whether any got jobs.
func (ls *lineSet) wakeAndWait(l *line, jobs int) bool {
	var a attempts
	ls.mu.Lock()
	ls.wake(l, jobs, &a)
	ls.mu.Unlock()
	a.pending.Wait()
	return a.productive.Load()
}
