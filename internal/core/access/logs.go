package access

import (
	"context"

	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
)

type logs struct {
	g    *Guard
	next core.Logs
}

func (w logs) FetchBatches(ctx context.Context, c core.Caller, r core.BatchFetch) (func(), error) {
	limits := core.FetchLimits{MaxBytes: max(r.MaxBytes, 1)}
	charge, err := meterFetch(w.g, c, &limits, fetchedBytes)
	if err != nil {
		return nil, err
	}
	r.AnyOrder = r.AnyOrder || limits.MaxBytes < r.MaxBytes // the client does not expect this limit
	r.MaxBytes = limits.MaxBytes
	w.rejectUnreadable(c, &r)
	release, err := w.next.FetchBatches(ctx, c, r)
	if err != nil {
		return nil, err
	}
	w.rejectUnreadable(c, &r) // a permission may have been revoked, and a session adds partitions
	_, _ = charge(&r)         // fetchedBytes never fails
	return release, nil
}

func fetchedBytes(r *core.BatchFetch) (n int, _ error) {
	for p := range r.Active() {
		n += p.Size()
	}
	return n, nil
}

// rejectUnreadable fails the partitions of the topics that c may not read.
func (w logs) rejectUnreadable(c core.Caller, r *core.BatchFetch) {
	var checked *core.PartitionFetch
	for p := range r.Active() {
		if p.Err != nil {
			continue
		}
		if checked == nil || checked.Topic != p.Topic {
			checked, p.Err = p, w.g.authorizeRead(c, p.Topic)
		}
		if checked.Err != nil {
			p.Err, p.Files, p.Batches, p.ReadFrom = checked.Err, nil, nil, nil
		}
	}
}

func (w logs) FindOffset(ctx context.Context, c core.Caller, p core.PartitionRef, timestamp int64) (core.FoundOffset, error) {
	if err := w.g.Authorize(c, core.OpDescribe, core.ResourceTopic, p.Topic); err != nil {
		return core.NoOffset, err
	}
	return w.next.FindOffset(ctx, c, p, timestamp)
}

func (w logs) EpochEnd(ctx context.Context, c core.Caller, p core.PartitionRef, epoch int32) (topology.Offset, error) {
	if err := w.g.Authorize(c, core.OpDescribe, core.ResourceTopic, p.Topic); err != nil {
		return -1, err
	}
	return w.next.EpochEnd(ctx, c, p, epoch)
}

func (w logs) DeleteRecords(ctx context.Context, c core.Caller, p core.PartitionRef, before topology.Offset) (topology.Offset, error) {
	if err := w.g.Authorize(c, core.OpDelete, core.ResourceTopic, p.Topic); err != nil {
		return -1, err
	}
	start, err := w.next.DeleteRecords(ctx, c, p, before)
	w.g.audit.changed(c, "delete-records", p.Topic, map[string]any{"partition": p.Partition, "before": before}, err)
	return start, err
}
