package queues

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"sync"
	"time"

	"github.com/skeinmq/skein/internal/base/fair"
	"github.com/skeinmq/skein/internal/base/wait"
	"github.com/skeinmq/skein/internal/consuming/queues/catalog"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/deadletter"
	"github.com/skeinmq/skein/internal/core/recordbatch"
	"github.com/skeinmq/skein/internal/core/topology"
)

// A move task is an ordinary worker of its source queue:
//
//  1. It leases messages, and releases those that came after its start.
//  2. It appends a copy of each, with an idempotency key that names the task and the message.
//  3. It acknowledges the messages whose copies are stored.
//
// The next coordinator simply continues. The leases of an interrupted step expire, and the keys keep its
// messages from being copied twice.

const (
	maxRunningMoves = 32 // on a broker; further tasks wait
	moveBatch       = 100
	moveBatchBytes  = 256 << 10
	moveLease       = 10 * time.Second
	// movePatience is how long a task waits for messages that are in flight. It outlasts the leases of a
	// previous coordinator.
	movePatience = 2 * moveLease
	// movePause follows a step that has moved nothing.
	movePause = 500 * time.Millisecond
)

// moveFailure ends a task. SQS shows it as the FailureReason.
type moveFailure string

func (f moveFailure) Error() string { return string(f) }

// movers tracks the tasks that a coordinator is running.
type movers struct {
	slots   *fair.Pool
	running sync.Map // by core.MoveTask.ID
}

// resumeMove runs the active task of a queue, unless it is running already or must wait for a slot.
func (co *Coordinator) resumeMove(d *catalog.Definition) {
	if len(d.Moves) == 0 || !d.Moves[0].Status.IsActive() {
		return
	}
	task := d.Moves[0]
	if _, isRunning := co.movers.running.Load(task.ID); isRunning {
		return
	}
	slot := co.movers.slots.Lease(task.Owner.Principal)
	if task.Status == core.MoveRunning { // a cancellation needs none
		err := slot.Grow(1)
		if err != nil {
			return
		}
	}
	addr, _ := netip.ParseAddr(task.Owner.Addr) // invalid if it is unknown
	caller := core.Caller{Principal: task.Owner.Principal, Origin: core.Origin{Addr: addr, Subject: task.Owner.Subject}}
	m := &mover{co: co, broker: co.cfg.Broker(), caller: caller, source: d.Name, task: task, lastBusy: time.Now()}
	co.movers.running.Store(task.ID, true)
	co.tasks.start(func(ctx context.Context) {
		defer co.movers.running.Delete(task.ID)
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

	task     core.MoveTask
	lastBusy time.Time // when a step last found messages, or could not look for any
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
	moved, err := m.moveBatch(ctx)
	m.task.Moved += moved
	if moved > 0 || err != nil {
		m.lastBusy = time.Now()
	}
	m.task.Failure = failureReason(err)
	switch {
	case m.task.Failure != "":
		m.task.Status = core.MoveFailed
	case moved == 0 && err == nil && m.isComplete(ctx):
		m.task.Status = core.MoveCompleted
	case moved == 0:
		return movePause
	case m.task.PerSecond > 0:
		return time.Duration(moved)*time.Second/time.Duration(m.task.PerSecond) - time.Since(began)
	}
	return 0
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

// isComplete follows a step that has found nothing to move.
func (m *mover) isComplete(ctx context.Context) bool {
	if m.task.Moved >= m.task.ToMove {
		return true
	}
	status, err := m.co.describe(ctx, m.source)
	if err != nil {
		return false
	}
	hasMore := func(p topology.QueuePartition) bool { return p.Topic == m.source && p.Start < m.task.Ends[p.Partition] }
	isHeldBack := status.Paused || !status.MaxRate.IsZero()
	hasWaited := !isHeldBack && time.Since(m.lastBusy) > movePatience
	return hasWaited || !slices.ContainsFunc(status.Partitions, hasMore)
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
			break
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
	r.MaxRecords = moveBatch
	if m.task.PerSecond > 0 {
		const stepsPerSecond = 5
		r.MaxRecords = min(moveBatch, max(1, int(m.task.PerSecond)/stepsPerSecond))
	}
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
		return "", moveFailure("a dead letter has no copy of its message; retry it with 'broker queues dead retry'")
	case m.task.Destination != "":
		return m.task.Destination, nil
	case origin.Job.Topic == "" || origin.Job.Topic == m.source:
		return "", moveFailure("CouldNotDetermineMessageSource")
	}
	return origin.Job.Topic, nil
}

// send copies messages to a queue, and keeps the order of each group.
func (m *mover) send(ctx context.Context, destination string, messages []*movedMessage) (failure error) {
	q, err := m.broker.SQSQueues.FindSQSQueue(ctx, m.caller, destination) // its topic may have outlived it
	if err != nil {
		return err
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
	return failure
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

// movedMessage is a message that a task has leased.
type movedMessage struct {
	partition topology.Partition
	offset    topology.Offset
	receipt   string
	origin    deadletter.Origin // zero if it is no dead letter
	content   recordbatch.Record
	isCopied  bool
}

// messageCollector is a core.Encoder that keeps a copy of each message, and encodes nothing.
type messageCollector []*movedMessage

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
