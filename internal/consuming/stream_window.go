package consuming

import (
	"context"
	"crypto/rand"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"sync"

	"github.com/skeinmq/skein/internal/base/wait"
	"github.com/skeinmq/skein/internal/consuming/leader"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
)

// Limits on the unacknowledged events of a group stream, per source broker.
const (
	defaultMaxUnacked = 1000
	highestMaxUnacked = 10_000
)

// ackWindow numbers the events of a group stream from 1 and remembers the records behind
// those that are not committed yet. It is the read.Tracker of such a stream.
type ackWindow struct {
	prefix string // of event ids: "<broker>.s<random>-"
	limit  int    // on pending events per source

	writing    wait.Mutex    // held from add until the batch is written, so numbers follow write order
	committing chan struct{} // held while acknowledged events are committed

	// rejected <= acked <= sent <= added
	mu       sync.Mutex
	added    int64
	sent     int64
	acked    int64
	rejected int64                           // newest event whose commit was rejected
	pending  map[topology.Ordinal][]eventRun // by source broker, oldest first
	freed    chan struct{}                   // closed and replaced when pending shrinks
}

// eventRun maps the events first to last to consecutive records of one poll response.
type eventRun struct {
	first, last int64
	pollID      string
	offset      topology.Offset // of first
	partition   topology.Partition
	retry       bool // a single record, redelivered after a nack
	endsPoll    bool // last is the final event of the response
}

func (r *eventRun) offsetOf(event int64) topology.Offset {
	return r.offset + topology.Offset(event-r.first)
}

func newAckWindow(self topology.Ordinal, limit int) *ackWindow {
	return &ackWindow{
		prefix: fmt.Sprintf("%d%s%.12s-", self, leader.EventIDMarker, rand.Text()), limit: limit,
		committing: make(chan struct{}, 1), pending: map[topology.Ordinal][]eventRun{}, freed: make(chan struct{}),
	}
}

// awaitCapacity waits until source may deliver events and returns how many, or 0 if ctx ends first.
func (w *ackWindow) awaitCapacity(ctx context.Context, source topology.Ordinal) int {
	for {
		w.mu.Lock()
		free, freed := w.limit, w.freed
		for _, r := range w.pending[source] {
			free -= int(r.last - r.first + 1)
		}
		w.mu.Unlock()
		if free > 0 {
			return free
		}
		select {
		case <-freed:
		case <-ctx.Done():
			return 0
		}
	}
}

// add numbers the records among the items of a poll response. The caller holds writing.
func (w *ackWindow) add(source topology.Ordinal, pollID string, items []byte) {
	w.mu.Lock()
	defer w.mu.Unlock()
	var runs []eventRun
	var last *eventRun
	for it, rest, err := core.NextEvent(items); err == nil; it, rest, err = core.NextEvent(rest) {
		retry := it.Kind == core.EventRetry
		if !retry && it.Kind != core.EventRecord {
			continue
		}
		w.added++
		if last == nil || retry || last.retry || last.partition != it.Partition || last.offsetOf(w.added) != it.Offset {
			runs = append(runs, eventRun{first: w.added, pollID: pollID, partition: it.Partition, offset: it.Offset, retry: retry})
			last = &runs[len(runs)-1]
		}
		last.last = w.added
	}
	if last != nil {
		last.endsPoll = true
	}
	w.pending[source] = append(w.pending[source], runs...)
}

// event returns the number in an event id, if this stream has sent that id.
func (w *ackWindow) event(id string) (int64, bool) {
	text, ok := strings.CutPrefix(id, w.prefix)
	n, err := strconv.ParseUint(text, 10, 63)
	w.mu.Lock()
	defer w.mu.Unlock()
	return int64(n), ok && err == nil && int64(n) <= w.sent
}

// unacked finds an unacknowledged event. oldest reports that all earlier events are acknowledged.
func (w *ackWindow) unacked(event int64) (source topology.Ordinal, run eventRun, oldest, ok bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for source, runs := range w.pending {
		for _, r := range runs {
			if r.first <= event && event <= r.last {
				return source, r, event == w.acked+1, event > w.acked
			}
		}
	}
	return 0, eventRun{}, false, false
}

// ack marks all events up to event as acknowledged and returns the first one that this ack covers.
func (w *ackWindow) ack(event int64) (first int64) {
	w.mu.Lock()
	defer w.mu.Unlock()
	first = max(1, min(event, w.acked+1))
	w.acked = max(w.acked, event)
	return first
}

// committable returns the pending events that are acknowledged, by source.
func (w *ackWindow) committable() map[topology.Ordinal][]eventRun {
	w.mu.Lock()
	defer w.mu.Unlock()
	found := map[topology.Ordinal][]eventRun{}
	for source, runs := range w.pending {
		for _, r := range runs {
			if r.first > w.acked {
				break
			}
			if r.last > w.acked {
				r.last, r.endsPoll = w.acked, false
			}
			found[source] = append(found[source], r)
		}
	}
	return found
}

// remove forgets the events of source up to last, whose commit succeeded or was rejected for good.
func (w *ackWindow) remove(source topology.Ordinal, last int64, rejected bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	runs := slices.DeleteFunc(w.pending[source], func(r eventRun) bool { return r.last <= last })
	if len(runs) > 0 && runs[0].first <= last {
		runs[0].offset = runs[0].offsetOf(last + 1)
		runs[0].first = last + 1
	}
	w.pending[source] = runs
	if rejected {
		w.rejected = max(w.rejected, last)
	}
	close(w.freed)
	w.freed = make(chan struct{})
}

// rejectedSince reports whether the commit of event, or of a later one, was rejected.
func (w *ackWindow) rejectedSince(event int64) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.rejected >= event
}

// Take implements read.Tracker.
func (w *ackWindow) Take(core.Event) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.sent++
	return true
}

// Moved implements read.Tracker.
func (w *ackWindow) Moved(core.Event) {}

// AppendID implements read.Tracker.
func (w *ackWindow) AppendID(b []byte) []byte {
	w.mu.Lock()
	defer w.mu.Unlock()
	return strconv.AppendInt(append(b, w.prefix...), w.sent, 10)
}
