package groupadmin

import (
	"context"
	"fmt"

	"github.com/skeinmq/skein/internal/consuming/groupstate"
	"github.com/skeinmq/skein/internal/consuming/offsets"
	"github.com/skeinmq/skein/internal/core/manifest"
	"github.com/skeinmq/skein/internal/core/topology"
)

// ImportOffsets raises a group's committed offsets on partitions of t that this broker leads, and adds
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
	if err := ad.cfg.State.Ledger.AddTopic("", group, tp, t.Partitions); err != nil {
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
		l := tp.Partition(o.Partition)
		logs = append(logs, l) // an earlier attempt may not be durable yet
		stored, ok := l.Get(group)
		if ok && stored.Offset > o.Offset {
			continue
		}
		if !ok || stored.Offset < o.Offset {
			ad.cfg.Store.Set(tp, o.Partition, group, offsets.Change{Entry: offsets.Entry{Offset: o.Offset, Timestamp: ad.cfg.Now().UnixMilli(), Reason: offsets.BySeek}})
		}
		// A retry beyond the end would apply to a future record.
		end := max(ad.cfg.Cluster.Logs.Info(l.Source).End, ad.cfg.Cluster.Logs.HighWatermark(l.Source))
		for _, r := range o.Retries {
			if r.Offset >= end || l.Retry(group, r.Offset) != nil {
				continue
			}
			if err := ad.cfg.State.Ledger.AddRetries(ad.cfg.State.Ledger.OwnerOf(group), group, groupstate.RetryBytes+int64(len(r.Reason))); err != nil {
				return nil, err
			}
			ad.cfg.Store.SetRetry(l, group, r.Offset, &offsets.Retry{Offset: r.Offset, Deliveries: r.Deliveries, Due: r.Due, FailedAt: r.FailedAt, Done: r.Done, Reason: r.Reason})
		}
	}
	return logs, nil
}
