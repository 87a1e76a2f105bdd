package core

import (
	"context"

	"github.com/skeinmq/skein/internal/core/topology"
)

// BlockedRecords shows operators the records that hold up a native group, and lets them move it on.
type BlockedRecords interface {
	// ReportBlocked replaces a consumer's report. It keeps the first MaxBlockedRecords of the consumer's
	// topics, in memory. topology.ErrBusy means that there was no space for them.
	ReportBlocked(ctx context.Context, c Caller, consumer Consumer, records []topology.BlockedRecord) error
	// ListBlocked returns the current reports of a group's members. An unknown group has none.
	ListBlocked(ctx context.Context, c Caller, group string) (topology.BlockedList, error)
	// SkipRecord durably settles one record, and revokes the open deliveries of its partition. It
	// returns topology.ErrConflict, and changes nothing, if the group is not waiting for that record.
	SkipRecord(ctx context.Context, c Caller, group string, r topology.SkipRequest) error
}

// MaxBlockedRecords limits one consumer's report.
const MaxBlockedRecords = 32
