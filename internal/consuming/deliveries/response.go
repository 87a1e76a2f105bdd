package deliveries

import (
	"errors"
	"fmt"
	"math"
	"slices"

	"github.com/skeinmq/skein/internal/consuming/offsets"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
)

// Response is the result of one poll.
type Response struct {
	ID       string // the poll id
	Number   uint64 // of the poll, within its Consumer
	Proxied  bool   // a peer relays it, so only that peer knows whether the client has it
	Implicit bool   // it was requested in implicit mode

	Deliveries []Delivery // not empty once the response is open
	oldest     uint64     // the number of the first response that was merged into this one, or 0
}

// Delivery is a run of records of one partition, or a single retry.
type Delivery struct {
	Cursor *Cursor
	epoch  uint64 // of Cursor, when the records were read

	// to is the offset after the last record. A run has no start: its commit covers the consumer's earlier
	// runs too. While a run is current, to <= Cursor.next.
	to       topology.Offset
	version  topology.Version             // of the last record
	retry    *offsets.Retry               // if set, the delivery is only the record at to-1
	records  int                          // in the run; 0 for a retry
	excluded []topology.Offset            // ascending: offsets that are not part of the run
	nacked   map[topology.Offset]struct{} // may be nil

	shortened bool // the consumer has released the records from to on
}

var errHeld = fmt.Errorf("%w: an earlier transaction of the group on this partition is not complete", topology.ErrUnavailable)

// check returns nil if d may be committed or nacked (D2). core.ErrRevoked is final: the cursor was
// rewound, or the leader or generation is new. topology.ErrUnavailable means that this broker has no
// lease now, or that the partition has a hold (H1).
func (d *Delivery) check() error {
	if !d.isCurrent() {
		return core.ErrRevoked
	}
	c := d.Cursor
	version, err := c.topic.host.Lease(c.Start)
	isNewGeneration := err == nil && version != c.Version
	switch {
	case isNewGeneration, errors.Is(err, topology.ErrNotLeader):
		return fmt.Errorf("%w (the leader of %s/%d changed; its records will be redelivered)", core.ErrRevoked, c.topic.name, c.Partition)
	case err != nil:
		return fmt.Errorf("commit %s/%d: %w", c.topic.name, c.Partition, err)
	case c.topic.host.HasHold(c.Partition):
		return errHeld
	}
	return nil
}

func (d *Delivery) isCurrent() bool { return d.Cursor.isIn(d.epoch) }

func (d *Delivery) isSameEpoch(other *Delivery) bool {
	return d.Cursor == other.Cursor && d.epoch == other.epoch
}

// isUnsettledRetry reports whether d is a retry that has not been committed, nacked or redelivered since.
func (d *Delivery) isUnsettledRetry() bool {
	return d.retry != nil && d.Cursor.retries[d.to-1] == d.retry
}

// has reports whether d contains the uncommitted record at offset. A nacked record still counts. If d
// is revoked, its lower bound is unknown and is not checked.
func (d *Delivery) has(offset topology.Offset) bool {
	_, isExcluded := slices.BinarySearch(d.excluded, offset)
	switch {
	case offset >= d.to, isExcluded:
		return false
	case d.retry != nil && offset != d.to-1:
		return false
	case !d.isCurrent(): // the committed offset may be another member's
		return true
	case d.retry != nil:
		return d.isUnsettledRetry() || d.isNacked(offset)
	}
	return d.Cursor.committed <= offset
}

func (d *Delivery) isNacked(offset topology.Offset) bool {
	_, found := d.nacked[offset]
	return found
}

// needsAck reports whether d has a record that is neither committed, nacked nor revoked.
func (d Delivery) needsAck() bool {
	switch {
	case !d.isCurrent():
		return false
	case d.retry != nil:
		return d.isUnsettledRetry()
	}
	return d.Cursor.committed < d.to && len(d.nacked) < d.records
}

// NeedsAck reports whether r has a record that is neither committed, nacked nor revoked.
func (r *Response) NeedsAck() bool { return slices.ContainsFunc(r.Deliveries, Delivery.needsAck) }

// Revoked returns the partitions of r that can no longer be committed, as after a seek. r may be nil.
func (r *Response) Revoked() (revoked []core.PartitionName) {
	if r == nil {
		return nil
	}
	for i := range r.Deliveries {
		d := &r.Deliveries[i]
		if !d.shortened && errors.Is(d.check(), core.ErrRevoked) {
			revoked = append(revoked, d.Cursor.Name())
		}
	}
	return revoked
}

// retryAt returns the delivery of a record as a retry, or nil.
func (r *Response) retryAt(at core.PartitionOffset) *Delivery {
	for i := range r.Deliveries {
		d := &r.Deliveries[i]
		if d.retry != nil && d.to-1 == at.Offset && d.Cursor.Name() == nameOf(at) {
			return d
		}
	}
	return nil
}

func nameOf(at core.PartitionOffset) core.PartitionName {
	return core.PartitionName{Topic: at.Topic, Partition: at.Partition}
}

// findRecord returns the newest delivery of a record, or nil. responses is oldest first.
func findRecord(responses []*Response, name core.PartitionName, offset topology.Offset) (newest *Delivery) {
	isCovered := false // by an older run, so later runs start after it
	for _, r := range responses {
		for i := range r.Deliveries {
			d := &r.Deliveries[i]
			isRun := d.retry == nil
			if d.Cursor.Name() != name || (isRun && isCovered) {
				continue
			}
			if d.has(offset) {
				newest = d
			}
			if isRun {
				isCovered = offset < d.to && d.isCurrent()
			}
		}
	}
	return newest
}

// partitionDeliveries sums up the deliveries of one partition in some responses.
type partitionDeliveries struct {
	run     *Delivery // the newest, which covers the others; nil if there are only retries
	retries []*Delivery
}

// byPartition sums up responses, which are oldest first.
func byPartition(responses []*Response) map[core.PartitionName]partitionDeliveries {
	found := map[core.PartitionName]partitionDeliveries{}
	for _, r := range responses {
		for i := range r.Deliveries {
			d := &r.Deliveries[i]
			at := found[d.Cursor.Name()]
			switch {
			case d.retry != nil:
				at.retries = append(at.retries, d)
			case at.run == nil, !at.run.isSameEpoch(d), at.run.to < d.to:
				at.run = d
			}
			found[d.Cursor.Name()] = at
		}
	}
	return found
}

func (at partitionDeliveries) all() []*Delivery {
	if at.run == nil {
		return at.retries
	}
	return append(slices.Clone(at.retries), at.run)
}

// bounds returns the inclusive range of offsets that a commit may name.
func (at partitionDeliveries) bounds() (from, to topology.Offset) {
	from = math.MaxInt64
	if at.run != nil {
		from = at.run.Cursor.committed
		to = at.run.to
	}
	for _, d := range at.retries {
		from = min(from, d.to)
		to = max(to, d.to)
	}
	return from, to
}

// asHold returns the hold that would commit these deliveries.
func (at partitionDeliveries) asHold() (hold offsets.Hold) {
	if at.run != nil {
		hold.Offset = at.run.to
		hold.Version = at.run.version
	}
	for _, d := range at.retries {
		if d.isUnsettledRetry() {
			hold.Retries = append(hold.Retries, d.to-1)
		}
	}
	return hold
}
