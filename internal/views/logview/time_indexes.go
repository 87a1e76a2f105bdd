package logview

import (
	"context"
	"maps"
	"sync"
	"time"

	"github.com/google/uuid"

	"github.com/skeinmq/skein/internal/base/wait"
	"github.com/skeinmq/skein/internal/core/recordbatch"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/data"
	"github.com/skeinmq/skein/internal/data/timeindex"
	"github.com/skeinmq/skein/internal/interbroker/call"
)

const (
	// indexInterval is how often the indexes of growing logs are extended, and backfillBytes how much
	// log is read for that each time.
	indexInterval = time.Second
	backfillBytes = 32 << 20

	// fewSegments is the number of segments from which even a small log is worth an index.
	fewSegments = 16
)

// TimeIndexes keeps a time index of each partition (P20). An index grows from the log's start, and
// takes each entry from the cheapest source:
//
//  1. The leader reports the batches that it commits. It sees their highest timestamps before the
//     append time overwrites them, so this costs no reads.
//  2. Followers and new leaders fetch entries from other brokers.
//  3. The leader reads the batches that no index covers, as after an upgrade or a crash.
//
// Indexing segments as they are written would need no peers, but every replica would have to decompress
// every batch, and a new leader would know nothing about its gaps.
type TimeIndexes struct {
	src     *Sources
	entries call.Call[entriesRequest, call.Raw]
	toSave  chan *indexedLog // logs for which the leader has reported a complete entry
	scans   chan struct{}    // semaphore that bounds the memory for decoding

	mu   sync.RWMutex
	logs map[topology.LogID]*indexedLog // under mu
}

// NewTimeIndexes returns the value for src.Times, and adds its call to calls.
func NewTimeIndexes(src *Sources, calls *call.Set) *TimeIndexes {
	x := &TimeIndexes{
		src:    src,
		toSave: make(chan *indexedLog, 256),
		scans:  make(chan struct{}, 2),
		logs:   map[topology.LogID]*indexedLog{},
	}
	x.entries = call.New(calls, "logs/time-index", x.serveEntries).WithTimeout(fetchTimeout)
	return x
}

// of returns the index of a log. Only those of existing partitions are kept.
func (x *TimeIndexes) of(log topology.LogID) *indexedLog {
	x.mu.RLock()
	l := x.logs[log]
	x.mu.RUnlock()
	if l != nil {
		return l
	}
	l = &indexedLog{src: x.src, id: log, fetching: make(chan struct{}, 1)}
	if _, exists := x.src.Topics.ByID(log.Topic); !exists {
		return l
	}
	x.mu.Lock()
	defer x.mu.Unlock()
	if x.logs[log] == nil {
		x.logs[log] = l
	}
	return x.logs[log]
}

// ForgetTopic drops the indexes of a deleted topic from memory.
func (x *TimeIndexes) ForgetTopic(topic uuid.UUID) {
	x.mu.Lock()
	defer x.mu.Unlock()
	maps.DeleteFunc(x.logs, func(log topology.LogID, _ *indexedLog) bool { return log.Topic == topic })
}

// Committed reports a batch that this broker has committed as the leader. It does not block.
func (x *TimeIndexes) Committed(log topology.LogID, h recordbatch.Header, maxTimestamp int64) {
	l := x.of(log)
	completed := l.report(timeindex.EntryOf(h, maxTimestamp))
	if !completed {
		return
	}
	select {
	case x.toSave <- l:
	default: // the next pass saves it
	}
}

// Run keeps the indexes current until ctx ends.
func (x *TimeIndexes) Run(ctx context.Context) error {
	var passes sync.WaitGroup
	defer passes.Wait()
	passes.Go(func() {
		for wait.Sleep(ctx, indexInterval) {
			x.extendAll(ctx)
		}
	})
	for ctx.Err() == nil || len(x.toSave) > 0 {
		select {
		case l := <-x.toSave:
			l.add(nil)
		case <-ctx.Done():
		}
	}
	return nil
}

// extendAll makes one pass over the logs that are too large to search without an index.
func (x *TimeIndexes) extendAll(ctx context.Context) {
	budget := int64(backfillBytes)
	for _, log := range x.src.Store.LargeLogs(timeindex.EntryBytes, fewSegments) {
		if ctx.Err() != nil {
			return
		}
		if _, isPartition := x.src.Topics.ByID(log.Topic); !isPartition {
			continue
		}
		l := x.of(log)
		info := x.src.Consumed().Info(log)
		if !hasChanged(l.indexedAt, info) {
			continue
		}
		if _, leads := x.src.Led().Begin(log); leads {
			x.fetchInherited(ctx, l)
			budget -= x.backfill(ctx, l, info.HighWatermark, budget)
		} else {
			x.fetch(ctx, l, info.HighWatermark)
		}
		if l.end() >= info.HighWatermark {
			l.indexedAt = &info
		}
	}
}

// hasChanged reports whether a log may have grown by an entry since it was fully indexed.
func hasChanged(indexedAt *data.LogInfo, now data.LogInfo) bool {
	if indexedAt == nil || now.Version != indexedAt.Version {
		return true
	}
	grown := now.Bytes - indexedAt.Bytes
	hadUncommitted := indexedAt.HighWatermark < indexedAt.End
	return hadUncommitted || grown < 0 || grown >= timeindex.EntryBytes || now.Segments-indexedAt.Segments >= fewSegments
}

// seek returns the first part of a range that may hold a match. That is either one entry, or offsets
// that are not indexed. The result is empty, and at the end of the range, if nothing can match.
func (x *TimeIndexes) seek(ctx context.Context, log topology.LogID, within data.OffsetRange, match func(timeindex.Entry) bool) (_ data.OffsetRange, indexed bool) {
	l := x.of(log)
	candidates, indexed := l.seek(within, match)
	if indexed {
		return candidates, true
	}
	x.fetchInherited(ctx, l)
	return l.seek(candidates, match)
}

// SeekTimestamp implements fetch.TimeIndex. It indexes the log as far as it needs to, so a lookup that
// times out leaves its progress to the next.
func (x *TimeIndexes) SeekTimestamp(ctx context.Context, log topology.LogID, within data.OffsetRange, timestamp int64) (topology.Offset, error) {
	l := x.of(log)
	for {
		candidates, indexed := x.seek(ctx, log, within, func(e timeindex.Entry) bool { return e.MaxTimestamp >= timestamp })
		if indexed {
			return candidates.From, nil
		}
		end := l.end()
		if candidates.From < end { // for example, evicted meanwhile
			return candidates.From, nil
		}
		_, err := x.scan(ctx, l, within.To)
		if err != nil || l.end() <= end {
			return candidates.From, err
		}
		within = candidates
	}
}

// MaxTimestamp implements fetch.TimeIndex.
func (x *TimeIndexes) MaxTimestamp(ctx context.Context, log topology.LogID, within data.OffsetRange) int64 {
	l := x.of(log)
	x.fetchInherited(ctx, l)
	return l.sum(within).MaxTimestamp
}
