package consuming

import (
	"github.com/skeinmq/skein/internal/recordbatch"
	"github.com/skeinmq/skein/internal/topology"
)

// form writes records in one of the forms of an answer.
type form interface {
	// append adds the records of r, which is not empty, and returns how many of them it has dealt with: fewer than all
	// when the answer has no room for more. It may leave out records that the form cannot show; they count as dealt with.
	// It does not keep r.
	append(r *run) int
	// cost is about the bytes that a record takes, for the bound of an answer.
	cost(r *recordbatch.Record) int
	// empty tells whether there is nothing to show yet.
	empty() bool
	// mark is the present end; cut takes back what was appended after it.
	mark() mark
	cut(m mark)
	// begin charges the response to mem, until release.
	begin(mem *reservation) *scratch
	finisher
	release()
}

// finisher completes an answer. The parts are to be written one by one: a part begins where a client wants to see the
// bytes that follow together. They hold until the form is released.
type finisher interface {
	finish() (contentType string, parts [][]byte)
}

// run is a run of records of one partition and generation, with consecutive offsets.
type run struct {
	topic     *topology.Topic
	partition topology.Partition
	version   topology.Version
	records   []recordbatch.Record

	deliveries int // how often they were delivered by now, this one included, where they come again; else 0
}

// mark is a place in an answer.
type mark struct {
	bytes int
	items int
}
