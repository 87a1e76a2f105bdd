package dispatch

import (
	"maps"
	"math"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"github.com/skeinmq/skein/internal/base/wait"
	"github.com/skeinmq/skein/internal/core/topology"
)

const (
	// One receive in sampleInterval starts at the leader that has waited longest for its turn, if that is
	// at least sampleAge. A sample costs a call for its leases and another for their acks, which together
	// take more CPU than a whole receive at this broker.
	sampleInterval = 4
	sampleAge      = 250 * time.Millisecond
	// overdueAge is the wait after which any receive is a sample. When receives are few, one in
	// sampleInterval would leave a leader's jobs waiting for many seconds.
	overdueAge = time.Second
	// sameAge is how far apart, in ms, two heads can be without one counting as older. Without it, most
	// receives and their acks would go to another broker for jobs that are a few milliseconds older.
	sameAge = 100
	// noHead is the head of a leader that had no records.
	noHead = math.MaxInt64
	// backlogLifetime is how long a backlog outlasts its last receive.
	backlogLifetime = 10 * time.Minute
)

// backlogSet chooses the leader that a receive asks first.
//
// This broker is preferred, which saves a call for the receive and usually one for the ack. But if
// another leader has returned older records, that one is preferred until it has caught up. Samples of
// the other leaders find such backlogs, and keep every leader's records moving.
type backlogSet struct {
	self topology.Ordinal

	mu    sync.Mutex
	byKey map[Key]*backlog
}

// backlog holds heads. A leader's head is the append time of the records that it returned last.
type backlog struct {
	local    int64
	behind   map[topology.Ordinal]int64     // those that were older than local
	turnAt   map[topology.Ordinal]time.Time // when each leader last had a turn, as far as this broker knows
	hadJobs  bool                           // in the latest response
	receives int
	used     time.Time
}

// firstLeader returns an index in leaders.
func (bs *backlogSet) firstLeader(key Key, leaders []topology.Ordinal) int {
	if len(leaders) < 2 {
		return 0
	}
	bs.mu.Lock()
	defer bs.mu.Unlock()
	b := bs.byKey[key]
	if b == nil {
		return rand.IntN(len(leaders))
	}
	preferred := max(0, slices.Index(leaders, bs.self))
	oldest := int64(noHead)
	for i, leader := range leaders {
		if head, ok := b.behind[leader]; ok && head < oldest {
			preferred, oldest = i, head
		}
	}
	b.receives++
	now := time.Now()
	first := preferred
	due := now.Add(-overdueAge)
	if b.receives%sampleInterval == 0 {
		due = now.Add(-sampleAge)
	}
	for i, leader := range leaders {
		if turnAt := b.turnAt[leader]; turnAt.Before(due) {
			first = i
			due = turnAt
		}
	}
	b.turnAt[leaders[first]] = now
	return first
}

// observe records a leader's response.
func (bs *backlogSet) observe(key Key, leader topology.Ordinal, head int64) {
	bs.mu.Lock()
	defer bs.mu.Unlock()
	if head == noHead && bs.byKey[key] == nil {
		return // the queue may not even exist
	}
	b := bs.use(key)
	b.hadJobs = head != noHead
	if leader == bs.self {
		b.local = head
	} else {
		b.behind[leader] = head
	}
	b.forgetCaughtUp()
}

// forgetCaughtUp keeps only the heads that are older than this broker's.
func (b *backlog) forgetCaughtUp() {
	maps.DeleteFunc(b.behind, func(_ topology.Ordinal, head int64) bool { return head >= b.local-sameAge })
}

// use returns the backlog of a key, and extends its life. It requires bs.mu.
func (bs *backlogSet) use(key Key) *backlog {
	b := bs.byKey[key]
	if b == nil {
		b = &backlog{local: noHead, behind: map[topology.Ordinal]int64{}, turnAt: map[topology.Ordinal]time.Time{}}
		bs.byKey[key] = b
	}
	b.used = time.Now()
	return b
}

// overdue returns the leaders that seem to have waited for overdueAge, the longest waiting first. It
// returns none if the latest response had no jobs, because their order matters only for a backlog.
func (bs *backlogSet) overdue(key Key, leaders []topology.Ordinal) (overdue []topology.Ordinal) {
	bs.mu.Lock()
	defer bs.mu.Unlock()
	b := bs.byKey[key]
	if b == nil || !b.hadJobs {
		return nil
	}
	due := time.Now().Add(-overdueAge)
	for _, leader := range leaders {
		if b.turnAt[leader].Before(due) {
			overdue = append(overdue, leader)
		}
	}
	slices.SortFunc(overdue, func(x, y topology.Ordinal) int { return b.turnAt[x].Compare(b.turnAt[y]) })
	return overdue
}

// recordTurn records that a leader has served a receive of any broker, or had no job for one.
func (bs *backlogSet) recordTurn(key Key, leader topology.Ordinal, at time.Time) {
	bs.mu.Lock()
	defer bs.mu.Unlock()
	b := bs.use(key)
	b.turnAt[leader] = wait.Later(b.turnAt[leader], at)
}

// recordOwnTurn records that this broker has leased jobs to a receiver of any broker. The turn postpones
// this broker's next sample of itself, so it must also supply the head that the sample would find.
// Otherwise two brokers could send each other all of their receives until the backlog ends.
func (bs *backlogSet) recordOwnTurn(key Key, head int64) {
	bs.mu.Lock()
	defer bs.mu.Unlock()
	b := bs.use(key)
	b.turnAt[bs.self] = time.Now()
	b.local = head
	b.forgetCaughtUp()
}

// sinceOwnTurn returns how long ago this broker last had a turn, or 0 if it knows of none.
func (bs *backlogSet) sinceOwnTurn(key Key) time.Duration {
	bs.mu.Lock()
	defer bs.mu.Unlock()
	b := bs.byKey[key]
	if b == nil || b.turnAt[bs.self].IsZero() {
		return 0
	}
	return time.Since(b.turnAt[bs.self])
}

func (bs *backlogSet) expire() {
	bs.mu.Lock()
	defer bs.mu.Unlock()
	maps.DeleteFunc(bs.byKey, func(_ Key, b *backlog) bool { return time.Since(b.used) > backlogLifetime })
}
