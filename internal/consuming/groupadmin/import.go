package groupadmin

import (
	"context"
	"fmt"

	"github.com/skeinmq/skein/internal/consuming/groupstate"
	"github.com/skeinmq/skein/internal/consuming/offsets"
	"github.com/skeinmq/skein/internal/core/manifest"
	"github.com/skeinmq/skein/internal/core/topology"
)

// ImportOffsets raises a group's committed offsets on partitions of t that this broker leads, and replaces
// their retries. It fails with manifest.ErrActiveGroup if the group has members.
func (ad *Admin) ImportOffsets(ctx context.Context, group string, t topology.Topic, list []manifest.Offset) error {
	if err := topology.CheckName("group", group); err != nil {
		return err
	}
	for _, o := range list {
		current, err := ad.cfg.Cluster.Topics.FindPartition(ctx, t, o.Partition)
		if err != nil {
			return err
		}
		t = current
	}
	tp := ad.cfg.Store.Topic(t)
	for _, o := range list {
		if _, err := ad.cfg.Store.Load(tp, o.Partition); err != nil {
			return fmt.Errorf("import offsets on %s/%d: %w", t.Name, o.Partition, err)
		}
	}
	if err := ad.cfg.State.Ledger.ImportTopic(group, tp, t.Partitions); err != nil {
		return err
	}
	var logs []*offsets.Log
	var err error
	if !ad.cfg.Members.WhileEmpty(group, func() { logs, err = ad.importInMemory(group, tp, list) }) {
		return manifest.ErrActiveGroup
	}
	if err != nil {
		return err
	}
	return ad.cfg.Store.Flush(ctx, logs)
}

// importInMemory applies list and returns the logs to flush. The caller blocks joins, as for a seek.
func (ad *Admin) importInMemory(group string, tp *offsets.Topic, list []manifest.Offset) (logs []*offsets.Log, _ error) {
	ad.cfg.State.Idle.Touch(group)
	for _, o := range list {
		logs = append(logs, tp.Partition(o.Partition)) // an earlier attempt may not be durable yet
		err := ad.importPartition(group, tp, o)
		if err != nil {
			return nil, err
		}
	}
	return logs, nil
}

// importPartition leaves a partition alone on which this cluster's group is ahead, or has consumed as far.
// A flush may come between any two steps, so the offset passes a record only after its retry exists.
func (ad *Admin) importPartition(group string, tp *offsets.Topic, o manifest.Offset) error {
	l := tp.Partition(o.Partition)
	stored, exists := l.Get(group)
	isRaised := !exists || stored.Offset < o.Offset
	isImported := stored.Offset == o.Offset && !stored.IsConsumed()
	if !isRaised && !isImported {
		return nil
	}

	// A retry beyond the end would apply to a future record.
	end := max(ad.cfg.Cluster.Logs.Info(l.Source).End, ad.cfg.Cluster.Logs.HighWatermark(l.Source))
	wanted := map[topology.Offset]bool{}
	for _, r := range o.Retries {
		wanted[r.Offset] = true
	}
	for _, r := range l.AllRetries(group) {
		if !wanted[r.Offset] {
			ad.cfg.Store.SetRetry(l, group, r.Offset, nil)
		}
	}
	err := ad.importRetries(l, group, o.Retries, min(o.Offset, end))
	if err != nil {
		return err
	}
	if isRaised {
		entry := offsets.Entry{Offset: o.Offset, Timestamp: ad.cfg.Now().UnixMilli(), Reason: offsets.BySeek, Member: offsets.ImportMember}
		ad.cfg.Store.Set(tp, o.Partition, group, offsets.Change{Entry: entry, Replay: true}) // drops the retries from o.Offset on
	}
	return ad.importRetries(l, group, o.Retries, end)
}

// importRetries stores those of list that lie below an offset, and differ from the stored ones.
func (ad *Admin) importRetries(l *offsets.Log, group string, list []manifest.Retry, below topology.Offset) error {
	ledger := ad.cfg.State.Ledger
	for _, r := range list {
		old := l.Retry(group, r.Offset)
		isStored := old != nil && exportRetry(old) == r
		if r.Offset >= below || isStored {
			continue
		}
		if old == nil {
			err := ledger.ImportRetries(group, groupstate.RetryBytes+int64(len(r.Reason)))
			if err != nil {
				return err
			}
		}
		ad.cfg.Store.SetRetry(l, group, r.Offset, &offsets.Retry{
			Offset: r.Offset, Deliveries: r.Deliveries, Due: r.Due, FailedAt: r.FailedAt, Done: r.Done, Reason: r.Reason,
		})
	}
	return nil
}
