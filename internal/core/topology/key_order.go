package topology

import (
	"fmt"
	"slices"
	"time"

	"github.com/skeinmq/skein/internal/core/token"
)

// KeepKeyOrderConfig is the Kafka topic config for TopicConfig.KeepKeyOrder.
const KeepKeyOrderConfig = "skein.keep.key.order"

// BoundariesConfig is the topic config in which a link reads Topic.Boundaries, as JSON.
const BoundariesConfig = "skein.key.boundaries"

// Limits on the boundaries of one topic, which are part of its record in the topic log.
const (
	MaxBoundaries   = 64
	MaxBoundaryEnds = 32768 // the sum of Boundary.From
)

// GrowthTimeout is how long a growth may pause the writes of a topic before any broker abandons it.
const GrowthTimeout = 4 * time.Second

// KeyOrder is the state with which a topic keeps the order of each key across growths (T7).
// A value is immutable once a Topic refers to it.
type KeyOrder struct {
	// Boundaries lists the growths whose earlier records may still exist, oldest first.
	Boundaries []Boundary `json:"boundaries,omitempty"`
	// GrowingTo is the partition count of the growth in progress, or 0. New writes wait meanwhile.
	GrowingTo int `json:"growingTo,omitempty"`
	// Attempt counts the growths that began, so that a state that recurs differs from its earlier self.
	Attempt int `json:"attempt,omitempty"`
	// Unannounced means that a broker may still have a view in which the setting is off.
	Unannounced bool `json:"unannounced,omitempty"`
}

// Boundary separates the records that were placed with From partitions, or fewer, from those that
// were placed with To partitions, or more.
type Boundary struct {
	From int `json:"from"`
	To   int `json:"to"`
	// Ends has the end offset of each of the From partitions at the moment of the growth.
	Ends []Offset  `json:"ends"`
	Time time.Time `json:"time"`
}

// Start returns the first offset of partition p after the growth.
func (b Boundary) Start(p Partition) Offset {
	if int(p) < len(b.Ends) {
		return b.Ends[p]
	}
	return 0
}

// KeepsKeyOrder reports whether the setting is on, so that writers and readers must observe boundaries.
func (c TopicConfig) KeepsKeyOrder() bool { return c.KeepKeyOrder != nil && *c.KeepKeyOrder }

// AllowsReordering reports whether the setting is false. A growth keeps key order in any other topic.
func (c TopicConfig) AllowsReordering() bool { return c.KeepKeyOrder != nil && !*c.KeepKeyOrder }

// KeyOrderState returns the value of t.KeyOrder, or the zero value.
func (t *Topic) KeyOrderState() KeyOrder {
	if t.KeyOrder == nil {
		return KeyOrder{}
	}
	return *t.KeyOrder
}

// Boundaries returns the topic's boundaries, oldest first. The slice is immutable. It is empty if
// the topic does not keep key order, never grew, or no longer has records from before a growth.
func (t *Topic) Boundaries() []Boundary { return t.KeyOrderState().Boundaries }

// IsGrowing reports whether a growth is collecting the ends of the partitions.
func (t *Topic) IsGrowing() bool { return t.KeyOrder != nil && t.KeyOrder.GrowingTo > 0 }

// IsOutdated reports whether t rejects records that were placed with that many partitions (T8). A
// count below 1 stands for the one that the topic had before its first recorded growth.
func (t *Topic) IsOutdated(placedWith int) bool {
	return t.Config.KeepsKeyOrder() && t.Growths != nil && placedWith < t.Partitions
}

// BoundariesUpTo returns the topic's boundaries for a copy whose partitions have the given ends,
// and whether they differ. A reader would wait forever for an offset that the copy never got.
func (t *Topic) BoundariesUpTo(ends []Offset) (list []Boundary, lowered bool) {
	for _, b := range t.Boundaries() {
		b.Ends = slices.Clone(b.Ends)
		for p := range min(len(b.Ends), len(ends)) {
			if b.Ends[p] > ends[p] {
				b.Ends[p] = ends[p]
				lowered = true
			}
		}
		list = append(list, b)
	}
	return list, lowered
}

// CheckBoundaries rejects a list that no topic with that many partitions can have.
func CheckBoundaries(list []Boundary, partitions int) error {
	previous := 1
	for _, b := range list {
		ascending := previous <= b.From && b.From < b.To && b.To <= partitions
		if !ascending || len(b.Ends) != b.From || slices.Min(b.Ends) < 0 {
			return fmt.Errorf("%w boundary from %d to %d partitions, with %d ends, in a topic with %d partitions",
				ErrInvalid, b.From, b.To, len(b.Ends), partitions)
		}
		previous = b.To
	}
	return nil
}

// PartitionEnd names the records of a partition below an offset.
type PartitionEnd struct {
	Partition Partition `json:"partition"`
	End       Offset    `json:"end"`
}

// KeyWait says that a partition's records from offset From on may have keys whose earlier records
// are in other partitions. A reader that keeps key order must finish those first.
type KeyWait struct {
	From Offset
	For  []PartitionEnd // sorted by partition; not empty; every End > 0
}

// KeyWaits returns the waits of partition p, in ascending order of From. The record at an offset
// is subject to every wait whose From is not above that offset.
//
// A wait names the partitions that p's keys had under every earlier count, not only under the
// previous one. A reader thus needs no transitive step, which would fail at a partition that got no
// records between two growths. Waits form no cycle, because they lead only to older records.
//
// The result depends only on t.KeyOrder and p. Callers on a hot path cache it by that pointer.
func (t *Topic) KeyWaits(p Partition) []KeyWait {
	var waits []KeyWait
	boundaries := t.Boundaries()
	for i, growth := range boundaries {
		if int(p) >= growth.To {
			continue
		}
		ends := make([]Offset, growth.From)
		for _, earlier := range boundaries[:i+1] {
			for _, source := range t.keySources(earlier.From, growth.To, p) {
				ends[source] = max(ends[source], earlier.Ends[source])
			}
		}
		wait := KeyWait{From: growth.Start(p)}
		for source, end := range ends {
			if Partition(source) != p && end > 0 {
				wait.For = append(wait.For, PartitionEnd{Partition: Partition(source), End: end})
			}
		}
		if len(wait.For) > 0 {
			waits = append(waits, wait)
		}
	}
	return waits
}

// keySources returns the partitions, out of from, that can have a key of partition p, out of to.
func (t *Topic) keySources(from, to int, p Partition) []Partition {
	var sources []Partition
	if t.Partitioner() != PartitionerRing {
		// The remainders of one hash agree modulo the common divisor of the two counts.
		step := Partition(gcd(from, to))
		for source := p % step; int(source) < from; source += step {
			sources = append(sources, source)
		}
		return sources
	}
	before := Topic{Partitions: from}
	first := before.PartitionOf(firstToken(to, p))
	last := before.PartitionOf(firstToken(to, p+1) - 1)
	for source := first; source <= last; source++ {
		sources = append(sources, source)
	}
	return sources
}

// firstToken returns the lowest token of partition p of n under PartitionerRing. The ring wraps, so
// for p == n the result is token.Min. It searches, so that it agrees with PartitionOf's rounding.
func firstToken(n int, p Partition) token.Token {
	if p == 0 || int(p) == n {
		return token.Min
	}
	ring := Topic{Partitions: n}
	var below uint64 // the greatest distance from token.Min that is known to be in an earlier partition
	for bit := uint64(1) << 63; bit > 0; bit >>= 1 {
		if ring.PartitionOf(token.Min+token.Token(below|bit)) < p {
			below |= bit
		}
	}
	return token.Min + token.Token(below+1)
}

func gcd(a, b int) int {
	for b != 0 {
		a, b = b, a%b
	}
	return a
}
