package consuming

import (
	"context"
	"fmt"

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
	tp := ad.store.Topic(t)
	for _, o := range list {
		if err := checkPartitions(&t, o.Partition); err != nil {
			return err
		}
		if _, err := ad.store.Load(tp, o.Partition); err != nil {
			return fmt.Errorf("import offsets on %s/%d: %w", t.Name, o.Partition, err)
		}
	}
	if err := ad.ledger.addTopic("", group, tp, t.Partitions); err != nil {
		return err
	}
	logs, err := ad.importInMemory(group, tp, list)
	if err != nil {
		return err
	}
	return ad.store.Flush(ctx, logs)
}

// importInMemory blocks joins, as a seek does.
func (ad *Admin) importInMemory(group string, tp *offsets.Topic, list []manifest.Offset) (logs []*offsets.Log, _ error) {
	g, unlock := ad.members.lockGroup(group)
	defer unlock()
	if g != nil {
		return nil, manifest.ErrActiveGroup
	}
	ad.idle.touch(group)
	for _, o := range list {
		l := tp.Partition(o.Partition)
		logs = append(logs, l) // an earlier attempt may not be durable yet
		stored, ok := l.Get(group)
		if ok && stored.Offset > o.Offset {
			continue
		}
		if !ok || stored.Offset < o.Offset {
			ad.store.Set(tp, o.Partition, group, offsets.Change{Entry: offsets.Entry{Offset: o.Offset, Timestamp: ad.cfg.Now().UnixMilli(), Reason: offsets.BySeek}})
		}
		for _, r := range o.Retries {
			if l.Retry(group, r.Offset) != nil {
				continue
			}
			if err := ad.ledger.addRetries(ad.ledger.ownerOf(group), group, retryBytes+int64(len(r.Reason))); err != nil {
				return nil, err
			}
			ad.store.SetRetry(l, group, r.Offset, &offsets.Retry{Offset: r.Offset, Deliveries: r.Deliveries, Due: r.Due, FailedAt: r.FailedAt, Done: r.Done, Reason: r.Reason})
		}
	}
	return logs, nil
}
