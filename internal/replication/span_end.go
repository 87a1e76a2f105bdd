package replication

import "github.com/skeinmq/skein/internal/topology"

// HighWatermark returns the high watermark of a local log.
func (r *Runner) HighWatermark(log topology.LogID) topology.Offset {
	return r.cfg.Store.HighWatermark(log)
}

// SpanEnd applies [SpanEnd] to the local store. A deleted topic has no records left.
func (r *Runner) SpanEnd(begin topology.LogEnd, closed topology.Version) (topology.Offset, bool) {
	if r.cfg.Topics.Deleted(begin.Log.Topic) {
		return 0, true
	}
	return SpanEnd(r.cfg.Store, r.Lost, begin, closed)
}

// LostFunc is the type of [Runner.Lost].
type LostFunc func(log topology.LogID, at topology.Offset) (to topology.Offset, lost bool)

// SpanEnd returns the offset at which a log's records of versions up to closed end, or 0 if they
// have all been deleted (O20). begin is where the log's open span begins. It returns false if a gap
// hides the offset.
func SpanEnd(store Storage, lost LostFunc, begin topology.LogEnd, closed topology.Version) (topology.Offset, bool) {
	// Repair and retention run meanwhile. In this order of reads, they can only withhold a result.
	end, gaps := begin.End, store.Gaps(begin.Log, begin.End)
	for _, span := range store.Stretches(begin.Log) {
		if span.Version > closed {
			end = min(end, span.First)
		}
	}
	start := max(begin.Start, store.Info(begin.Log).Start)
	for _, gap := range gaps {
		if end <= start || gap.From >= end || gap.To < end {
			continue
		}
		if to, ok := lost(begin.Log, max(gap.From, start)); !ok || to < end {
			return 0, false
		}
		end = gap.From // consumers skip the gap, whichever span it belongs to
	}
	if end <= start {
		return 0, true
	}
	return end, true
}
