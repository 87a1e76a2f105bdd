package core

import (
	"context"
	"time"

	"github.com/google/uuid"
	"github.com/skeinmq/skein/internal/core/topology"
)

// SQSMoves manages the tasks that move the messages of a dead-letter queue to other queues.
type SQSMoves interface {
	// StartMove stores a task, which then receives and sends with the caller's permissions and quotas. It fails
	// with topology.ErrConflict if the source has an active task.
	StartMove(ctx context.Context, c Caller, source string, options MoveOptions) (MoveTask, error)
	// CancelMove fails with topology.ErrNotFound if the task is unknown, has completed or has failed.
	CancelMove(ctx context.Context, c Caller, source string, id uuid.UUID) (MoveTask, error)
	// ListMoves returns the last MaxMoveTasks tasks, newest first.
	ListMoves(ctx context.Context, c Caller, source string) ([]MoveTask, error)
}

// MaxMoveTasks is how many tasks a queue remembers.
const MaxMoveTasks = 10

// MoveOptions are the parameters of a MoveTask.
type MoveOptions struct {
	Destination string `json:"destination,omitempty"` // empty means the queue in which each message has failed
	PerSecond   int64  `json:"perSecond,omitempty"`   // 0 means no limit
}

// MoveTask is the stored state of a task.
type MoveTask struct {
	ID uuid.UUID `json:"id"`
	MoveOptions
	Started time.Time `json:"started"`
	Owner   PushOwner `json:"owner"`
	// Ends excludes later messages, such as those that were moved and have failed again.
	Ends   map[topology.Partition]topology.Offset `json:"ends,omitempty"`
	ToMove int64                                  `json:"toMove"` // the messages at its start

	Status  MoveStatus `json:"status"`
	Moved   int64      `json:"moved"` // can be too low after a failover
	Failure string     `json:"failure,omitempty"`
}

// MoveStatus is the status of a MoveTask, as SQS spells it.
type MoveStatus string

// Values of MoveStatus.
const (
	MoveRunning   MoveStatus = "RUNNING"
	MoveCanceling MoveStatus = "CANCELLING"
	MoveCanceled  MoveStatus = "CANCELLED"
	MoveCompleted MoveStatus = "COMPLETED"
	MoveFailed    MoveStatus = "FAILED"
)

// IsActive reports whether a task may still move messages.
func (s MoveStatus) IsActive() bool { return s == MoveRunning || s == MoveCanceling }
