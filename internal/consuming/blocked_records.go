package consuming

import (
	"context"

	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
)

// This file connects package blocked to sessions.

// ReportBlocked implements core.BlockedRecords.
func (co *Coordinator) ReportBlocked(ctx context.Context, c core.Caller, consumer core.Consumer, records []topology.BlockedRecord) error {
	ses, leave, err := co.session(core.WithCaller(ctx, c), consumer)
	if err != nil {
		return err
	}
	defer leave()
	return co.blocked.Report(ses.Owner, ses.Group.Name, ses.ID, ses.Topics, records)
}

// ListBlocked implements core.BlockedRecords.
func (co *Coordinator) ListBlocked(ctx context.Context, _ core.Caller, group string) (topology.BlockedList, error) {
	return co.blocked.List(ctx, group)
}

// SkipRecord implements core.BlockedRecords.
func (co *Coordinator) SkipRecord(ctx context.Context, _ core.Caller, group string, r topology.SkipRequest) error {
	return co.blocked.Skip(ctx, group, r)
}
