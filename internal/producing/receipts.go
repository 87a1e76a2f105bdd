package producing

import (
	"cmp"

	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
)

// receipts is a completed request, viewed as core.Receipts.
type receipts request

func (r *receipts) Len() int        { return len(r.records) + len(r.batches) }
func (r *receipts) Reserved() int64 { return r.reserved }
func (r *receipts) Release()        { (*request)(r).free() }

func (r *receipts) At(i int) core.Receipt {
	if len(r.batches) > 0 {
		b := &r.batches[i]
		return core.Receipt{
			Partition: b.partition, Offset: b.base, Version: b.version,
			Records: int(b.head.Records), Duplicate: b.code == codeDuplicate, Leader: b.leader, Err: b.err,
		}
	}
	g := &r.groups[0]
	if len(r.groups) > 1 {
		g, i = &r.groups[r.slots[i].group], int(r.slots[i].index)
	}
	base := g.result.base
	version := g.result.version
	timestamp := g.w.records[i].Timestamp
	if !g.stored {
		base = g.w.span.offset()
		version = g.w.span.version()
		timestamp = cmp.Or(g.w.span.first.appendTime, timestamp)
	}
	return core.Receipt{
		Partition: g.w.log.Partition, Offset: base + topology.Offset(i), Version: version,
		Timestamp: timestamp,
	}
}
