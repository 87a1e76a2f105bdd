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
	if err := topology.CheckTopicName(t.Name, true); err != nil {
		return t, err
	}
	if t.ID == uuid.Nil || t.State != topology.TopicActive && t.State != topology.TopicDeleted {
		return t, fmt.Errorf("%w record of topic %q: id %s, state %q", topology.ErrInvalid, t.Name, t.ID, t.State)
	}
	if !t.Layout().Valid() {
		return t, fmt.Errorf("%w record of topic %q: %d partitions with layout %d", topology.ErrInvalid, t.Name, t.Partitions, t.Layout())
	}
	return t, topology.CheckPartitions(t.Partitions)
}

// decodeEntry decodes and validates an entry from the view or from a peer.
func decodeEntry(value []byte) (*entry, error) {
	t, err := decodeTopic(value)
	if err != nil {
		return nil, err
	}
	var at struct{ Next topology.Offset }
	if err := json.Unmarshal(value, &at); err != nil || at.Next < 0 {
		return nil, fmt.Errorf("%w entry of topic %q: next %d", topology.ErrInvalid, t.Name, at.Next)
	}
	return &entry{Topic: t, Next: at.Next}, nil
}

func decodeEntries(body []byte) ([]*entry, error) {
	var raw []json.RawMessage
	if err := json.Unmarshal(body, &raw); err != nil {
		return nil, fmt.Errorf("%w topics: %w", topology.ErrInvalid, err)
	}
	list := make([]*entry, len(raw))
	for i, b := range raw {
		var err error
		if list[i], err = decodeEntry(b); err != nil {
			return nil, err
		}
	}
	return list, nil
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
}

// recordDelta returns the change that a record of the log makes (invariants 1 and 2).
func (x *index) recordDelta(e *entry) delta {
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
// already resolved creation races, so a later entry with another ID proves a deletion.
func (x *index) peerDelta(e *entry) (d delta) {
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
	case live.ID != e.ID && live.Next < e.Next:
		inferred := &entry{Topic: live.Topic}
		inferred.State = topology.TopicDeleted
		d.live, d.removed, d.tombstone = e, live, inferred
	}
	return d
}
