package queues

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/google/uuid"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
)

// A move task is a part of its source queue's definition, and runs at that queue's coordinator (sqs_mover.go).

var errNoMove = fmt.Errorf("active move task %w", topology.ErrNotFound)

// moveChange starts or updates a task. It is safe to repeat.
type moveChange struct {
	Start bool          `json:"start,omitempty"`
	Task  core.MoveTask `json:"task"` // an update has only ID, Status, Moved and Failure
}

// applyTo returns a queue's tasks after the change, newest first. It does not modify tasks.
func (c *moveChange) applyTo(tasks []core.MoveTask) ([]core.MoveTask, error) {
	var latest core.MoveTask
	if len(tasks) > 0 {
		latest = tasks[0]
	}
	isLatest := latest.ID == c.Task.ID
	if c.Start && !isLatest {
		if latest.Status.IsActive() {
			return nil, fmt.Errorf("%w: the queue has an active move task", topology.ErrConflict)
		}
		kept := tasks[:min(len(tasks), core.MaxMoveTasks-1)]
		return append([]core.MoveTask{c.Task}, kept...), nil
	}
	if c.Start || !isLatest || !latest.Status.IsActive() {
		return tasks, nil
	}

	latest.Moved = max(latest.Moved, c.Task.Moved)
	if c.Task.Status != core.MoveRunning { // progress does not undo a cancellation
		latest.Status = c.Task.Status
		latest.Failure = c.Task.Failure
	}
	if !latest.Status.IsActive() {
		latest.Ends = nil
	}
	return append([]core.MoveTask{latest}, tasks[1:]...), nil
}

// changeMove returns the task as it is stored afterwards.
func (pr *peers) changeMove(ctx context.Context, source string, change moveChange) (core.MoveTask, error) {
	result, err := pr.submitChange(ctx, changeRequest{QueueChange: core.QueueChange{Name: source, ConfigOnly: true}, Move: &change})
	if err != nil {
		return core.MoveTask{}, err
	}
	tasks := result.Definition.Moves
	i := slices.IndexFunc(tasks, func(t core.MoveTask) bool { return t.ID == change.Task.ID })
	if i < 0 {
		return core.MoveTask{}, errNoMove
	}
	return tasks[i], nil
}

// StartMove implements core.SQSMoves.
func (v *SQS) StartMove(ctx context.Context, c core.Caller, source string, options core.MoveOptions) (core.MoveTask, error) {
	status, err := v.peers.describe(ctx, source)
	if err != nil {
		return core.MoveTask{}, err
	}
	task := core.MoveTask{
		ID: uuid.New(), MoveOptions: options, Started: time.Now().UTC(), Status: core.MoveRunning,
		Owner: core.PushOwner{Principal: c.Principal, Subject: c.Origin.Subject, IsUser: v.peers.cfg.IsUser(c.Principal)},
		Ends:  map[topology.Partition]topology.Offset{},
	}
	if c.Origin.Addr.IsValid() {
		task.Owner.Addr = c.Origin.Addr.String()
	}
	for _, p := range partitionsOf(&status, source) {
		task.Ends[p.Partition] = p.End
		task.ToMove += p.Backlog + p.Delayed
	}
	return v.peers.changeMove(ctx, source, moveChange{Start: true, Task: task})
}

// CancelMove implements core.SQSMoves.
func (v *SQS) CancelMove(ctx context.Context, _ core.Caller, source string, id uuid.UUID) (core.MoveTask, error) {
	task, err := v.peers.changeMove(ctx, source, moveChange{Task: core.MoveTask{ID: id, Status: core.MoveCanceling}})
	if task.Status == core.MoveCompleted || task.Status == core.MoveFailed {
		return task, errNoMove
	}
	return task, err
}

// ListMoves implements core.SQSMoves.
func (v *SQS) ListMoves(ctx context.Context, _ core.Caller, source string) ([]core.MoveTask, error) {
	d, err := v.peers.definition(ctx, source)
	if err != nil {
		return nil, err
	}
	return d.Moves, nil
}
