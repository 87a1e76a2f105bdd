package groupmachine

import (
	"fmt"
	"maps"
	"slices"

	"github.com/skeinmq/skein/internal/replication/statelog/journal"
)

// record is the stored encoding of one change to a group. Records only overwrite or remove, so
// repeating a batch, or a prefix of a snapshot, is harmless.
type record struct {
	Group      string           `json:"group"`
	Membership *membership      `json:"membership,omitempty"`
	Consumers  *consumersChange `json:"consumers,omitempty"`
	Config     *storedConfig    `json:"config,omitempty"`
	Offsets    []Offset         `json:"offsets,omitempty"`
	Removed    []Partition      `json:"removed,omitempty"`
	Txn        *txnChange       `json:"txn,omitempty"`
	Supersedes int64            `json:"supersedes,omitempty"` // the last pendingOffset.Order that Offsets override
	Deleted    bool             `json:"deleted,omitempty"`
	owners                      // of the group; absent if they are anonymous or unknown
}

// offsetsPerRecord keeps a record below 6 MiB.
const offsetsPerRecord = 1000

// Journal returns the records and responses that wait for the log.
func (m *Machine) Journal() *journal.Journal { return m.log }

// hold wraps reply so that its response waits for the records queued before it (K2).
func hold[T any](m *Machine, reply Reply[T]) Reply[T] { return journal.Hold(m.log, reply) }

// snapshot queues the entire state.
func (m *Machine) snapshot() {
	for _, g := range sorted(m.groups) {
		if m.queue(g.membershipRecord()); g.configured != 0 {
			m.queue(record{Group: g.name, Config: &storedConfig{g.config, g.configured}})
		}
		for part := range slices.Chunk(g.liveOffsets(), offsetsPerRecord) {
			m.queue(record{Group: g.name, Offsets: part})
		}
		for _, t := range g.sortedTxns() {
			for part := range slices.Chunk(t.sortedOffsets(), offsetsPerRecord) {
				m.queue(record{Group: g.name, Txn: &txnChange{txnID: t.txnID, Offsets: part}})
			}
		}
	}
}

// membershipRecord returns a record that replaces the protocol and all members of g.
func (g *group) membershipRecord() record {
	if g.consumers != nil {
		return record{Group: g.name, Consumers: &consumersChange{g.consumers.Snapshot(), g.Updated}}
	}
	return record{Group: g.name, Membership: &g.membership}
}

// Apply replays a stored record.
func (m *Machine) Apply(encoded []byte) error {
	var r record
	if err := m.log.Decode(encoded, &r); err != nil {
		return fmt.Errorf("decode group record: %w", err)
	}
	m.ensure(r.Group).owners = r.owners
	m.apply(r)
	return nil
}

// write applies and queues a record.
func (m *Machine) write(r record) {
	m.apply(r)
	m.queue(r)
}

// queue adds the group's owners to a record and queues it.
func (m *Machine) queue(r record) {
	if g := m.groups[r.Group]; g != nil {
		r.owners = g.owners
	}
	m.log.Add(r)
}

func (m *Machine) apply(r record) {
	g := m.ensure(r.Group)
	if r.Membership != nil {
		g.membership, g.consumers = *r.Membership, nil
		g.recount()
	}
	if r.Consumers != nil {
		g.applyConsumers(r.Consumers)
	}
	if r.Config != nil {
		g.config, g.configured = r.Config.KafkaGroupConfig, r.Config.Updated
	}
	for _, o := range r.Offsets {
		g.setOffset(o, r.Supersedes)
	}
	if r.Txn != nil {
		g.applyTxn(r.Txn)
	}
	for _, p := range r.Removed {
		g.offsetBytes -= g.offsets[p].size()
		delete(g.offsets, p)
	}
	if len(r.Removed) > len(g.offsets)/8 { // a map never shrinks by itself
		g.offsets = maps.Collect(maps.All(g.offsets))
	}
	if g.recharge(); r.Deleted {
		g.setCharges(charge{}, charge{})
		delete(m.groups, g.name)
		delete(m.active, g.name)
	}
}
