package groupadmin

import (
	"context"
	"fmt"
	"time"

	"github.com/skeinmq/skein/internal/consuming/fetch"
	"github.com/skeinmq/skein/internal/consuming/groupstate"
	"github.com/skeinmq/skein/internal/consuming/offsets"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/interbroker/call"
)

// Redeliver schedules a record for delivery to a group, regardless of the committed offset, and
// returns once that is on a quorum. It resets the delivery count and due time of a pending retry.
//
// Errors: topology.ErrInvalid, topology.ErrUnknownTopic, topology.ErrUnknownGroup, topology.ErrGone
// if the record is no longer stored or not yet readable, topology.ErrBusy, and those of Leadership
// and Appender.
func (ad *Admin) Redeliver(ctx context.Context, group string, r topology.RedeliverRequest) error {
	if err := topology.CheckName("group", group); err != nil {
		return err
	}
	if err := topology.CheckTopicName(r.Topic, false); err != nil {
		return err
	}
	t, err := ad.cfg.Cluster.FindPartition(ctx, r.Topic, r.Partition)
	if err != nil {
		return fmt.Errorf("redeliver: %w", err)
	}
	if r.Offset < 0 {
		return fmt.Errorf("%w offset %d: must be 0 or greater", topology.ErrInvalid, r.Offset)
	}
	if ad.cfg.Cluster.Leads(t, r.Partition) {
		return ad.redeliverLocal(ctx, group, t, r)
	}
	leader, err := ad.cfg.Cluster.Leaders.Leader(t.PartitionToken(r.Partition))
	if err != nil {
		return fmt.Errorf("redeliver %s/%d: %w", t.Name, r.Partition, err)
	}
	if _, err := ad.redeliver.At(ctx, leader, redeliverCall{Group: group, Request: r}); err != nil {
		return fmt.Errorf("redeliver %s/%d at broker %d: %w", t.Name, r.Partition, leader, err)
	}
	return nil
}

// redeliverCall is a Redeliver of a record on a partition that the receiver leads.
type redeliverCall struct {
	Group   string                    `json:"group"`
	Request topology.RedeliverRequest `json:"request"`
}

func (ad *Admin) handleRedeliver(ctx context.Context, c redeliverCall) (none call.None, _ error) {
	if err := topology.CheckName("group", c.Group); err != nil {
		return none, err
	}
	t, err := ad.cfg.Cluster.FindPartition(ctx, c.Request.Topic, c.Request.Partition)
	if err != nil {
		return none, fmt.Errorf("redeliver: %w", err)
	}
	return none, ad.redeliverLocal(ctx, c.Group, t, c.Request)
}

func (ad *Admin) redeliverLocal(ctx context.Context, group string, t topology.Topic, r topology.RedeliverRequest) error {
	info, err := ad.stableInfo(ctx, &t, r.Partition, time.Now())
	if err != nil {
		return fmt.Errorf("redeliver: %w", err)
	}
	tp := ad.cfg.Store.Topic(t)
	if _, err := ad.cfg.Store.Load(tp, r.Partition); err != nil {
		return fmt.Errorf("redeliver: %w", err)
	}
	if r.Offset < info.Start || r.Offset >= info.HighWatermark {
		return fmt.Errorf("redeliver %s/%d at %d: %w; the log starts at %d and ends before %d", t.Name, r.Partition, r.Offset, fetch.ErrNoRecord, info.Start, info.HighWatermark)
	}
	// A poll would drop the retry of a record that is damaged, aborted or compacted. By then, the caller
	// may have closed the dead letter that holds its only copy.
	if _, err := ad.cfg.Reads.Reader.CopyRecord(ctx, &t, r.Partition, r.Offset); err != nil {
		return fmt.Errorf("redeliver %s/%d at %d: %w", t.Name, r.Partition, r.Offset, err)
	}
	l := tp.Partition(r.Partition)
	_, subscribed := ad.cfg.Members.Owner(group, t.Name, r.Partition)
	if !subscribed && !l.Has(group) {
		consumed, err := ad.HasConsumed(ctx, group, t)
		if err != nil {
			return fmt.Errorf("redeliver: %w", err)
		}
		if !consumed {
			return fmt.Errorf("redeliver: group %q has not consumed topic %q: %w", group, t.Name, topology.ErrUnknownGroup)
		}
	}
	if !l.Has(group) {
		ad.cfg.Store.Set(tp, r.Partition, group, offsets.Change{Entry: offsets.Entry{Offset: info.Start, Timestamp: ad.cfg.Now().UnixMilli(), Reason: offsets.ByRegister}})
	}
	if l.Retry(group, r.Offset) == nil && l.RetryEntries(group) >= ad.cfg.MaxRetries {
		return fmt.Errorf("redeliver: %d records of group %q await redelivery on %s/%d and the limit is %d (max-retries): %w", l.RetryEntries(group), group, t.Name, r.Partition, ad.cfg.MaxRetries, groupstate.ErrRetryLimit)
	}
	if l.Retry(group, r.Offset) == nil {
		if err := ad.cfg.State.Ledger.AddRetries(ad.cfg.State.Ledger.OwnerOf(group), group, groupstate.RetryBytes); err != nil {
			return fmt.Errorf("redeliver: %w", err)
		}
	}
	ad.cfg.State.Idle.Touch(group)
	now := ad.cfg.Now().UnixMilli()
	ad.cfg.Store.SetRetry(l, group, r.Offset, &offsets.Retry{Offset: r.Offset, Due: now, FailedAt: now})
	if err := ad.cfg.Store.Flush(ctx, []*offsets.Log{l}); err != nil {
		return fmt.Errorf("redeliver: %w", err)
	}
	return nil
}
