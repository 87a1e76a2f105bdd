package producing

import (
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/producing/dedup"
	"github.com/skeinmq/skein/internal/recordbatch"
	"github.com/skeinmq/skein/internal/token"
	"github.com/skeinmq/skein/internal/topology"
)

// request is one produce request and what becomes of it. The first part is filled by whoever parses it.
type request struct {
	recordList

	in       *core.AppendRequest // valid until Append returns
	draining <-chan struct{}     // see core.Caller
	slack    int                 // bytes by which records may exceed the topic's limit

	topic    topology.Topic
	now      int64
	deadline time.Time // until when it waits for ranges that cannot be written
	mark     dedup.Mark
	groups   []group
	slots    []slot // of each record, when there are several groups
	sorted   []recordbatch.Record
	batches  []batch // of bodyBatches, instead of the records

	duplicate bool // it is a repetition, in part at least
	lost      bool // a round has it still: it must not be used again
}

// slot locates a record within request.groups.
type slot struct{ group, index int32 }

// group is the records of a request that go to one log.
type group struct {
	w        write
	token    token.Token // of the first key
	anywhere bool        // records without a key: any partition led here
	pending  *dedup.Claim
	repeated bool // earlier is set: nothing is written
	earlier  dedup.Entry
	put      bool

	elsewhere bool  // another broker leads the range, and knows the idempotency keys
	duplicate bool  // it had the records before
	failed    error // what came of it there
}

func (g *group) abandon() {
	if g.pending != nil && !g.put {
		g.pending.Abandon()
		g.pending = nil
	}
}

// keepRequest is how many records a request may have had to be kept for the next one.
const keepRequest = 1 << 10

var requests = sync.Pool{New: func() any { return new(request) }}

// free releases the memory of r and returns r to the pool.
func (r *request) free() {
	large := cap(r.records) > keepRequest
	r.release()
	if r.lost || large {
		return
	}
	clear(r.sorted)
	clear(r.groups)
	clear(r.batches)
	*r = request{
		recordList: recordList{records: r.records}, mark: r.mark,
		groups: r.groups[:0], slots: r.slots[:0], sorted: r.sorted[:0], batches: r.batches[:0],
	}
	requests.Put(r)
}

// route makes the groups, in the order of their partitions. Records without a key go together: to any partition, or to
// that of the idempotency key if there is one.
func (r *request) route() {
	first := r.records[0].Key
	one := r.in.SameKey || r.in.HasPartition
	if !one {
		one = true
		for i := range r.records[1:] {
			if string(r.records[i+1].Key) != string(first) {
				one = false
				break
			}
		}
	}
	if !one {
		r.routeEach()
		return
	}
	g := r.addGroup()
	r.direct(g, first)
	g.w.records = r.records
	g.w.bytes = bytesOf(r.records)
}

// addGroup is a further group, empty.
func (r *request) addGroup() *group {
	if len(r.groups) < cap(r.groups) {
		r.groups = r.groups[:len(r.groups)+1]
	} else {
		r.groups = append(r.groups, group{})
	}
	g := &r.groups[len(r.groups)-1]
	*g = group{}
	return g
}

// direct sets where records with that key go.
func (r *request) direct(g *group, key []byte) {
	switch {
	case r.in.HasPartition:
		g.w.place = placeIn(&r.topic, r.in.Partition)
		g.token = g.w.start
		return
	case key != nil:
		g.token = token.Of(key)
	case r.in.IdempotencyKey != "":
		g.token = token.OfString(r.in.IdempotencyKey)
	default:
		g.anywhere = true
		return
	}
	g.w.place = placeIn(&r.topic, r.topic.PartitionOf(g.token))
}

// placeIn is the place of a partition of t.
func placeIn(t *topology.Topic, p topology.Partition) place {
	return place{log: t.Log(p), start: t.PartitionToken(p), name: t.Name, partitions: t.Partitions}
}

// checkPartition refuses a partition that the topic does not have.
func (r *request) checkPartition() error {
	if !r.in.HasPartition || r.in.Partition >= 0 && int(r.in.Partition) < r.topic.Partitions {
		return nil
	}
	return core.Invalid("partition %d: topic %s has %d partitions, numbered 0 to %d", r.in.Partition, r.topic.Name, r.topic.Partitions, r.topic.Partitions-1)
}

// routeEach makes a group for each partition that some record goes to.
func (r *request) routeEach() {
	const nowhere = -1 // any partition
	r.slots = slices.Grow(r.slots[:0], len(r.records))[:len(r.records)]
	counts := map[int32]int{}
	for i := range r.records {
		var g group
		r.direct(&g, r.records[i].Key)
		p := int32(g.w.log.Partition)
		if g.anywhere {
			p = nowhere
		}
		r.slots[i].group = p // replaced by the group index below
		counts[p]++
	}
	places := make([]int32, 0, len(counts))
	for p := range counts {
		places = append(places, p)
	}
	slices.Sort(places)

	r.sorted = slices.Grow(r.sorted[:0], len(r.records))[:len(r.records)]
	index, at := make(map[int32]int32, len(places)), 0
	for i, p := range places {
		g := r.addGroup()
		g.w.records = r.sorted[at : at : at+counts[p]]
		at += counts[p]
		index[p] = int32(i)
	}
	for i := range r.records {
		rec := &r.records[i]
		n := index[r.slots[i].group]
		g := &r.groups[n]
		if len(g.w.records) == 0 {
			r.direct(g, rec.Key)
		}
		g.w.records = append(g.w.records, *rec)
		r.slots[i] = slot{group: n, index: int32(len(g.w.records) - 1)}
	}
	for i := range r.groups {
		r.groups[i].w.bytes = bytesOf(r.groups[i].w.records)
	}
}

func bytesOf(records []recordbatch.Record) int64 {
	n := int64(0)
	for i := range records {
		n += int64(encodedBound(&records[i]))
	}
	return n
}

// stamp gives the untimed records of g their timestamp.
func (r *request) stamp(g *group, ms int64) {
	for i := range g.w.records {
		if rec := &g.w.records[i]; rec.Timestamp == core.NoTimestamp {
			rec.Timestamp = ms
		}
	}
}

// decode reserves memory for the records and decodes them. limit is the largest record.
func (r *request) decode(ctx context.Context, limit int) error {
	if r.in.Records == nil {
		return core.Invalid("body: no records")
	}
	r.copied = !r.in.SameKey || r.in.IdempotencyKey != ""
	var extra int64
	if r.in.WantReceipts {
		extra = r.in.BodyBytes // the body outlives its group commit while the receipts are sent
	}
	err := r.fill(ctx, extra, func() error { return r.in.Records.Decode(&r.recordList, limit) })
	switch {
	case err == nil && len(r.records) == 0:
		return core.Invalid("body: no records")
	case err == nil, errors.Is(err, topology.ErrTooLarge), errors.Is(err, topology.ErrBusy), errors.Is(err, topology.ErrInvalid):
		return err
	default:
		return core.Invalid("%w", err)
	}
}
