package console

import (
	"math"
	"slices"
	"time"

	"github.com/skeinmq/skein/internal/core/search"
	"github.com/skeinmq/skein/internal/core/topology"
)

// A search is a series of requests. Each stops after about this much, and returns a cursor.
const (
	stepBytes = 32 << 20
	stepTime  = 500 * time.Millisecond
)

// readAheadBytes is about how much a scan reads ahead in all partitions together.
const readAheadBytes = 16 << 20

// maxExpansion ends a window whose records decode to this many times the size of a fetch.
const maxExpansion = 4

// span is the unread offsets [from, to) of a partition.
type span struct {
	partition topology.Partition
	from, to  topology.Offset
}

func (s span) unread() bool { return s.from < s.to }

func (s span) offsets() topology.Offset { return s.to - s.from }

// A scan merges partitions by timestamp and collects the matching records.
//
//  1. Each partition reads ahead by one window, and keeps an entry for each record.
//  2. The scan consumes the oldest, or newest, of the partitions' next entries, and shrinks that span.
//  3. It stops when the page or the step is full. The spans are then the cursor of the next step.
//
// Merging all records rather than only the matches keeps the partitions level in time. A match can
// therefore be shown at once, without waiting for the next match of every other partition. A
// search by key gets only the first record of each window and the likely matches, which suffices for that.
type scan struct {
	*reader
	decoder     decoder
	filter      *search.Typed // nil matches all
	newestFirst bool
	maxRows     int
	maxRecords  int64

	rows     []record
	scanned  int64 // records consumed or omitted
	withheld int64 // offsets that the spans lack because of open transactions

	// failed holds the partitions that an outage keeps from being read. The scan leaves their spans
	// as they are, so that a later step tries them again.
	failed map[topology.Partition]error
}

// confirmOutage repeats a read that fails quickly. Leaving a partition out puts its records out of
// order, which a single lost request must not do.
func confirmOutage(read func() error) error {
	const attempts = 3
	began := time.Now()
	for attempt := 1; ; attempt++ {
		err := read()
		if !isOutage(err) || attempt == attempts || time.Since(began) > stepTime {
			return err
		}
	}
}

// skip leaves a partition out of this step if err is an outage. It returns any other error.
func (s *scan) skip(p topology.Partition, err error) error {
	if !isOutage(err) || s.r.ctx.Err() != nil {
		return err
	}
	if s.failed == nil {
		s.failed = map[topology.Partition]error{}
	}
	s.failed[p] = err
	return nil
}

func newScan(r *request, topic string) (*scan, error) {
	rd, err := newReader(r, topic)
	return &scan{reader: rd, decoder: decoder{Decoder: r.Decoder, deadline: time.Now().Add(schemaWait)}}, err
}

// source is a partition in a scan.
type source struct {
	*span
	entries []entry         // in the order of the scan
	rest    span            // what remains after them
	window  topology.Offset // records going forwards, offsets going backwards
	shrunk  bool            // a window was too large for one fetch
	density float64         // omitted records per offset between the entries
}

type entry struct {
	offset    topology.Offset
	timestamp int64
	cost      int
	row       *record // nil if the record does not match
}

// run consumes records from spans. After an error, the rows and the spans are still consistent.
func (s *scan) run(spans []span) error {
	if s.filter == nil {
		return s.merge(spans)
	}
	return s.r.Searches.run(s.r.ctx, s.r.Caller.Principal, func() error { return s.merge(spans) })
}

func (s *scan) merge(spans []span) error {
	window := 1 + s.maxRows/max(len(spans), 1)
	if s.filter != nil {
		window = 256
	}
	maxBytes := min(fetchBytes, readAheadBytes/max(len(spans), 1))
	var sources []*source
	for i := range spans {
		sources = append(sources, &source{span: &spans[i], window: topology.Offset(window)})
	}
	var deadline time.Time // set once every partition has been read, so that a step always advances
	for bytes := 0; len(s.rows) < s.maxRows && s.scanned < s.maxRecords && bytes < stepBytes; {
		var next *source
		for _, src := range sources {
			for len(src.entries) == 0 && src.unread() && s.failed[src.partition] == nil {
				if s.filter != nil && !deadline.IsZero() && time.Now().After(deadline) {
					return nil
				}
				err := confirmOutage(func() error { return s.readAhead(src, maxBytes) })
				if err = s.skip(src.partition, err); err != nil {
					return err
				}
			}
			if len(src.entries) > 0 && (next == nil || s.precedes(src, next)) {
				next = src
			}
		}
		if next == nil {
			break
		}
		if deadline.IsZero() {
			deadline = time.Now().Add(stepTime)
		}
		bytes += s.consume(next)
	}
	return nil
}

// precedes breaks ties by partition, given that a follows b in the list of sources.
func (s *scan) precedes(a, b *source) bool {
	if s.newestFirst {
		return a.entries[0].timestamp >= b.entries[0].timestamp
	}
	return a.entries[0].timestamp < b.entries[0].timestamp
}

func (s *scan) consume(src *source) (cost int) {
	e, before := src.entries[0], src.offsets()
	if src.entries = src.entries[1:]; len(src.entries) == 0 {
		*src.span = src.rest
	} else {
		*src.span = s.after(*src.span, e.offset)
	}
	between := before - src.offsets() - 1
	s.scanned += 1 + int64(math.Round(src.density*float64(between)))
	if e.row != nil {
		s.rows = append(s.rows, *e.row)
	}
	return e.cost
}

// after returns what remains of sp once the scan has consumed offset.
func (s *scan) after(sp span, offset topology.Offset) span {
	if s.newestFirst {
		sp.to = offset
	} else {
		sp.from = offset + 1
	}
	return sp
}

// readAhead fetches the next window of src, and adapts the window to the size of the records. Logs are
// read forwards, so going backwards it must discard a window that one fetch does not complete.
func (s *scan) readAhead(src *source, maxBytes int) error {
	window := *src.span
	if s.newestFirst {
		window.from = src.to - min(src.window, src.to-src.from)
	}
	var keys []string
	if s.filter != nil {
		keys = s.filter.Keys()
	}
	res, err := s.read(window, keys, src.window, maxBytes)
	switch {
	case err != nil:
		return err
	case !s.newestFirst:
		src.rest = s.after(*src.span, res.next-1)
	case res.next < window.to:
		src.window, src.shrunk = min(res.next-window.from, max(1, (window.to-window.from)/2)), true
		return nil
	default:
		src.rest = s.after(*src.span, window.from)
		slices.Reverse(res.records)
	}
	between := int64(res.next-window.from) - int64(len(res.records))
	src.density = float64(res.omitted) / float64(max(1, between))
	bytes, wanted := 0, s.maxRows-len(s.rows)
	src.entries = make([]entry, 0, len(res.records))
	s.decoder.decodeAll(s.r.ctx, s.topic.Name, res.records, func(rec *decodedRecord) bool {
		e := entry{offset: rec.Offset, timestamp: rec.Timestamp, cost: costOf(&rec.Record)}
		if s.filter == nil || s.filter.Match(&rec.Record) {
			e.row, wanted = new(newRecord(s.topic.Name, src.partition, rec)), wanted-1
		}
		src.entries, bytes = append(src.entries, e), bytes+e.cost
		if wanted == 0 || bytes > maxExpansion*maxBytes {
			src.rest = s.after(*src.span, e.offset)
			return false
		}
		return true
	})
	growth := topology.Offset(1)
	if len(src.entries) == 0 { // a gap, as from compaction
		*src.span, growth = src.rest, 16
	} else if res.omitted > 16*int64(len(res.records)) && !src.shrunk {
		growth = 16
	} else if 2*bytes <= maxBytes && !src.shrunk || 16*bytes <= maxBytes {
		growth = 2
	}
	src.window = min(src.window, math.MaxInt64/growth) * growth
	return nil
}
