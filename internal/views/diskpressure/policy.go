// Package diskpressure decides which topics stop taking writes when disks run short of space (Q10).
//
//  1. Each broker judges its own disk, and tells the others if that is strained: short, or overrun by
//     expired records that jobs keep.
//  2. A strained disk is left to fill up as long as each of its ranges has a majority without it. One
//     short or full replica of three therefore stops nothing.
//  3. Otherwise it objects to the topics that take the most of it, and the leaders of all its ranges
//     reject their writes. Stopping only the ranges that lack a majority would let the others fill it.
//  4. That includes dead letters, which then wait in their group or queue. The topic that they come
//     from is judged by its own size. Otherwise any reader could stop its producers.
//
// Before that, a disk is filling. Leaders then give up the records that nobody was promised, such as
// the local copies of archived ones.
//
// The rejected alternative is a rule for each thing that keeps records. Such a rule sees that a queue
// keeps something, but not whether that is what fills the disk.
package diskpressure

import (
	"slices"

	"github.com/google/uuid"

	"github.com/skeinmq/skein/internal/core/topology"
)

// A disk is filling, short or critical below these percentages of available space.
const (
	fillingPercent  = 15
	shortPercent    = topology.ShortSpacePercent
	criticalPercent = 4
)

// disk is the space of one broker, in bytes.
type disk struct {
	total     int64 // of the file system
	available int64 // free outside the reserve
	stored    int64 // in logs
	isFull    bool
}

func (d disk) isBelow(percent int64) bool {
	return d.available < topology.SpaceThreshold(percent, d.total, d.stored)
}

func (d disk) isFilling() bool { return d.isBelow(fillingPercent) }
func (d disk) isShort() bool   { return d.isBelow(shortPercent) }

// isOverrun reports whether that many overdue bytes take over half of the space for records. It does
// not depend on what else the logs hold, so records that would give way cannot cause it.
func (d disk) isOverrun(overdue int64) bool { return overdue > (d.stored+d.available)/2 }

// negligibleBytes is the amount of records for which no topic is blamed.
func (d disk) negligibleBytes() int64 { return min(1<<20, d.total/1000) }

// footprint is the space that a topic takes on one disk.
type footprint struct {
	topic   uuid.UUID
	bytes   int64
	overdue int64 // the part that has expired, and that unfinished jobs keep
}

// isKeptByJobs reports whether finishing jobs would free a notable part of the topic.
func (f footprint) isKeptByJobs() bool { return f.overdue*10 >= f.bytes }

// A cause is why a disk objects to a topic. Brokers exchange these values.
type cause string

const (
	causeSize cause = "size"
	causeJobs cause = "jobs"
)

// objections returns the topics that must not grow on a disk. It never includes one that holds under
// a fifth of what the largest holds. Nor does a full disk object: it takes no writes anyway.
func objections(d disk, topics []footprint) map[uuid.UUID]cause {
	if d.isFull {
		return nil
	}
	var largest, largestOverdue, allOverdue int64
	for _, t := range topics {
		largest = max(largest, t.bytes)
		largestOverdue = max(largestOverdue, t.overdue)
		allOverdue += t.overdue
	}
	// Topics of middling size are stopped only if stopping the largest has not been enough.
	largeBytes := largest / 2
	if d.isBelow(criticalPercent) {
		largeBytes = 0
	}
	// A topic that is smaller than the available space is not why that is short.
	largeBytes = max(largeBytes, d.available)

	objected := map[uuid.UUID]cause{}
	for _, t := range topics {
		isSmall := t.bytes*5 < largest
		if isSmall {
			continue
		}
		isTooLarge := d.isShort() && t.bytes > largeBytes
		overruns := d.isOverrun(allOverdue) && t.overdue*5 >= largestOverdue
		switch {
		case overruns, isTooLarge && t.isKeptByJobs():
			objected[t.topic] = causeJobs
		case isTooLarge:
			objected[t.topic] = causeSize
		}
	}
	return objected
}

// isNeeded reports whether a range of the broker self would lack a majority without it. ranges has the
// replicas of each range, and healthy the other brokers that are running and not strained.
func isNeeded(self topology.Ordinal, ranges [][]topology.Ordinal, healthy []topology.Ordinal) bool {
	return slices.ContainsFunc(ranges, func(replicas []topology.Ordinal) bool {
		others := 0
		for _, replica := range replicas {
			if slices.Contains(healthy, replica) {
				others++
			}
		}
		return slices.Contains(replicas, self) && others < topology.Majority(len(replicas))
	})
}
