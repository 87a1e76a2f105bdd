package dlq

import (
	"cmp"
	"slices"

	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/deadletter"
	"github.com/skeinmq/skein/internal/core/recordbatch"
	"github.com/skeinmq/skein/internal/core/topology"
)

// Estimated memory, including the spare capacity of slices and maps.
const (
	entryBytes = 64
	classBytes = 256 // besides its strings
)

// An index holds the open letters of one queue among the offsets [from, limit) of one partition, given
// the markers below next. It is built from committed records only, so a change of leader leaves it valid.
//
// limit is noEnd until a letter does not fit. Another index then starts at that letter, while this one
// goes on applying markers. So any number of letters can be served in bounded memory.
type index struct {
	queue             string
	withClosed        bool // it also holds the closed letters, so only requests for those use it
	from, limit, next topology.Offset

	entries []entry // by offset
	removed int     // entries whose memory is not freed yet
	classes map[class]*class
	bytes   int64
	// fits reports whether the index may grow to a size.
	fits func(bytes int64) bool
}

// entry is a letter.
type entry struct {
	*class                       // nil once the entry is removed
	offset       topology.Offset // of the letter
	diedAt       int64           // Unix ms
	jobOffset    topology.Offset
	jobTimestamp int64
	jobPartition topology.Partition
	isDiscarded  bool
	marker       topology.Offset // 0 while the letter is open, since a marker follows its letter
}

func (e *entry) isClosed() bool { return e.marker > 0 }

// closedAs returns the value of core.DeadLetter.Closed.
func (e *entry) closedAs() core.LetterOutcome {
	switch {
	case e.isDiscarded:
		return core.LetterDiscarded
	case e.isClosed():
		return core.LetterRetried
	}
	return ""
}

// class is what many letters have in common.
type class struct {
	topic, topicID string // of the job
	errorGroup     string
	location       string
	genuine        bool
	hasTimestamp   bool
	hasCopy        bool
}

func (c *class) bytes() int64 {
	return int64(classBytes + len(c.topic) + len(c.topicID) + len(c.errorGroup) + len(c.location))
}

func (e *entry) job() topology.JobID {
	return topology.JobID{Topic: e.topic, Partition: e.jobPartition, Offset: e.jobOffset, Timestamp: e.jobTimestamp, HasTimestamp: e.hasTimestamp}
}

// reset empties x.
func (x *index) reset() {
	*x = index{queue: x.queue, withClosed: x.withClosed, from: x.from, limit: noEnd, next: x.from, classes: map[class]*class{}, fits: x.fits}
}

// apply takes the next record of the partition.
func (x *index) apply(r *recordbatch.Record) {
	x.next = r.Offset + 1
	if !deadletter.BelongsTo(r, x.queue) {
		return
	}
	if letter, isMarker := deadletter.ParseMarker(r); isMarker {
		x.close(letter, r)
		return
	}
	if r.Offset >= x.limit {
		return
	}
	if origin, isLetter := deadletter.Parse(r); isLetter {
		x.add(r, &origin)
	}
}

func (x *index) add(r *recordbatch.Record, o *deadletter.Origin) {
	c := class{
		topic: o.Job.Topic, topicID: deadletter.TopicID(r), errorGroup: deadletter.ErrorGroup(o.Reason), location: o.Failure.Where(),
		genuine: o.Genuine, hasTimestamp: o.Job.HasTimestamp, hasCopy: o.Omitted == 0,
	}
	shared := x.classes[c]
	size := x.bytes + entryBytes
	if shared == nil {
		size += c.bytes()
	}
	if !x.fits(size) {
		x.limit = r.Offset
		return
	}
	if shared == nil {
		shared = new(c)
		x.classes[c] = shared
	}
	x.bytes = size
	x.entries = append(x.entries, entry{
		class: shared, offset: r.Offset, diedAt: r.Timestamp,
		jobOffset: o.Job.Offset, jobTimestamp: o.Job.Timestamp, jobPartition: o.Job.Partition,
	})
}

// search returns the position of the first entry from an offset on.
func (x *index) search(offset topology.Offset) (i int, found bool) {
	return slices.BinarySearchFunc(x.entries, offset, func(e entry, at topology.Offset) int { return cmp.Compare(e.offset, at) })
}

func (x *index) close(letter topology.Offset, marker *recordbatch.Record) {
	i, found := x.search(letter)
	if !found {
		return
	}
	if !x.withClosed {
		x.remove(i)
		x.shrink()
		return
	}
	if e := &x.entries[i]; !e.isClosed() {
		e.marker = marker.Offset
		e.isDiscarded = deadletter.Discards(marker)
	}
}

// trim forgets the letters that retention has deleted.
func (x *index) trim(logStart topology.Offset) {
	x.next = max(x.next, logStart)
	deleted, _ := x.search(logStart)
	for i := range deleted {
		x.remove(i)
	}
	x.shrink()
}

func (x *index) remove(i int) {
	if e := &x.entries[i]; e.class != nil {
		e.class = nil
		x.removed++
	}
}

// shrink frees the removed entries and their classes, once they are the majority.
func (x *index) shrink() {
	if 2*x.removed <= len(x.entries) {
		return
	}
	old := x.entries
	x.entries = make([]entry, 0, len(old)-x.removed)
	x.classes = map[class]*class{}
	x.removed = 0
	x.bytes = 0
	for _, e := range old {
		if e.class == nil {
			continue
		}
		x.entries = append(x.entries, e)
		x.bytes += entryBytes
		if x.classes[*e.class] == nil {
			x.classes[*e.class] = e.class
			x.bytes += e.class.bytes()
		}
	}
}

// visit calls take for the selected letters in order, until it declines one.
func (x *index) visit(sel *selection, take func(*entry) bool) progress {
	matches := sel.matcher()
	first, _ := x.search(sel.From)
	for i := first; i < len(x.entries) && x.entries[i].offset < sel.To; i++ {
		e := &x.entries[i]
		if e.class != nil && matches(e) && !take(e) {
			return progress{Next: e.offset}
		}
	}
	if x.limit < sel.To {
		return progress{Next: max(x.limit, sel.From)}
	}
	return progress{Done: true}
}
