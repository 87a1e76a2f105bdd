package topics

import (
	"encoding/json"
	"fmt"
	"hash/fnv"

	"github.com/google/uuid"
	"github.com/skeinmq/skein/internal/core/topology"
)

// entry is a live topic or a tombstone, as the view stores it and as brokers exchange it.
type entry struct {
	topology.Topic
	Next topology.Offset `json:"next,omitempty"` // the offset after its last record; 0 if unknown
}

// decodeTopic decodes and validates a record of the log. It returns topology.ErrInvalid on failure.
func decodeTopic(value []byte) (topology.Topic, error) {
	var t topology.Topic
	if err := json.Unmarshal(value, &t); err != nil {
		return t, fmt.Errorf("%w topic metadata record: %w", topology.ErrInvalid, err)
	}
	return t, (&entry{Topic: t}).check()
}

// decodeEntry decodes and validates an entry from the view or from a peer.
func decodeEntry(value []byte) (e *entry, _ error) {
	if err := json.Unmarshal(value, &e); err != nil {
		return nil, fmt.Errorf("%w topic metadata record: %w", topology.ErrInvalid, err)
	}
	return e, e.check()
}

// check returns topology.ErrInvalid for a malformed entry, or for nil.
func (e *entry) check() error {
	if e == nil {
		return fmt.Errorf("%w topic metadata record: null", topology.ErrInvalid)
	}
	if err := topology.CheckTopicName(e.Name, true); err != nil {
		return err
	}
	if e.ID == uuid.Nil || e.State != topology.TopicActive && e.State != topology.TopicDeleted || e.Next < 0 {
		return fmt.Errorf("%w record of topic %q: id %s, state %q, next %d", topology.ErrInvalid, e.Name, e.ID, e.State, e.Next)
	}
	if !e.Layout().Valid() {
		return fmt.Errorf("%w record of topic %q: %d partitions with layout %d", topology.ErrInvalid, e.Name, e.Partitions, e.Layout())
	}
	if err := topology.CheckBoundaries(e.Boundaries(), e.Partitions); err != nil {
		return err
	}
	return topology.CheckPartitions(e.Partitions)
}

// hash identifies the entry's content. It ignores Next, which differs between brokers.
func (e *entry) hash() uint64 {
	h := fnv.New64a()
	h.Write(mustMarshal(e.Topic))
	return h.Sum64()
}

// mustMarshal encodes a type of this package. None of their fields can fail.
func mustMarshal(value any) []byte {
	b, err := json.Marshal(value)
	if err != nil {
		panic(fmt.Sprintf("topics: cannot encode %T: %v", value, err))
	}
	return b
}

// delta is an atomic change of the view. Each field may be nil.
type delta struct {
	live      *entry // created or changed
	removed   *entry // no longer live
	tombstone *entry // added or refreshed
	renamed   *entry // live under its former name
}

// recordDelta returns the change that a record of the log makes (invariants 1 and 2).
func (x *index) recordDelta(e *entry) delta {
	if d, isRenamed := x.renamingDelta(e); isRenamed {
		return d
	}
	live, old := x.live(e.Name), x.tombstone(e.ID)
	switch {
	case old != nil:
		if old.Next < e.Next && old.hash() == e.hash() {
			return delta{tombstone: e} // a snapshot repeats the tombstone, so that it does not expire
		}
	case e.State == topology.TopicDeleted && live != nil && live.ID == e.ID:
		return delta{removed: live, tombstone: e}
	case e.State == topology.TopicDeleted:
		return delta{tombstone: e}
	case live == nil, live.ID == e.ID && live.Next <= e.Next: // unless a peer has sent a newer entry
		return delta{live: e}
	}
	return delta{}
}

// peerDelta returns the change that an entry from a peer's view makes (invariant 3). The peer has
// already resolved creation races, so a later entry with another ID proves a deletion or a retirement.
func (x *index) peerDelta(e *entry) (d delta) {
	if d, isRenamed := x.renamingDelta(e); isRenamed {
		return d
	}
	live := x.live(e.Name)
	switch {
	case e.State == topology.TopicDeleted:
		if old := x.tombstone(e.ID); old == nil || old.Next < e.Next {
			d.tombstone = e
		}
		if live != nil && live.ID == e.ID {
			d.removed = live
		}
	case x.tombstone(e.ID) != nil:
	case live == nil, live.ID == e.ID && live.Next < e.Next:
		d.live = e
	case live.ID != e.ID && live.Next < e.Next && mayBeRetired(live):
		d.live, d.removed = e, live // its data stays until the next digest tells which it was
	case live.ID != e.ID && live.Next < e.Next:
		inferred := &entry{Topic: live.Topic}
		inferred.State = topology.TopicDeleted
		d.live, d.removed, d.tombstone = e, live, inferred
	}
	return d
}
