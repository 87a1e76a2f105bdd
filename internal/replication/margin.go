package replication

import (
	"errors"

	"github.com/skeinmq/skein/internal/core/recordbatch"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/data"
)

// FillMargins appends an empty batch over the margin of each log in ends (O21). The logs must be
// truncated to their d.RecordsEnd. All replicas write the same batch, and one that fails to gets it
// by repair. A gap would serve too, but only once every broker has confirmed that it has no copy,
// and that again after each restart (P4).
func FillMargins(store Storage, d *topology.Decision, closed topology.Version, ends []topology.LogEnd) error {
	var appends []*data.Append
	for _, e := range ends {
		from := d.RecordsEnd(e)
		if from == e.End {
			continue
		}
		if from = max(from, store.Info(e.Log).End); from < e.End {
			batch := recordbatch.AppendHole(nil, from, e.End, d.Next[0].Timestamp)
			appends = append(appends, &data.Append{Log: e.Log, Version: closed, Batch: batch, Internal: true, Placed: true, Base: from})
		}
	}
	if len(appends) > 0 {
		store.Commit(appends)
	}
	for _, a := range appends {
		if a.Err != nil && !errors.Is(a.Err, topology.ErrUnknownTopic) {
			return a.Err
		}
	}
	return nil
}

// TruncationPoint returns where to truncate a log that ends at logEnd. A log that reaches its decided
// end already has its margin: fewer offsets than that were unflushed (P5).
func TruncationPoint(d *topology.Decision, e topology.LogEnd, logEnd topology.Offset) topology.Offset {
	if logEnd >= e.End {
		return e.End
	}
	return d.RecordsEnd(e)
}
