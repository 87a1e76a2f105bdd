package access

import (
	"context"

	"github.com/google/uuid"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
)

// sqsQueues wraps core.SQSQueues. The definitions may name topics that the caller cannot describe, but SQS
// has no response that shows them, apart from the dead-letter topic.
type sqsQueues struct {
	g    *Guard
	next core.SQSQueues
}

func (w sqsQueues) FindSQSQueue(ctx context.Context, c core.Caller, name string) (core.SQSQueue, error) {
	if err := w.g.Authorize(c, core.OpDescribe, core.ResourceTopic, name); err != nil {
		return core.SQSQueue{}, err
	}
	return w.next.FindSQSQueue(ctx, c, name)
}

func (w sqsQueues) CachedSQSQueue(ctx context.Context, c core.Caller, name string) (core.SQSQueue, error) {
	if err := w.g.Authorize(c, core.OpDescribe, core.ResourceTopic, name); err != nil {
		return core.SQSQueue{}, err
	}
	return w.next.CachedSQSQueue(ctx, c, name)
}

func (w sqsQueues) CountSQSQueue(ctx context.Context, c core.Caller, name string) (topology.QueueCounts, error) {
	if err := w.g.Authorize(c, core.OpDescribe, core.ResourceTopic, name); err != nil {
		return topology.QueueCounts{}, err
	}
	return w.next.CountSQSQueue(ctx, c, name)
}

func (w sqsQueues) ListSQSQueues(ctx context.Context, c core.Caller, deadLetterTopic string) ([]topology.Queue, error) {
	gr, err := w.g.requireList(c, core.ResourceTopic)
	if err != nil {
		return nil, err
	}
	list, err := w.next.ListSQSQueues(ctx, c, deadLetterTopic)
	return without(list, func(q topology.Queue) bool { return gr.hidesTopic(q.Name) }), err
}

func (w sqsQueues) DeleteSQSQueue(ctx context.Context, c core.Caller, name string) error {
	if err := w.g.Authorize(c, core.OpDelete, core.ResourceGroup, name); err != nil {
		return err
	}
	q, err := w.next.FindSQSQueue(ctx, c, name)
	if err != nil {
		return err
	}
	if q.OwnsTopic() {
		if err := w.g.Authorize(c, core.OpDelete, core.ResourceTopic, name); err != nil {
			return err
		}
	}
	err = w.next.DeleteSQSQueue(ctx, c, name)
	w.g.audit.changed(c, "delete-queue", name, map[string]any{"ownsTopic": q.OwnsTopic()}, err)
	return err
}

// StartMove checks what it can at once. The task then passes the checks of each receive and send.
func (w sqsQueues) StartMove(ctx context.Context, c core.Caller, source string, options core.MoveOptions) (core.MoveTask, error) {
	err := w.g.authorizeConsume(c, source, source)
	if err == nil && options.Destination != "" {
		err = w.g.Authorize(c, core.OpWrite, core.ResourceTopic, options.Destination)
	}
	if err != nil {
		return core.MoveTask{}, err
	}
	task, err := w.next.StartMove(ctx, c, source, options)
	w.g.audit.changed(c, "start-move-task", source, options, err)
	return task, err
}

func (w sqsQueues) CancelMove(ctx context.Context, c core.Caller, source string, id uuid.UUID) (core.MoveTask, error) {
	err := w.g.authorizeConsume(c, source, source)
	if err != nil {
		return core.MoveTask{}, err
	}
	task, err := w.next.CancelMove(ctx, c, source, id)
	w.g.audit.changed(c, "cancel-move-task", source, nil, err)
	return task, err
}

func (w sqsQueues) ListMoves(ctx context.Context, c core.Caller, source string) ([]core.MoveTask, error) {
	err := w.g.Authorize(c, core.OpDescribe, core.ResourceGroup, source)
	if err != nil {
		return nil, err
	}
	return w.next.ListMoves(ctx, c, source)
}
