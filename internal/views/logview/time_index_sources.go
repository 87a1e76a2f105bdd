package logview

import (
	"context"
	"math"
	"time"

	"github.com/skeinmq/skein/internal/core/recordbatch"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/data"
	"github.com/skeinmq/skein/internal/data/anycopy"
	"github.com/skeinmq/skein/internal/data/timeindex"
	"github.com/skeinmq/skein/internal/interbroker/call"
)

const (
	// fetchTimeout is short, because a lookup can do without a peer's entries.
	fetchTimeout = time.Second
	fetchEntries = 4096            // per response
	fetchBackoff = 5 * time.Second // after no peer had any entry to add

	scanBytes = 256 << 10 // per read
)

// entriesRequest asks a broker for its time index from an offset on.
type entriesRequest struct {
	Log  topology.LogID  `json:"log"`
	From topology.Offset `json:"from"`
}

func (x *TimeIndexes) serveEntries(_ context.Context, req entriesRequest) (call.Raw, error) {
	return timeindex.Encode(x.of(req.Log).list(req.From, fetchEntries)), nil
}

// fetchInherited asks peers for the entries of the previous leaders' writes, unless the log is cheaper
// to read. It does nothing on a follower.
func (x *TimeIndexes) fetchInherited(ctx context.Context, l *indexedLog) {
	begin, _ := x.src.Led().Begin(l.id)
	info := x.src.Store.Info(l.id)
	small := info.Bytes < timeindex.EntryBytes && info.Segments < fewSegments
	if small && len(x.src.Store.Gaps(l.id, begin)) == 0 {
		return
	}
	x.fetch(ctx, l, begin)
}

// fetch extends an index up to an offset, as far as peers have the entries.
func (x *TimeIndexes) fetch(ctx context.Context, l *indexedLog, to topology.Offset) {
	select {
	case l.fetching <- struct{}{}:
		defer func() { <-l.fetching }()
	case <-ctx.Done():
		return
	}
	from := l.end()
	layout := x.src.Topics.Layout(l.id.Topic)
	if from >= to || layout == 0 || time.Now().Before(l.fetchAfter) {
		return
	}
	end := from
	for _, peer := range x.src.Remote().liveHolders(layout.Token(l.id.Partition)) {
		for end < to {
			encoded, err := x.entries.At(ctx, peer, entriesRequest{Log: l.id, From: end})
			if err != nil {
				break
			}
			before := end
			end = l.add(timeindex.Decode(encoded))
			if end <= before {
				break
			}
		}
	}
	if end == from && ctx.Err() == nil {
		l.fetchAfter = time.Now().Add(fetchBackoff)
	}
}

// backfill indexes about budget bytes of the log below to, and returns how many it has read. It stops
// at a gap, because reading that in the background would copy it twice, and faster than repair may.
func (x *TimeIndexes) backfill(ctx context.Context, l *indexedLog, to topology.Offset, budget int64) (read int64) {
	end := l.end()
	for _, gap := range x.src.Store.Gaps(l.id, to) {
		lostTo, _ := x.src.Replication.Lost(l.id, gap.From)
		if gap.To > max(end, lostTo) {
			to = min(to, gap.From)
		}
	}
	for read < budget {
		n, err := x.scan(ctx, l, to)
		if err != nil || n == 0 {
			break // the next pass continues, and a lookup reports the error
		}
		read += n
	}
	return read
}

// scan extends an index by one read of the log below to, and returns the size of that read.
func (x *TimeIndexes) scan(ctx context.Context, l *indexedLog, to topology.Offset) (read int64, _ error) {
	select {
	case x.scans <- struct{}{}:
		defer func() { <-x.scans }()
	case <-ctx.Done():
		return 0, ctx.Err()
	}
	r := l.unreported(to)
	if r.From >= r.To {
		return 0, nil
	}
	res, _, err := anycopy.Read(ctx, x.src.Led(), l.id, r.From, r.To, scanBytes, nil)
	if err != nil {
		return 0, err
	}
	var entries []timeindex.Entry
	if res.Lost() {
		entries = append(entries, unknownEntry(r.From, res.Next, x.src.Store.Spans(l.id)))
	}
	var decoder recordbatch.Decoder
	for _, b := range res.Batches {
		entries = timeindex.Append(entries, timeindex.EntryOf(b.Header, maxTimestamp(b, &decoder)))
		read += int64(b.Header.Size())
	}
	l.add(entries)
	return read, nil
}

// unknownTime is the bound of records that could not be read.
const unknownTime = math.MaxInt64

// unknownEntry matches every search, because damaged records may become readable again. It takes
// the log's latest generation: a higher one would hide reassigned offsets in every summary of it.
func unknownEntry(from, to topology.Offset, spans []data.Span) timeindex.Entry {
	e := timeindex.Entry{From: from, To: to, MaxAppendTime: unknownTime, MaxTimestamp: unknownTime, Keyed: true}
	for _, s := range spans {
		e.Version = max(e.Version, s.Version)
	}
	return e
}

// maxTimestamp returns an upper bound of the timestamps of a batch's records.
func maxTimestamp(b data.Batch, decoder *recordbatch.Decoder) int64 {
	if b.Header.BoundsTimestamps() {
		return b.Header.MaxTimestamp
	}
	records, err := decoder.Decode(b.Bytes)
	if err != nil {
		return unknownTime
	}
	highest := int64(timeindex.NoTime)
	for i := range records {
		highest = max(highest, records[i].Timestamp)
	}
	return highest
}
