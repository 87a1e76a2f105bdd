package offsets

import (
	"context"
	"sync"
	"time"

	"github.com/google/uuid"

	"github.com/skeinmq/skein/internal/core/token"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/interbroker/call"
)

// A group may lack an offset on a partition of its topic: a sole replica omits offset 0, and the topic or
// the cluster may have grown while the group was away. The group is then at offset 0. The offsets of
// partition 0 name all groups of a topic, so Unread consults those too, at their leader.

const (
	rosterTimeout = 500 * time.Millisecond
	// rosterFresh is how old a roster may be if records are deleted because of it.
	rosterFresh = time.Second
	// rosterUsable is how old a peer's roster may be if records are kept because of it.
	rosterUsable = 30 * time.Second
	// rosterRetry is how long a peer is not asked after a failure, so that it delays retention only once.
	rosterRetry = 5 * time.Second
)

// roster lists the groups of a topic that are not abandoned.
type roster struct {
	Reserved   []string `json:"reserved,omitempty"`
	Unreserved []string `json:"unreserved,omitempty"`
}

type cachedRoster struct {
	roster
	at time.Time
}

// Unread finds the first record of a partition that some group has yet to read. It is safe for
// concurrent use.
type Unread struct {
	store  *Store
	leader func(token.Token) (topology.Ordinal, error)
	ask    call.Call[uuid.UUID, roster]

	mu       sync.Mutex
	rosters  map[uuid.UUID]cachedRoster
	cleared  time.Time                      // when rosters was last emptied
	failedAt map[topology.Ordinal]time.Time // the last failed call to each peer
}

// NewUnread returns an Unread for the partitions that s leads, and adds its call to calls.
func NewUnread(s *Store, calls *call.Set, leader func(token.Token) (topology.Ordinal, error)) *Unread {
	u := &Unread{store: s, leader: leader, rosters: map[uuid.UUID]cachedRoster{}, failedAt: map[topology.Ordinal]time.Time{}}
	u.ask = call.New(calls, "consumers/roster", u.handleRoster).WithTimeout(rosterTimeout)
	return u
}

// First returns the lowest offset in [floor, want] that a group has not committed, or want. The log has
// already lost what lies below floor. The result is floor if some offsets are unknown.
func (u *Unread) First(t *topology.Topic, p topology.Partition, floor, want topology.Offset) topology.Offset {
	tp := u.store.Topic(*t)
	if _, err := u.store.Load(tp, p); err != nil {
		return floor
	}
	l := tp.Lookup(p)
	first := l.firstUnread(floor, want)
	if first > floor && p != 0 && u.mayOmitGroup(t, l, floor) {
		return floor
	}
	return first
}

// firstUnread is Unread.First for the offsets in l, which may be nil. A commit counts once it is durable,
// and a seek back at once.
func (l *Log) firstUnread(floor, want topology.Offset) topology.Offset {
	if l == nil {
		return want
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, e := range l.entries {
		if e.isAbandoned(floor) {
			continue
		}
		if e.Offset <= floor {
			return floor
		}
		want = min(want, e.Offset)
	}
	for _, changes := range []map[string]Change{l.inFlight(), l.pending} {
		for key, c := range changes {
			if isGroupKey(key) && !c.Deleted && !c.isAbandoned(floor) {
				want = min(want, c.Offset)
			}
		}
	}
	return max(floor, want)
}

// mayOmitGroup reports whether a group of t may be at offset 0 without an offset in l, which may be nil.
func (u *Unread) mayOmitGroup(t *topology.Topic, l *Log, floor topology.Offset) bool {
	leader, err := u.leader(t.PartitionToken(0))
	if err != nil {
		return true
	}
	isPeer := leader != u.store.cfg.Self

	u.mu.Lock()
	cached := u.rosters[t.ID]
	hasFailed := time.Since(u.failedAt[leader]) < rosterRetry
	u.mu.Unlock()
	omits := cached.hasGroupOutside(l, floor)
	switch age := time.Since(cached.at); {
	case age < rosterFresh:
		return omits
	case isPeer && omits && age < rosterUsable:
		return true
	case isPeer && hasFailed:
		return true
	}

	current, err := u.refresh(t.ID, leader)
	return err != nil || current.hasGroupOutside(l, floor)
}

func (u *Unread) refresh(topic uuid.UUID, leader topology.Ordinal) (roster, error) {
	asked := time.Now()
	current, err := u.ask.At(context.Background(), leader, topic)

	u.mu.Lock()
	defer u.mu.Unlock()
	if err != nil {
		u.failedAt[leader] = time.Now()
		return roster{}, err
	}
	if asked.Sub(u.cleared) > 10*rosterUsable { // forgets deleted topics
		clear(u.rosters)
		u.cleared = asked
	}
	u.rosters[topic] = cachedRoster{current, asked}
	return current, nil
}

// hasGroupOutside reports whether a group has no offset in l, and would not be abandoned at offset 0.
func (r roster) hasGroupOutside(l *Log, floor topology.Offset) bool {
	return l.lacksAny(r.Reserved) || floor == 0 && l.lacksAny(r.Unreserved)
}

// lacksAny reports whether one of the groups has no offset in l, which may be nil.
func (l *Log) lacksAny(groups []string) bool {
	for _, group := range groups {
		if l == nil || !l.Has(group) {
			return true
		}
	}
	return false
}

func (u *Unread) handleRoster(_ context.Context, topic uuid.UUID) (r roster, _ error) {
	t, ok := u.store.cfg.Topics.ByID(topic)
	if !ok {
		return r, topology.ErrUnknownTopic
	}
	tp := u.store.Topic(t)
	if _, err := u.store.Load(tp, 0); err != nil {
		return r, err
	}
	l := tp.Lookup(0)
	if l == nil {
		return r, nil
	}
	start := u.store.cfg.Logs.Info(l.Source).Start
	for group, e := range l.groups() {
		switch {
		case e.Reservation.exists():
			r.Reserved = append(r.Reserved, group)
		case !e.isAbandoned(start):
			r.Unreserved = append(r.Unreserved, group)
		}
	}
	return r, nil
}
