package producing

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/skeinmq/skein/internal/recordbatch"
	"github.com/skeinmq/skein/internal/token"
	"github.com/skeinmq/skein/internal/topology"
)

// round is what is written at once: the chunks of all logs that have records. It fills, is cut, sealed, committed and
// done. The counters and lists change under the lock of its lane while it fills.
type round struct {
	since    time.Time // when its first request came
	logs     map[batchID]*logBatch
	order    []*logBatch // the same, in order of arrival
	requests int
	bytes    int64 // of records
	held     int64 // of the memory budget
	reserved int64 // of the workspace
	acks     []*ackList
	claimed  []*write      // writes with an idempotency claim
	sticky   []*topicState // topics whose records without a key go to this round
	inbound  []*chunk      // that other brokers forwarded, sealed

	writers sync.WaitGroup // requests that are copying their records in
	sealing sync.WaitGroup // closed chunks that are not sealed
	done    chan struct{}  // closed once the results of all chunks are set
}

// batchID names what may share a chunk: records of one log, apart from those that are pinned.
type batchID struct {
	log    topology.LogID
	pinned topology.Version
}

func newRound() *round {
	return &round{logs: make(map[batchID]*logBatch, 4), done: make(chan struct{})}
}

// begin notes the time when the first of r comes.
func (r *round) begin() {
	if r.since.IsZero() {
		r.since = time.Now()
	}
}

func (r *round) empty() bool { return len(r.order) == 0 && len(r.inbound) == 0 }

// chunks appends all chunks of r to dst: those of each log in order.
func (r *round) chunks(dst []*chunk) []*chunk {
	for _, b := range r.order {
		for ch := b.first; ch != nil; ch = ch.next {
			dst = append(dst, ch)
		}
	}
	return append(dst, r.inbound...)
}

// sealing is a round whose last chunks are being sealed by several goroutines.
type sealing struct {
	round  *round
	chunks []*chunk
	taken  atomic.Int32
}

// sealSome seals chunks until none is left to take.
func (s *sealing) sealSome() {
	for {
		i := int(s.taken.Add(1)) - 1
		if i >= len(s.chunks) {
			return
		}
		s.chunks[i].seal()
		s.round.sealing.Done()
	}
}

// worthHelp is how many bytes are worth waking another goroutine for: it costs as much as compressing these.
const worthHelp = 16 << 10

// sealRest seals the chunks that are open when the round is cut, with help where there is enough to do.
func (c *Coalescer) sealRest(r *round) {
	var few [16]*chunk
	open, size := few[:0], 0
	for _, b := range r.order {
		b.mu.Lock()
		if b.open != nil {
			size += b.open.builder.Size()
			open = append(open, b.close())
		}
		b.mu.Unlock()
	}
	if len(open) < 2 || size < worthHelp {
		for _, ch := range open {
			ch.seal()
		}
		return
	}
	s := &sealing{round: r, chunks: append([]*chunk(nil), open...)}
	r.sealing.Add(len(open))
	for range min(len(open)-1, cap(c.helps)) {
		select {
		case c.helps <- s:
		default:
		}
	}
	s.sealSome()
}

// sealUntil seals chunks as they close, until stop closes.
func (c *Coalescer) sealUntil(stop <-chan struct{}) {
	for {
		select {
		case ch := <-c.seals:
			r := ch.round
			ch.seal()
			r.sealing.Done()
		case s := <-c.helps:
			s.sealSome()
		case <-stop:
			return
		}
	}
}

// Append stores records in an internal log, in order, and returns the offset of the first once they are committed. The
// range of start must be led here: nothing is forwarded, held, or written again in another generation. Internal logs are
// exempt from the memory budget, and may use the reserve of the disk. Records with timestamp 0 get the append time.
//
// Errors: topology.ErrNotLeader (led elsewhere), topology.ErrUnavailable (between generations, or the generation was
// closed), topology.ErrDiskFull (all: not written), topology.ErrShuttingDown (not written), and topology.ErrOutcomeUnknown
// when ctx ends before the outcome is known.
func (c *Coalescer) Append(ctx context.Context, log topology.LogID, start token.Token, records []recordbatch.Record) (topology.Offset, error) {
	if len(records) == 0 {
		return 0, fmt.Errorf("%w append to internal log %s/%d: no records", topology.ErrInvalid, log.Topic, log.Partition)
	}
	if route, ok := c.cfg.Router.Route(start); ok && route.Sealed {
		return 0, errBetween(&place{start: start})
	} else if !ok || !route.Here {
		return 0, topology.ErrNotLeader
	}
	w := &write{place: place{log: log, start: start, internal: true}, records: slices.Clone(records), requests: 1, now: c.now()}
	for i := range w.records {
		r := &w.records[i]
		w.bytes += int64(encodedBound(r))
		if r.Timestamp == 0 {
			r.Timestamp = w.now
		}
	}
	if err := c.put(w); err != nil {
		return 0, err
	}
	select {
	case <-w.span.done():
	case <-ctx.Done():
		return 0, fmt.Errorf("%w: append to internal log %s/%d: %w", topology.ErrOutcomeUnknown, log.Topic, log.Partition, ctx.Err())
	}
	if err := w.span.err(); err != nil {
		return 0, err
	}
	return w.span.offset(), nil
}
