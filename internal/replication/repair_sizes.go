package replication

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/skeinmq/skein/internal/core/topology"
)

const (
	sizesTimeout = time.Second
	sizesPerCall = 200 // logs
)

// SizeQuery asks a broker how many bytes it stores in some ranges of a log.
type SizeQuery struct {
	Log    topology.LogID        `json:"log"`
	Ranges []topology.OffsetSpan `json:"ranges"`
}

// Size is the result of a SizeQuery.
type Size struct {
	Bytes    int64 `json:"bytes"`
	Complete bool  `json:"complete"` // the broker has all of the ranges
}

// LocalSizes serves Streams.Sizes.
func (r *Runner) LocalSizes(ctx context.Context, queries []SizeQuery) ([]Size, error) {
	sizes := make([]Size, len(queries))
	for i, q := range queries {
		if ctx.Err() != nil {
			return nil, ctx.Err()
		}
		sizes[i].Complete = true
		for _, part := range q.Ranges {
			bytes, err := r.cfg.Store.SizeOf(q.Log, part)
			sizes[i].Bytes += bytes
			if err != nil || !r.Complete(q.Log, part) {
				sizes[i].Complete = false
			}
		}
	}
	return sizes, nil
}

// logCopy is what repair remembers of a user log between passes.
type logCopy struct {
	offsets, bytes int64 // of its gaps when they were last measured; offsets is 0 if they never were

	extents int              // copied so far
	source  topology.Ordinal // of the latest extent, if there is one
}

// estimate returns the bytes of a number of missing offsets, or -1 if the log was never measured.
func (c logCopy) estimate(offsets int64) int64 {
	if c.offsets == 0 {
		return -1
	}
	return int64(float64(c.bytes) * float64(offsets) / float64(c.offsets))
}

// logCopies holds a logCopy for each user log with gaps. It is safe for concurrent use.
type logCopies struct {
	mu    sync.Mutex
	byLog map[topology.LogID]logCopy
}

func (s *logCopies) of(log topology.LogID) logCopy {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.byLog[log]
}

func (s *logCopies) update(log topology.LogID, change func(*logCopy)) {
	s.mu.Lock()
	defer s.mu.Unlock()
	c := s.byLog[log]
	change(&c)
	s.byLog[log] = c
}

// keepOnly forgets all other logs.
func (s *logCopies) keepOnly(logs []repairLog) {
	s.mu.Lock()
	defer s.mu.Unlock()
	kept := make(map[topology.LogID]logCopy, len(logs))
	for _, l := range logs {
		kept[l.log] = s.byLog[l.log]
	}
	s.byLog = kept
}

// measure asks the sources for the size of the gaps that are new or have changed by a tenth, because
// record sizes vary. A size stays unknown if all sources are down.
func (r *repairer) measure(ctx context.Context, logs []repairLog) {
	outdated := map[topology.GenerationID][]repairLog{}
	for _, l := range logs {
		measured := r.copies.of(l.log)
		change := l.missing - measured.offsets
		if measured.bytes == 0 || max(change, -change) > l.missing/10 {
			outdated[l.gen] = append(outdated[l.gen], l)
		}
	}
	failed := map[topology.Ordinal]bool{}
	for _, ofGeneration := range outdated {
		for some := range slices.Chunk(ofGeneration, sizesPerCall) {
			r.measureTogether(ctx, some, failed)
		}
	}
}

// measureTogether measures logs that have the same sources. It skips the sources in failed, and adds
// to them.
func (r *repairer) measureTogether(ctx context.Context, logs []repairLog, failed map[topology.Ordinal]bool) {
	queries := make([]SizeQuery, len(logs))
	for i, l := range logs {
		queries[i] = SizeQuery{Log: l.log, Ranges: r.gapsOf(&l)}
	}
	largest := make([]int64, len(logs))
	for _, source := range logs[0].sources {
		if failed[source] {
			continue
		}
		callCtx, cancel := context.WithTimeout(ctx, sizesTimeout)
		sizes, err := r.cfg.Streams.Sizes(callCtx, source, queries)
		cancel()
		if err != nil || len(sizes) != len(logs) {
			failed[source] = true
			continue
		}
		complete := true
		for i, size := range sizes {
			largest[i] = max(largest[i], size.Bytes)
			complete = complete && size.Complete
		}
		if complete {
			break
		}
	}
	for i, l := range logs {
		if largest[i] > 0 || len(failed) == 0 {
			r.copies.update(l.log, func(c *logCopy) { c.offsets, c.bytes = l.missing, largest[i] })
		}
	}
}
