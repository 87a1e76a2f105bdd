package queues

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"time"

	"github.com/skeinmq/skein/internal/base/wait"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/deadletter"
	"github.com/skeinmq/skein/internal/core/recordbatch"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/queues/catalog"
)

// A move task is an ordinary worker of its source queue:
//
//  1. It leases messages, and releases those that came after its start.
//  2. It appends a copy of each, with an idempotency key that names the task and the message.
//  3. It acknowledges the messages whose copies are stored.
//
// The next coordinator simply continues. The leases of an interrupted step expire, and the keys keep its
// messages from being copied twice.
//
// The task completes only when the source has no message from before its start, however long one stays in
// flight. If some cannot be moved, it moves all others (sqs_sweep.go), and then fails.

const (
	maxRunningMoves = 32 // on a broker; further tasks wait
	moveBatch       = 100
	moveBatchBytes  = 256 << 10
	moveLease       = 10 * time.Second
	// movePause follows a step that has moved nothing.
	movePause = 500 * time.Millisecond
)

// moveFailure ends a task. SQS shows it as the FailureReason.
type moveFailure string

func (f moveFailure) Error() string { return string(f) }

// unmovableError is a lasting failure that leaves some messages in the source, and need not stop the others.
type unmovableError struct{ cause error }

func (e unmovableError) Error() string { return e.cause.Error() }

// resumeMove runs the active task of a queue, unless it is running already or must wait for a slot.
func (co *Coordinator) resumeMove(d *catalog.Definition) {
	if len(d.Moves) == 0 || !d.Moves[0].Status.IsActive() {
		return
	}
	task := d.Moves[0]
	if _, isRunning := co.runningMoves.Load(task.ID); isRunning {
		return
	}
	slot := co.moveSlots.Lease(task.Owner.Principal)
	if task.Status == core.MoveRunning { // a cancellation needs none
		err := slot.Grow(1)
		if err != nil {
			return
		}
	}
	addr, _ := netip.ParseAddr(task.Owner.Addr) // invalid if it is unknown
	caller := core.Caller{Principal: task.Owner.Principal, Origin: core.Origin{Addr: addr, Subject: task.Owner.Subject}}
	m := &mover{co: co, broker: co.cfg.Broker(), caller: caller, source: d.Name, task: task}
	co.runningMoves.Store(task.ID, true)
	co.tasks.start(func(ctx context.Context) {
		defer co.runningMoves.Delete(task.ID)
		defer slot.Release()
		m.run(ctx)
	})
}

// mover runs one task.
type mover struct {
	co     *Coordinator
	broker core.Broker
	caller core.Caller
	source string

	task  core.MoveTask
	sweep *sweep // nil unless one is in progress
}

// run stores the task's progress every second, and so learns of a cancellation. If that fails, the next
// reconciliation resumes the task.
func (m *mover) run(ctx context.Context) {
	for m.task.Status.IsActive() && m.co.catalogs.ShardOf(m.source).IsLeader() {
		if m.task.Status == core.MoveCanceling {
			m.task.Status = core.MoveCanceled
		}
		checkpoint := time.Now().Add(time.Second)
		for m.task.Status == core.MoveRunning && time.Now().Before(checkpoint) {
			pause := m.step(ctx)
			wait.Sleep(ctx, pause)
			if ctx.Err() != nil {
				return
			}
		}
		stored, err := m.co.changeMove(ctx, m.source, moveChange{Task: m.task})
		if err != nil {
			return
		}
		m.task = stored
	}
}

// step moves one batch, updates m.task, and returns the pause before the next step.
func (m *mover) step(ctx context.Context) time.Duration {
	began := time.Now()
	moved, err := m.moveSome(ctx)
	m.task.Moved += moved
	m.task.Failure = failureReason(err)
	foundNothing := moved == 0 && err == nil && m.sweep == nil
	switch {
	case m.task.Failure != "":
		m.task.Status = core.MoveFailed
	case foundNothing && m.isComplete(ctx):
		m.task.Status = core.MoveCompleted
	case foundNothing, moved == 0 && err != nil:
		return movePause
	case m.task.PerSecond > 0:
		return time.Duration(moved)*time.Second/time.Duration(m.task.PerSecond) - time.Since(began)
	}
	return 0
}

// moveSome leases messages for as long as that moves any, and then sweeps past those that cannot be moved.
func (m *mover) moveSome(ctx context.Context) (moved int64, err error) {
	if m.sweep != nil {
		moved, err = m.sweep.movePage(ctx)
		if m.sweep.isDone {
			m.sweep = nil
		}
		return moved, err
	}
	moved, err = m.moveBatch(ctx)
	if _, isUnmovable := errors.AsType[unmovableError](err); !isUnmovable {
		return moved, err
	}
	if moved == 0 {
		m.sweep = &sweep{mover: m, heldGroups: map[movedGroup]bool{}}
	}
	return moved, nil
}

// failureReason returns "" if a later attempt may succeed.
func failureReason(err error) string {
	_, isFailure := errors.AsType[moveFailure](err)
	isCause := func(cause error) bool { return errors.Is(err, cause) }
	rejections := []error{topology.ErrInvalid, topology.ErrTooLarge, topology.ErrConflict, topology.ErrForbidden, topology.ErrUnauthenticated}
	switch {
	case isCause(topology.ErrOutcomeUnknown), isCause(core.ErrLeaseLost):
		return ""
	case isCause(topology.ErrUnknownGroup), isCause(topology.ErrUnknownTopic):
		return "AWS.SimpleQueueService.NonExistentQueue"
	case isFailure, slices.ContainsFunc(rejections, isCause):
		return fmt.Sprintf("%.256s", err)
	}
	return ""
}

// isComplete reports whether the source is known to have no message from before the task's start.
func (m *mover) isComplete(ctx context.Context) bool {
	status, err := m.co.describe(ctx, m.source)
	if err != nil {
		return false
	}
	hasMore := func(p topology.QueuePartition) bool {
		return p.Topic == m.source && p.Start < min(p.End, m.task.Ends[p.Partition])
	}
	return !slices.ContainsFunc(status.Partitions, hasMore)
}

// batchSize returns how many messages a step may move.
func (m *mover) batchSize() int {
	if m.task.PerSecond == 0 {
		return moveBatch
	}
	const stepsPerSecond = 5
	return min(moveBatch, max(1, int(m.task.PerSecond)/stepsPerSecond))
}

// moveBatch returns how many messages have left the source, also after an error.
func (m *mover) moveBatch(ctx context.Context) (int64, error) {
	messages, err := m.receive(ctx)
	if err != nil {
		return 0, err
	}
	byDestination := map[string][]*movedMessage{}
	var failure error
	for _, message := range messages {
		if message.offset >= m.task.Ends[message.partition] {
			continue
		}
		destination, err := m.destinationOf(message)
		if err != nil {
			failure = err
			continue
		}
		byDestination[destination] = append(byDestination[destination], message)
	}
	for destination, list := range byDestination {
		failure = worse(failure, m.send(ctx, destination, list))
	}

	var copied, others []string
	for _, message := range messages {
		if message.isCopied {
			copied = append(copied, message.receipt)
		} else {
			others = append(others, message.receipt)
		}
	}
	moved, err := m.settle(ctx, copied, core.VerdictAck)
	_, _ = m.settle(ctx, others, core.VerdictRelease) // otherwise they expire
	return moved, worse(err, failure)
}

func (m *mover) receive(ctx context.Context) (messages []*movedMessage, _ error) {
	r := core.ReceiveRequest{
		Queue: m.source, Topics: []string{m.source}, MustExist: true, Worker: "move-task",
		Lease: moveLease, IgnoreSuspects: true, KeyBatches: true,
	}
	r.MaxBytes = moveBatchBytes
	r.MaxRecords = m.batchSize()
	var collector messageCollector
	r.Encoding.New = func(*core.Buffer) core.Encoder {
		collector = nil
		return &collector
	}
	err := m.broker.Queues.Receive(ctx, m.caller, r, func(*core.ReceiveResult) (bytes int, _ error) {
		messages = collector
		for _, message := range messages {
			bytes += message.content.Bytes()
		}
		return bytes, nil
	})
	return messages, err
}

func (m *mover) destinationOf(message *movedMessage) (string, error) {
	origin := &message.origin
	switch {
	case origin.Omitted > 0:
		return "", unmovableError{moveFailure("a dead letter has no copy of its message; retry it with 'broker queues dead retry'")}
	case m.task.Destination != "":
		return m.task.Destination, nil
	case origin.Job.Topic == "" || origin.Job.Topic == m.source:
		return "", unmovableError{moveFailure("CouldNotDetermineMessageSource")}
	}
	return origin.Job.Topic, nil
}

// send copies messages to a queue, and keeps the order of each group.
func (m *mover) send(ctx context.Context, destination string, messages []*movedMessage) (failure error) {
	q, err := m.broker.SQSQueues.FindSQSQueue(ctx, m.caller, destination) // its topic may have outlived it
	if err != nil {
		return m.classify(err)
	}
	// An ACL for all users outlasts the account. The call above has shown that the accounts are current.
	if m.task.Owner.IsUser && !m.co.cfg.IsUser(m.caller.Principal) {
		return moveFailure("the user who started the task has no account")
	}
	r := core.WritesRequest{Ordered: true, StopAtInvalid: q.Ordering == topology.OrderingKey}
	for _, message := range messages {
		r.Writes = append(r.Writes, &core.AppendRequest{
			Topic: destination, MustExist: true, SpreadKeyless: true,
			Records: core.Records{message.content}, BodyBytes: int64(message.content.Bytes()),
			IdempotencyKey: fmt.Sprintf("sqs-move:%s:%d:%d", m.task.ID, message.partition, message.offset),
		})
	}
	for i, result := range m.broker.Appender.AppendWrites(ctx, m.caller, r) {
		messages[i].isCopied = result.Err == nil
		failure = worse(failure, result.Err)
	}
	return m.classify(failure)
}

// classify marks an error of a destination as an unmovableError, unless it may pass or would hit all messages.
func (m *mover) classify(err error) error {
	isLasting := failureReason(err) != ""
	rejectsMessage := errors.Is(err, topology.ErrInvalid) || errors.Is(err, topology.ErrTooLarge)
	mayHaveOtherDestinations := m.task.Destination == ""
	othersMayMove := rejectsMessage || mayHaveOtherDestinations
	if isLasting && othersMayMove {
		return unmovableError{err}
	}
	return err
}

// settle returns to how many of the receipts the verdict has applied.
func (m *mover) settle(ctx context.Context, receipts []string, verdict core.Verdict) (int64, error) {
	if len(receipts) == 0 {
		return 0, nil
	}
	r := core.SettleRequest{Queue: m.source, Receipts: receipts, Settlement: core.Settlement{Verdict: verdict}}
	lost, err := m.broker.Queues.Settle(ctx, m.caller, r)
	if err != nil {
		return 0, err
	}
	return int64(len(receipts) - len(lost)), nil
}

// movedMessage is a message that a task has read.
type movedMessage struct {
	partition topology.Partition
	offset    topology.Offset
	receipt   string            // empty in a sweep
	origin    deadletter.Origin // zero if it is no dead letter
	content   recordbatch.Record
	isCopied  bool
}

// messageCollector is a core.Encoder that keeps a copy of each message, and encodes nothing.
type messageCollector []*movedMessage

// encoding returns an Encoding that adds to c.
func (c *messageCollector) encoding() core.Encoding {
	return core.Encoding{New: func(*core.Buffer) core.Encoder { return c }}
}

func (*messageCollector) Cost(r *recordbatch.Record) int { return r.Bytes() }
func (*messageCollector) Finish() (string, [][]byte)     { return "", nil }

func (c *messageCollector) Append(run *core.RecordRun) int {
	r := &run.Records[0]
	content := deadletter.Content(r)
	content.Timestamp = core.NoTimestamp
	content.Key = slices.Clone(content.Key)
	content.Value = slices.Clone(content.Value)
	content.DropHeader(topology.HeaderDelay)
	for i := range content.Headers {
		content.Headers[i].Value = slices.Clone(content.Headers[i].Value)
	}
	origin, _ := deadletter.Parse(r)
	*c = append(*c, &movedMessage{partition: run.Partition, offset: r.Offset, receipt: run.Receipt, origin: origin, content: content})
	return 1
}
