package classic

import (
	"encoding/json"
	"fmt"
	"maps"
	"slices"
)

// record is the stored encoding of one change to a group. Records only overwrite or remove, so
// repeating a Batch, or a prefix of a snapshot, is harmless.
type record struct {
	Group      string      `json:"group"`
	Membership *membership `json:"membership,omitempty"`
	Offsets    []Offset    `json:"offsets,omitempty"`
	Removed    []Partition `json:"removed,omitempty"`
	Deleted    bool        `json:"deleted,omitempty"`
	owners                 // of the group, in every record from feature level 4 on
}

// offsetsPerRecord keeps a record below 6 MiB.
const offsetsPerRecord = 1000

// Batch is a sequence of records to append in order.
type Batch struct {
	Records [][]byte
	// Snapshot, if positive, is the index of the record from which the batch holds the entire state.
	// Once the batch is written, the log may start there.
	Snapshot int
	end      int // journal.queuedTo after the last record
}

// journal tracks unwritten records and the responses that wait for them. Positions count the
// records of this Machine: writtenTo <= queuedTo.
type journal struct {
	queue               [][]byte
	queuedBytes         int
	queuedTo, writtenTo int
	held                []heldResponse // ordered by after
	logBytes            int            // since the start of the last snapshot
	snapshotBytes       int            // of the last snapshot
}

type heldResponse struct {
	after int
	send  func(failure error)
}

func (j *journal) add(r record) {
	b, err := json.Marshal(r)
	if err != nil {
		panic("classic: " + err.Error()) // a record holds only strings, bytes and integers
	}
	j.queue = append(j.queue, b)
	j.queuedTo++
	j.queuedBytes += len(b)
	j.logBytes += len(b)
}

func (j *journal) abort(err error) {
	for _, h := range j.held {
		h.send(err)
	}
	j.held = nil
}

// hold wraps reply so that its response waits for the records queued before it (K2).
func hold[T any](m *Machine, reply Reply[T]) Reply[T] {
	return func(value T, err error) {
		if m.log.writtenTo == m.log.queuedTo {
			reply(value, err)
			return
		}
		m.log.held = append(m.log.held, heldResponse{m.log.queuedTo, func(failure error) {
			if failure != nil {
				value, err = *new(T), failure
			}
			reply(value, err)
		}})
	}
}

// HasUnwritten reports whether Unwritten would return records.
func (m *Machine) HasUnwritten() bool { return len(m.log.queue) > 0 }

// Unwritten takes the queued records, and adds a snapshot if the log has outgrown the state. The
// previous Batch must have been written.
func (m *Machine) Unwritten() (b Batch) {
	j := &m.log
	if len(j.queue) > 0 && j.logBytes > max(m.cfg.SnapshotBytes, 3*j.snapshotBytes) {
		b.Snapshot, j.logBytes = len(j.queue), 0
		for _, g := range sorted(m.groups) {
			m.queue(record{Group: g.name, Membership: &g.membership})
			for part := range slices.Chunk(g.liveOffsets(), offsetsPerRecord) {
				m.queue(record{Group: g.name, Offsets: part})
			}
		}
		j.snapshotBytes = j.logBytes
	}
	b.Records, b.end = j.queue, j.queuedTo
	j.queue, j.queuedBytes = nil, 0
	return b
}

// Written reports that a quorum has b, which releases the responses that waited for it.
func (m *Machine) Written(b Batch) {
	j := &m.log
	j.writtenTo = b.end
	n := 0
	for ; n < len(j.held) && j.held[n].after <= b.end; n++ {
		j.held[n].send(nil)
	}
	j.held = slices.Delete(j.held, 0, n)
}

// Apply replays a stored record.
func (m *Machine) Apply(encoded []byte) error {
	var r record
	if err := json.Unmarshal(encoded, &r); err != nil {
		return fmt.Errorf("decode group record: %w", err)
	}
	m.log.logBytes += len(encoded)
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
	if g := m.groups[r.Group]; g != nil && m.cfg.StoresOwners() {
		r.owners = g.owners
	}
	m.log.add(r)
}

func (m *Machine) apply(r record) {
	g := m.ensure(r.Group)
	if r.Membership != nil {
		g.membership = *r.Membership
		g.recount()
	}
	for _, o := range r.Offsets {
		g.offsetBytes += o.size() - g.offsets[o.Partition].size()
		g.offsets[o.Partition] = &o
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
