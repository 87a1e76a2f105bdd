package txnmachine

import (
	"bytes"
	"cmp"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/google/uuid"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
)

// entry is the state of a transactional id, and its stored record. Each record replaces the previous
// one, so repeating a batch, or a prefix of a snapshot, is harmless.
type entry struct {
	ID       string             `json:"id"`
	Deleted  bool               `json:"deleted,omitempty"`
	Owner    string             `json:"owner,omitempty"` // whose share of the memory it uses
	Producer core.ProducerEpoch `json:"producer,omitzero"`
	// Previous is an identity whose holder may not have learned of Producer yet, and is entitled to it.
	// It is zero once Producer was used, and after the holder was fenced (X4).
	Previous  core.ProducerEpoch `json:"previous,omitzero"`
	TimeoutMS int64              `json:"timeoutMs,omitempty"`
	State     core.TxnState      `json:"state,omitempty"`
	Number    core.TxnNumber     `json:"number,omitempty"`  // of the latest transaction
	Started   int64              `json:"started,omitempty"` // Unix ms, like Updated
	Updated   int64              `json:"updated,omitempty"`

	// The remaining fields describe an unfinished transaction. The lists are sorted.
	Partitions map[uuid.UUID][]topology.Partition `json:"partitions,omitempty"`
	Groups     []string                           `json:"groups,omitempty"`
	// Marker is set by the decision. It keeps the ID of the batches if Producer gets a new one.
	Marker core.ProducerEpoch `json:"marker,omitzero"`

	finished chan struct{}
	charged  charge
	began    time.Time // Started on this broker's monotonic clock; zero after a replay
}

// Participants are the partitions and groups that a transaction writes to.
type Participants struct {
	Logs   []topology.LogID `json:"logs,omitempty"`
	Groups []string         `json:"groups,omitempty"`
}

func (e *entry) isEnding() bool {
	return e.State == core.TxnPrepareCommit || e.State == core.TxnPrepareAbort
}

// endedWith reports whether the latest transaction was decided, and with this outcome.
func (e *entry) endedWith(commit bool) bool {
	if commit {
		return e.State == core.TxnPrepareCommit || e.State == core.TxnCompleteCommit
	}
	return e.State == core.TxnPrepareAbort || e.State == core.TxnCompleteAbort
}

func (e *entry) deadline() time.Time { return time.UnixMilli(e.Started + e.TimeoutMS) }

func (e *entry) idleFor(now time.Time, d time.Duration) bool {
	return !e.State.Unfinished() && now.Sub(time.UnixMilli(e.Updated)) >= d
}

func (e *entry) includes(p Participants) bool {
	for _, log := range p.Logs {
		if _, ok := slices.BinarySearch(e.Partitions[log.Topic], log.Partition); !ok {
			return false
		}
	}
	for _, group := range p.Groups {
		if _, ok := slices.BinarySearch(e.Groups, group); !ok {
			return false
		}
	}
	return true
}

// with returns a copy of e that also includes p.
func (e entry) with(p Participants) entry {
	added := map[uuid.UUID][]topology.Partition{}
	for _, log := range p.Logs {
		added[log.Topic] = append(added[log.Topic], log.Partition)
	}
	partitions := map[uuid.UUID][]topology.Partition{}
	maps.Copy(partitions, e.Partitions)
	for topic, list := range added {
		partitions[topic] = union(partitions[topic], list)
	}
	e.Partitions, e.Groups = partitions, union(e.Groups, p.Groups)
	return e
}

func union[T string | topology.Partition](a, b []T) []T {
	all := slices.Concat(a, b)
	slices.Sort(all)
	return slices.Clone(slices.Compact(all))
}

// participants returns lists that do not alias e.
func (e *entry) participants() Participants {
	p := Participants{Groups: slices.Clone(e.Groups)}
	for _, topic := range slices.SortedFunc(maps.Keys(e.Partitions), func(a, b uuid.UUID) int { return bytes.Compare(a[:], b[:]) }) {
		for _, partition := range e.Partitions[topic] {
			p.Logs = append(p.Logs, topology.LogID{Topic: topic, Partition: partition})
		}
	}
	return p
}

func (e *entry) summary() core.Transaction {
	t := core.Transaction{
		ID: e.ID, State: e.State, ProducerID: e.Producer.ID, Epoch: e.Producer.Epoch,
		TimeoutMS: e.TimeoutMS, Updated: time.UnixMilli(e.Updated).UTC(),
	}
	if e.State != core.TxnEmpty {
		t.Started = time.UnixMilli(e.Started).UTC()
	}
	return t
}

func (e *entry) describe() Description {
	t, p := e.summary(), e.participants()
	t.Groups = p.Groups
	return Description{t, p.Logs}
}

// Apply replays a stored record.
func (m *Machine) Apply(encoded []byte) error {
	e := new(entry)
	if err := m.log.Decode(encoded, e); err != nil {
		return fmt.Errorf("decode transaction record: %w", err)
	}
	if e.Deleted {
		delete(m.entries, e.ID)
	} else {
		m.entries[e.ID] = e
	}
	return nil
}

// save queues the record of a changed entry.
func (m *Machine) save(now time.Time, e *entry) {
	e.Updated = now.UnixMilli()
	delete(m.unsaved, e.ID)
	m.charge(e)
	m.log.Add(e)
}

func (m *Machine) snapshot() {
	for _, e := range sorted(m.entries) {
		m.log.Add(e)
	}
}

// expire removes the matching ids, oldest first. They must not have an unfinished transaction.
func (m *Machine) expire(matches func(*entry) bool) {
	entries := sorted(m.entries)
	slices.SortStableFunc(entries, func(a, b *entry) int { return cmp.Compare(a.Updated, b.Updated) })
	for _, e := range entries {
		if matches(e) {
			m.memory.replace(e.charged, charge{})
			delete(m.entries, e.ID)
			delete(m.unsaved, e.ID)
			m.log.Add(entry{ID: e.ID, Deleted: true})
		}
	}
}
