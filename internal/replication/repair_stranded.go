package replication

import (
	"context"
	"slices"

	"github.com/skeinmq/skein/internal/base/wait"
	"github.com/skeinmq/skein/internal/core/token"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/data"
)

// NeededBrokers returns the removed brokers that may hold stranded records: those that this broker
// lacks and no running broker has, as after a drain that was cut off (P6). The most recent replicas of
// a log come first. It does not block.
func (r *Runner) NeededBrokers() []topology.Ordinal {
	needed := r.repair.needed.Load()
	if needed == nil {
		return nil
	}
	return r.repair.departedOf(*needed)
}

// departedOf returns the brokers that were removed and have stopped, unless their disks are declared lost.
func (r *repairer) departedOf(brokers []topology.Ordinal) (departed []topology.Ordinal) {
	for _, o := range brokers {
		if r.cfg.Departed(o) && !r.cfg.GivenUp(o) {
			departed = append(departed, o)
		}
	}
	return departed
}

// watchStranded keeps NeededBrokers current until ctx ends. The workers would also find stranded
// records, but only once the copy reaches them, which can take hours.
//
// It reports what two checks in a row have found, because a source may be a moment ahead in deleting a
// topic or in retention.
func (r *repairer) watchStranded(ctx context.Context) {
	if r.cfg.Streams == nil {
		return
	}
	foundBefore := false
	for wait.Sleep(ctx, repairEvery) {
		needed := r.findNeeded(ctx)
		if foundBefore {
			r.needed.Store(&needed)
		}
		foundBefore = len(needed) > 0
	}
}

// findNeeded returns the departed holders of the logs that have stranded records.
func (r *repairer) findNeeded(ctx context.Context) (needed []topology.Ordinal) {
	if r.lastScan().missing == 0 {
		return nil
	}
	byGeneration := map[topology.GenerationID][]repairLog{}
	var generations []topology.GenerationID // in the order of the scan, which is stable
	for _, l := range r.scan() {
		if byGeneration[l.gen] == nil {
			generations = append(generations, l.gen)
		}
		byGeneration[l.gen] = append(byGeneration[l.gen], l)
	}
	for _, id := range generations {
		for _, l := range r.strandedLogs(ctx, byGeneration[id]) {
			for _, o := range r.departedHolders(&l) {
				if !slices.Contains(needed, o) {
					needed = append(needed, o)
				}
			}
		}
	}
	return needed
}

// departedHolders returns the departed replicas of a log itself, because its range may have been joined
// from several. If it has none, it returns the departed sources, for which repair waits all the same.
func (r *repairer) departedHolders(l *repairLog) []topology.Ordinal {
	at := l.layout.Token(l.log.Partition)
	holders := r.departedOf(r.cfg.Holders(token.Range{Start: at, End: at + 1}))
	if len(holders) == 0 {
		return r.departedOf(l.sources)
	}
	return holders
}

// strandedLogs returns the logs with a gap whose first record every running source is known to lack.
// Stranded records later in a gap are found once they begin one. The logs have the same sources.
func (r *repairer) strandedLogs(ctx context.Context, logs []repairLog) []repairLog {
	sources := logs[0].sources
	if len(r.departedOf(sources)) == 0 {
		return nil
	}
	var queries []SizeQuery
	for _, l := range logs {
		for _, gap := range r.neverStored(&l) {
			first := topology.OffsetSpan{From: gap.From, To: gap.From + 1}
			queries = append(queries, SizeQuery{Log: l.log, Ranges: []topology.OffsetSpan{first}})
		}
	}
	stranded := map[topology.LogID]bool{}
	for some := range slices.Chunk(queries, sizesPerCall) {
		for _, q := range r.unavailable(ctx, sources, some) {
			stranded[q.Log] = true
		}
	}
	return slices.DeleteFunc(logs, func(l repairLog) bool { return !stranded[l.log] })
}

// neverStored returns the gaps of a log, except those for which repair awaits no departed broker:
// damaged records, and offsets that are known to have none.
func (r *repairer) neverStored(l *repairLog) []data.OffsetRange {
	gaps := r.gapsOf(l)
	for _, damaged := range r.cfg.Store.Damaged(l.log) {
		gaps = without(gaps, damaged)
	}
	for _, m := range r.cfg.Margins(l.log) {
		gaps = without(gaps, data.OffsetRange{From: m[0], To: m[1]})
	}
	return gaps
}

// unavailable returns the queries for records that no running source has. It returns none if a source
// that should be running does not respond.
func (r *repairer) unavailable(ctx context.Context, sources []topology.Ordinal, queries []SizeQuery) []SizeQuery {
	for _, source := range sources {
		if len(queries) == 0 {
			break
		}
		if r.cfg.Departed(source) || r.cfg.GivenUp(source) {
			continue
		}
		callCtx, cancel := context.WithTimeout(ctx, sizesTimeout)
		sizes, err := r.cfg.Streams.Sizes(callCtx, source, queries)
		cancel()
		if err != nil || len(sizes) != len(queries) {
			return nil
		}
		var lacked []SizeQuery
		for i, size := range sizes {
			if !size.Complete {
				lacked = append(lacked, queries[i])
			}
		}
		queries = lacked
	}
	return queries
}
