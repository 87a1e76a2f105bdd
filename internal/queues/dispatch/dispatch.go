// Package dispatch brings receivers together with the leaders that have jobs for them (Q14). It
// decides whom to ask and whom to wake. It takes no lease itself, so a mistake here can delay a job, but
// can neither lose nor repeat one.
//
//  1. A receive asks one leader for leases, and then probes the others at once (search.go).
//  2. A probe that finds nothing can leave a watch at the leader. No call stays open for it.
//  3. Receivers that wait for the same source stand in a line, which keeps that watch (lines.go).
//  4. The leader offers each ready job to one watching broker, which wakes one receiver. If the job is
//     not taken soon, it goes to the next broker (watches.go). A broker that has jobs of its own comes
//     last, because a job that stays at its leader needs no call.
//
// A leader forgets a watch only after its broker has, so a broker with a watch need not ask. A broker
// forgets a watch when it cannot use an offer, when leadership changes, and after watchTime.
//
// A leader could instead lease a job for a waiting receiver and send it along, which would save a call.
// But every receiver that had left meanwhile would then strand a lease.
package dispatch

import (
	"context"
	"time"

	"github.com/google/uuid"
	"github.com/prometheus/client_golang/prometheus"
	"github.com/skeinmq/skein/internal/base/fair"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/interbroker/call"
)

const (
	// Patience is how long a receive waits for one broker before it also tries the others, unless
	// they are slow too (leasePace).
	Patience = 500 * time.Millisecond
	// watchTime is the longest that a broker relies on a watch.
	watchTime = time.Minute
	// offerTime is how long a job is kept for the broker that it was offered to.
	offerTime = 100 * time.Millisecond
	// recheckInterval applies to a partition that is held up by something that reports no change.
	recheckInterval = 100 * time.Millisecond
	// maxWaits is the size of the pool queue_waits, in which a watched Key counts as one.
	maxWaits = 8192
)

// Key names a queue's jobs in one topic.
type Key struct {
	Queue   string    `json:"queue"`
	Topic   string    `json:"topic,omitempty"`
	TopicID uuid.UUID `json:"id"`
}

// Source is the part of a Key's jobs that one broker leads.
type Source struct {
	Key
	Leader topology.Ordinal
}

// Count describes the partitions of a Key that this broker leads.
type Count struct {
	Ready  int // jobs, up to the number that was wanted
	Led    int // partitions
	Paused bool
	// Changed is closed when there may be more jobs, unless Blocked is set or leadership changes.
	Changed <-chan struct{}
	Blocked bool
}

// Cluster is this broker's view of its peers.
type Cluster interface {
	// Changed returns a channel that is closed at the next change of leadership.
	Changed() <-chan struct{}
	Live() []topology.Ordinal
}

// Config holds the dependencies of a Dispatcher. Only Registerer is optional.
type Config struct {
	Self    topology.Ordinal
	Cluster Cluster
	Calls   *call.Set // gets the Dispatcher's calls
	// Count fails if it has found no job, and could not look at every partition. An error that is not
	// call.Retryable makes the receivers ask for leases, which either repairs or reports it.
	Count func(ctx context.Context, key Key, want int) (Count, error)
	// Start runs fn in a goroutine, and returns false if the broker has stopped.
	Start      func(fn func(context.Context)) bool
	Registerer prometheus.Registerer
}

// Dispatcher is one broker's part of the mechanism, both as a leader and as the host of receivers. It is
// safe for concurrent use.
type Dispatcher struct {
	cfg      Config
	lines    *lineSet
	watches  *watchSet
	backlogs *backlogSet
	pace     *leasePace
}

// New returns a Dispatcher.
func New(cfg Config) *Dispatcher {
	pool := fair.NewPool("queue_waits", maxWaits)
	pool.Register(cfg.Registerer)
	lines := &lineSet{cfg: cfg, bySource: map[Source]*line{}}
	backlogs := &backlogSet{self: cfg.Self, byKey: map[Key]*backlog{}}
	watches := &watchSet{cfg: cfg, pool: pool, backlogs: backlogs, byKey: map[Key]*watchList{}}
	lines.probeCall = call.NewFrom(cfg.Calls, "queues/probe", watches.handleProbe)
	watches.offerCall = call.NewFrom(cfg.Calls, "queues/offer", lines.handleOffer)
	pace := &leasePace{latest: map[topology.Ordinal]timedCall{}}
	return &Dispatcher{cfg: cfg, lines: lines, watches: watches, backlogs: backlogs, pace: pace}
}

// Served reports that a request has leased so many jobs at this broker, which may be none. The leases
// need not be stored yet. head is the latest append time of the jobs, in Unix ms.
func (d *Dispatcher) Served(key Key, jobs int, head int64) {
	d.watches.served(key, jobs)
	if jobs > 0 {
		d.backlogs.recordOwnTurn(key, head)
	}
}

// Expire forgets the order of the leaders for keys that are no longer used.
func (d *Dispatcher) Expire() { d.backlogs.expire() }

// Waiter describes a receiver.
type Waiter struct {
	Principal string
	Jobs      int             // that it can take
	Draining  <-chan struct{} // ends its wait
}

// Wait waits until one of the sources may have jobs. It returns false after the deadline, when changed
// is closed, and when the receiver ends.
func (d *Dispatcher) Wait(ctx context.Context, w Waiter, sources []Source, deadline time.Time, changed <-chan struct{}) (Wakeup, bool) {
	place := d.lines.join(w, sources)
	select {
	case woken := <-place.woken:
		return woken, true
	case <-time.After(time.Until(deadline)):
	case <-changed:
	case <-w.Draining:
	case <-ctx.Done():
	}
	woken, ok := d.lines.leave(place)
	if ctx.Err() != nil { // nobody would learn of the leases
		woken.Done(false)
		return Wakeup{}, false
	}
	return woken, ok
}

func isClosed(c <-chan struct{}) bool {
	select {
	case <-c:
		return true
	default:
		return false
	}
}

func isPermanent(err error) bool { return err != nil && !call.Retryable(err) }
