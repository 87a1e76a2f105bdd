package access

import (
	"context"

	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
)

type blockedRecords struct {
	g       *Guard
	next    core.BlockedRecords
	members consumers
}

func (w blockedRecords) ReportBlocked(ctx context.Context, c core.Caller, consumer core.Consumer, records []topology.BlockedRecord) error {
	if err := w.members.authorize(ctx, c, consumer); err != nil {
		return err
	}
	return w.next.ReportBlocked(ctx, c, consumer, records)
}

// ListBlocked omits the topics that the caller may not read, because an error can quote its record.
func (w blockedRecords) ListBlocked(ctx context.Context, c core.Caller, group string) (topology.BlockedList, error) {
	gr, err := w.g.require(c, core.OpDescribe, core.ResourceGroup, group)
	if err != nil {
		return topology.BlockedList{}, err
	}
	list, err := w.next.ListBlocked(ctx, c, group)
	readable := without(list.Records, func(r topology.BlockedRecord) bool {
		return !gr.on(core.ResourceTopic, r.Topic).has(core.OpRead)
	})
	list.Incomplete = list.Incomplete || len(readable) < len(list.Records)
	list.Records = readable
	return list, err
}

// SkipRecord needs the permissions of a seek, which are also those of a member that nacks.
func (w blockedRecords) SkipRecord(ctx context.Context, c core.Caller, group string, r topology.SkipRequest) error {
	if err := w.g.authorizeConsume(c, group, r.Topic); err != nil {
		return err
	}
	err := w.next.SkipRecord(ctx, c, group, r)
	w.g.audit.changed(c, "skip-record", group, r, err)
	return err
}
