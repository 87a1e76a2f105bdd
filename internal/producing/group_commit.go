package producing

import (
	"sync"
	"time"

	"github.com/skeinmq/skein/internal/core/topology"
)

// groupCommit holds the batches that a pipeline writes together. It fills, closes, is sealed and is
// delivered. While it fills, the pipeline's lock guards its counters and lists.
type groupCommit struct {
	since    time.Time // arrival of the first request
	began    time.Time // of sealing
	logs     map[batchKey]*logBatches
	order    []*logBatches // values of logs, in arrival order
	requests int
	bytes    int64 // of records
	held     int64 // of the memory budget
	reserved int64 // of the workspace
	acks     []*ackList
	claimed  []*write           // writes with an idempotency claim
	sticky   []*stickyPartition // topics whose keyless records go to this commit
	inbound  []*batch           // sealed batches from brokers and clients
	few      [8]*batch          // initial storage of inbound

	backgroundBytes int64 // the part of bytes that came from a BackgroundAppender
	forwardedBytes  int64 // that other brokers have added; it never falls (see pipeline.openFor)

	writers sync.WaitGroup // requests that are copying their records in
	sealing sync.WaitGroup // closed batches that are not sealed
	done    chan struct{}  // closed once the results of all batches are set
}

// batchKey identifies records that may share a batch.
type batchKey struct {
	log       topology.LogID
	pinned    topology.Version
	expected  *topology.Offset
	finishing bool
	isLetter  bool
}

func newGroupCommit() *groupCommit {
	gc := &groupCommit{done: make(chan struct{})}
	gc.inbound = gc.few[:0]
	return gc
}

// begin records the arrival of the first request.
func (gc *groupCommit) begin() {
	if gc.since.IsZero() {
		gc.since = time.Now()
	}
}

func (gc *groupCommit) empty() bool { return len(gc.order) == 0 && len(gc.inbound) == 0 }

// isBackground reports whether all writes of gc came from a BackgroundAppender.
func (gc *groupCommit) isBackground() bool {
	return gc.backgroundBytes > 0 && gc.backgroundBytes == gc.bytes
}

// batches appends all batches of gc to dst, keeping each log's order.
func (gc *groupCommit) batches(dst []*batch) []*batch {
	for _, b := range gc.order {
		for rb := b.first; rb != nil; rb = rb.next {
			dst = append(dst, rb)
		}
	}
	return append(dst, gc.inbound...)
}
