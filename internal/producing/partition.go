package producing

import (
	"fmt"
	"maps"
	"slices"

	"github.com/skeinmq/skein/internal/base/units"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/recordbatch"
	"github.com/skeinmq/skein/internal/core/token"
	"github.com/skeinmq/skein/internal/core/topology"
)

// route groups the records in partition order. Keyless records stay together. They go to the
// partition of the idempotency key if there is one, or else to that of the first keyed record, or
// else to any.
func (r *request) route() {
	first := r.records[0].Key
	isUniform := r.in.SameKey || r.in.HasPartition
	hasOtherKey := func(rec recordbatch.Record) bool { return string(rec.Key) != string(first) }
	if !isUniform && slices.ContainsFunc(r.records[1:], hasOtherKey) {
		r.routeEach()
		return
	}
	g := r.addGroup()
	r.setDestination(g, first)
	g.w.records = r.records
	g.w.bytes = bytesOf(r.records)
}

// addGroup appends an empty group.
func (r *request) addGroup() *partitionGroup {
	r.groups = append(r.groups, partitionGroup{})
	return &r.groups[len(r.groups)-1]
}

// setDestination routes g by the requested partition, the key or the idempotency key.
func (r *request) setDestination(g *partitionGroup, key []byte) {
	switch {
	case r.in.HasPartition:
		g.w.destination = destinationIn(&r.topic, r.in.Partition)
	case key != nil && r.topic.Partitioner() == topology.PartitionerRing:
		g.token = token.Of(key) // errors name the key's token, as in PolarStreams
		g.w.destination = destinationIn(&r.topic, r.topic.PartitionOf(g.token))
		return
	case key != nil:
		g.w.destination = destinationIn(&r.topic, r.topic.PartitionOfKey(key))
	case r.in.IdempotencyKey != "":
		g.w.destination = destinationIn(&r.topic, r.topic.PartitionOf(token.OfString(r.in.IdempotencyKey)))
	default:
		g.keyless, g.w.spread = true, r.in.SpreadKeyless
	}
	g.token = g.w.start
}

// destinationIn returns the destination of a partition of t.
func destinationIn(t *topology.Topic, p topology.Partition) destination {
	return destination{log: t.Log(p), start: t.PartitionToken(p), name: t.Name, layout: t.Layout()}
}

// highestPartition returns the highest partition that the request names, if it names any.
func (r *request) highestPartition() (p topology.Partition, given bool) {
	if r.encoded != nil && len(r.encoded.BatchPartitions) > 0 {
		partitions := r.encoded.BatchPartitions
		return partitions[len(partitions)-1], true
	}
	return r.in.Partition, r.in.HasPartition
}

// checkNewTopic rejects a request that would fail on a new topic with that many partitions.
func (r *request) checkNewTopic(partitions int) error {
	if p, given := r.highestPartition(); given && (p < 0 || int(p) >= partitions) {
		return core.Invalid("partition %d: topic %s does not exist, and a new topic has %s, numbered 0 to %d",
			p, r.topic.Name, units.Count(partitions, "partition"), partitions-1)
	}
	if o := r.in.ExpectedOffset; o != nil && *o > 0 {
		return fmt.Errorf("topic %s, with expected offset %d: %w", r.topic.Name, *o, topology.ErrUnknownTopic)
	}
	return nil
}

// checkPartition rejects a partition that the topic does not have.
func (r *request) checkPartition() error {
	p, given := r.highestPartition()
	if !given || p >= 0 && int(p) < r.topic.Partitions {
		return nil
	}
	return core.Invalid("partition %d: topic %s has %s, numbered 0 to %d",
		p, r.topic.Name, units.Count(r.topic.Partitions, "partition"), r.topic.Partitions-1)
}

// routeEach groups records with different keys by partition. Keyless records join the first keyed
// record: as a separate group, they could land in another group's partition out of request order.
func (r *request) routeEach() {
	keyed := slices.IndexFunc(r.records, func(rec recordbatch.Record) bool { return rec.Key != nil })
	routingKey := func(i int) []byte {
		if r.records[i].Key == nil && r.in.IdempotencyKey == "" {
			i = keyed
		}
		return r.records[i].Key
	}
	r.slots = slices.Grow(r.slots[:0], len(r.records))[:len(r.records)]
	counts := map[int32]int{}
	for i := range r.records {
		var g partitionGroup
		r.setDestination(&g, routingKey(i))
		p := int32(g.w.log.Partition)
		r.slots[i].group = p // replaced by the group index below
		counts[p]++
	}
	places := slices.Sorted(maps.Keys(counts))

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
			r.setDestination(g, routingKey(i))
		}
		g.w.records = append(g.w.records, *rec)
		r.slots[i] = slot{group: n, index: int32(len(g.w.records) - 1)}
	}
	for i := range r.groups {
		r.groups[i].w.bytes = bytesOf(r.groups[i].w.records)
	}
}
