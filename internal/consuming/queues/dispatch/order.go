package dispatch

import (
	"maps"
	"math"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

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
	askedAt  map[topology.Ordinal]time.Time // when a receive last started at each leader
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
		if askedAt := b.askedAt[leader]; askedAt.Before(due) {
			first = i
			due = askedAt
		}
	}
	b.askedAt[leaders[first]] = now
	return first
}

// observe records a leader's response.
func (bs *backlogSet) observe(key Key, leader topology.Ordinal, head int64) {
	bs.mu.Lock()
	defer bs.mu.Unlock()
	b := bs.byKey[key]
	if b == nil {
		if head == noHead {
			return // the queue may not even exist
		}
		b = &backlog{local: noHead, behind: map[topology.Ordinal]int64{}, askedAt: map[topology.Ordinal]time.Time{}}
		bs.byKey[key] = b
	}
	b.used = time.Now()
	if leader == bs.self {
		b.local = head
	} else {
		b.behind[leader] = head
	}
	maps.DeleteFunc(b.behind, func(_ topology.Ordinal, head int64) bool { return head >= b.local-sameAge })
}

func (bs *backlogSet) expire() {
	bs.mu.Lock()
	defer bs.mu.Unlock()
	maps.DeleteFunc(bs.byKey, func(_ Key, b *backlog) bool { return time.Since(b.used) > backlogLifetime })
}
