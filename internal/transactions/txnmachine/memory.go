package txnmachine

import (
	"fmt"
	"time"

	"github.com/skeinmq/skein/internal/base/fair"
	"github.com/skeinmq/skein/internal/core/topology"
)

// An id is charged to the owner that last initialized it. Only growth is checked, and each id has an
// allowance for participants, so existing producers keep working when the memory is full.
const (
	entryOverhead        = 256
	participantAllowance = 512
	topicOverhead        = 64
	partitionBytes       = 4
	groupOverhead        = 16

	// maxParticipantBytes bounds a record, which lists all participants.
	maxParticipantBytes = 256 << 10

	// An owner that has used its share loses its ids that have been idle for evictAfter, oldest first.
	// Some clients, such as Flink, take a new id for each transaction, so an id that has had at most
	// one can go after evictSingleUseAfter.
	evictAfter          = time.Hour
	evictSingleUseAfter = time.Minute
	evictInterval       = time.Second
)

var (
	errFull     = fmt.Errorf("%w: this principal has used its share of transaction-memory", topology.ErrTooLarge)
	errTooLarge = fmt.Errorf("%w: the transaction has too many partitions and groups", topology.ErrTooLarge)
)

type charge struct {
	owner string
	bytes int
}

type memory struct {
	bytes     int            // the sum of held
	held      map[string]int // by owner; no entry is 0
	evictedAt time.Time
}

func (mem *memory) replace(old, next charge) {
	for _, c := range []charge{{old.owner, -old.bytes}, next} {
		mem.bytes += c.bytes
		if mem.held[c.owner] += c.bytes; mem.held[c.owner] == 0 {
			delete(mem.held, c.owner)
		}
	}
}

// Bytes returns the estimated memory of all ids.
func (m *Machine) Bytes() int { return m.memory.bytes }

func (e *entry) participantBytes() (n int) {
	for _, partitions := range e.Partitions {
		n += topicOverhead + partitionBytes*len(partitions)
	}
	for _, group := range e.Groups {
		n += groupOverhead + len(group)
	}
	return n
}

func (e *entry) size() int {
	return entryOverhead + len(e.ID) + max(participantAllowance, e.participantBytes())
}

func (m *Machine) charge(e *entry) {
	next := charge{e.Owner, e.size()}
	m.memory.replace(e.charged, next)
	e.charged = next
}

// admit returns an error unless the memory allows storing e, which is new or an enlarged copy.
func (m *Machine) admit(now time.Time, e *entry) error {
	if e.participantBytes() > maxParticipantBytes {
		return errTooLarge
	}
	mem := &m.memory
	allows := func(owner string, growth int) bool {
		return fair.Allows(int64(m.cfg.MaxBytes), int64(mem.bytes), int64(mem.held[owner]), int64(growth))
	}
	growth := e.size() - e.charged.bytes
	if !allows(e.Owner, growth) && now.Sub(mem.evictedAt) >= evictInterval {
		// Free enough for many more requests, and pause if there is little to free.
		m.expire(func(old *entry) bool {
			idle := old.idleFor(now, evictAfter) || old.Number <= 1 && old.idleFor(now, evictSingleUseAfter)
			return old.ID != e.ID && idle && !allows(old.Owner, growth+m.cfg.MaxBytes/16)
		})
		if !allows(e.Owner, growth+m.cfg.MaxBytes/32) {
			mem.evictedAt = now
		}
	}
	if !allows(e.Owner, growth) {
		m.cfg.Observer.Rejected(e.Owner)
		return errFull
	}
	return nil
}
