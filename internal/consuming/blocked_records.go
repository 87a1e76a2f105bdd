package consuming

import (
	"context"

	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
)

// This file connects package blocked to sessions and cursors.

// ReportBlocked implements core.BlockedRecords.
func (co *Coordinator) ReportBlocked(ctx context.Context, c core.Caller, consumer core.Consumer, records []topology.BlockedRecord) error {
	ses, leave, err := co.session(core.WithCaller(ctx, c), consumer)
	if err != nil {
		return err
	}
	defer leave()
	return co.blocked.Report(ses.owner, ses.group.name, ses.id, ses.topics, records)
}

// ListBlocked implements core.BlockedRecords.
func (co *Coordinator) ListBlocked(ctx context.Context, _ core.Caller, group string) (topology.BlockedList, error) {
	return co.blocked.List(ctx, group)
}

// SkipRecord implements core.BlockedRecords.
func (co *Coordinator) SkipRecord(ctx context.Context, _ core.Caller, group string, r topology.SkipRequest) error {
	return co.blocked.Skip(ctx, group, r)
}

// IsMember implements blocked.Members.
func (ms *membership) IsMember(name, id string) bool {
	g := ms.groupOrEmpty(name)
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.members[id] != nil
}

// Revoke implements blocked.Members.
func (ms *membership) Revoke(name string, t *topology.Topic, p topology.Partition, change func(delivered topology.Offset) (topology.Offset, error)) error {
	g, unlock := ms.lockGroup(name)
	defer unlock()
	sub := g.subs[t.Name]
	if sub == nil || !sub.bound || sub.topic.ID != t.ID {
		_, err := change(0)
		return err
	}
	var delivered topology.Offset
	if c := sub.cursors[p]; c != nil {
		delivered = c.next
	}
	committed, err := change(delivered)
	if err != nil {
		return err
	}
	sub.seek(p, committed)
	g.wakeAll()
	return nil
}
