package core

import (
	"context"
	"encoding/json"
	"fmt"
	"time"

	"github.com/google/uuid"
	"github.com/skeinmq/skein/internal/core/recordbatch"
	"github.com/skeinmq/skein/internal/core/topology"
)

// Queues serves work queues (Q1-Q9) from any broker. A queue that does not exist yields
// topology.ErrUnknownGroup.
type Queues interface {
	// Receive leases records. When it starts, it creates the queue or adds the topic if necessary. It
	// fails with topology.ErrUnknownGroup if either is removed while it waits, and with
	// topology.ErrUnknownTopic if the topic does not exist. With several topics, it fails like that only
	// if it can use none. It either returns an error or calls respond once. If respond fails, the records
	// are released.
	Receive(ctx context.Context, c Caller, r ReceiveRequest, respond Responder[ReceiveResult]) error
	// Settle acknowledges, nacks or extends leases, and returns the receipts that no longer hold one.
	// If that is all of them, the error is ErrLeaseLost. It is safe to repeat.
	Settle(ctx context.Context, c Caller, r SettleRequest) (lost []string, err error)

	// ChangeQueue creates or changes a queue, and returns once every partition has the change. After
	// topology.ErrOutcomeUnknown the change may still take effect.
	ChangeQueue(ctx context.Context, c Caller, r QueueChange) (_ topology.Queue, created bool, _ error)
	// DeleteQueue deletes a queue and its state. It fails with ErrQueueInUse if it has Kafka members.
	DeleteQueue(ctx context.Context, c Caller, name string) error
	// FindQueue returns a definition, which may be ConfigOnly.
	FindQueue(ctx context.Context, c Caller, name string) (topology.Queue, error)
	// DescribeQueue fails with topology.ErrUnavailable if a partition has no leader.
	DescribeQueue(ctx context.Context, c Caller, name string) (topology.QueueStatus, error)
	// ListQueues returns all queues by name, without their partitions. If topic is set, it returns only
	// the queues that read it. It then reads no ledger, so their counts are unknown.
	ListQueues(ctx context.Context, c Caller, topic string) ([]topology.QueueStatus, error)
	// QueueEntries returns up to limit of the oldest entries, in any state if state is empty.
	QueueEntries(ctx context.Context, c Caller, name string, state topology.QueueState, limit int) ([]topology.QueueEntry, error)
}

// Limits of the requests to a queue.
const (
	MaxReceipts        = 1000 // in a response or a SettleRequest; also the limit of QueueEntries
	MaxHeldReceipts    = 500  // in a transaction
	MaxReceiveAcks     = 500  // so that the indexes of the lost ones fit in a header
	MaxReceiveTopics   = 8
	MaxQueueTopics     = 1000
	MaxQueueKafkaBytes = 4096 // of Queue.KafkaConfigs
)

// Errors of Queues. Both match topology.ErrConflict.
var (
	ErrLeaseLost  = fmt.Errorf("%w: the lease was lost", topology.ErrConflict)
	ErrQueueInUse = topology.WithReason(topology.ReasonQueueInUse, fmt.Errorf("%w: the queue is in use", topology.ErrConflict))
)

// ReceiveRequest asks for records of the first of its topics that has any. MaxRecords defaults to 1.
type ReceiveRequest struct {
	FetchLimits
	Queue  string
	Topics []string      // highest priority first
	Lease  time.Duration // 0 means the queue's
	// Encoding gets each record as a run of its own, with RecordRun.Receipt and Deliveries.
	Encoding Encoding

	// Worker names the caller for operators. It has at most topology.MaxWorkerName bytes.
	Worker string
	// IgnoreSuspects keeps responses full for a caller whose jobs ordinarily fail by timing out (Q5).
	IgnoreSuspects bool

	// MustExist keeps the request from creating the queue or adding the topic.
	MustExist bool
	// Acks are receipts to acknowledge first. A request with any does not wait for records. After an
	// error, each may or may not have been applied.
	Acks []string
	// AsyncAcks lets the response leave slow Acks unconfirmed, so that they hold back no job.
	AsyncAcks bool

	// These serve SQS clients.

	// KeyBatches lets a response have several records of a key, in a queue with key order (Q6).
	KeyBatches bool
	// Attempt, if set, makes a repeated request return the records that it still has leases of.
	Attempt string
	// Lingers is LeaseHolder.Lingers.
	Lingers bool
}

// ReceiveResult is the response to a ReceiveRequest.
type ReceiveResult struct {
	Payload // set if there are records
	Records int
	Paused  bool // the queue is known to be paused
	// AtMostOnce means that the queue repeats no job that has started.
	AtMostOnce bool

	Lease time.Duration // that was granted
	// Suspect means that the only record may crash its worker, and must run without any other (Q5).
	Suspect bool
	// Turn is how long a suspect needs to run like that, or 0 if that is unknown.
	Turn     time.Duration
	Created  QueueCreation
	LostAcks []int // indexes in ReceiveRequest.Acks, ascending
	// AcksPending means that the outcome of the acks is unknown, and that the caller must repeat them.
	AcksPending bool
	// Skipped names the topics that were found not to exist, or not to be read by the queue.
	Skipped []string
}

// QueueCreation says what a receive has created. It is empty if that is nothing.
type QueueCreation string

// Values of QueueCreation. Brokers and clients exchange these strings.
const (
	CreatedQueue        QueueCreation = "queue"
	CreatedSubscription QueueCreation = "subscription" // of an existing queue to the topic
)

// Verdict is what a worker does with a lease. Brokers exchange these numbers.
type Verdict uint8

// Verdicts.
const (
	VerdictAck     Verdict = iota
	VerdictNack            // redeliver after a delay, unless the deliveries are used up
	VerdictDead            // dead-letter now
	VerdictExtend          // move the deadline
	VerdictRelease         // redeliver after Settlement.Delay or at once, and do not count this delivery
	VerdictExpire          // end the lease as its deadline would
	// VerdictReserve extends the lease of a record that its worker has not started. If the lease expires
	// before a VerdictExtend, the delivery is not counted.
	VerdictReserve
)

// Settlement is a verdict with its parameters.
type Settlement struct {
	Verdict Verdict `json:"verdict"`
	// Delay is the wait before the redelivery, or the new lease from now. nil means the queue's setting.
	Delay  *time.Duration `json:"delay,omitempty"`
	Reason string         `json:"reason,omitempty"` // of a failure; at most MaxNackReason bytes

	// AnyDelivery lets an earlier receipt stand for the latest one, in the topic with the queue's name.
	AnyDelivery bool `json:"anyDelivery,omitempty"`
	// Lingers applies LeaseHolder.Lingers to a VerdictExpire, as to a deadline.
	Lingers bool `json:"lingers,omitempty"`
	// Failure has no worker, which the leader adds.
	Failure *topology.Failure `json:"failure,omitempty"`
}

// SettleRequest applies one Settlement to up to MaxReceipts receipts.
type SettleRequest struct {
	Queue    string
	Receipts []string
	Settlement
}

// QueueChangeMode says how a QueueChange treats an existing or a missing queue.
type QueueChangeMode uint8

// Modes of a QueueChange. Brokers exchange these numbers.
const (
	QueueUpdate QueueChangeMode = iota // the queue must exist
	QueueCreate                        // topology.ErrConflict if it exists and differs
	QueueEnsure                        // create it or change it
)

// QueueChange is a change to the definition of a queue. An invalid one changes nothing.
type QueueChange struct {
	Name string          `json:"name"`
	Mode QueueChangeMode `json:"mode"`
	// Settings is a patch for topology.QueueSettings.Patched. It may be empty.
	Settings json.RawMessage `json:"settings,omitempty"`

	// Topics replaces the queue's topics unless it is nil. The state of a removed topic is dropped.
	Topics       *[]string `json:"topics,omitempty"`
	AddTopics    []string  `json:"addTopics,omitempty"`
	RemoveTopics []string  `json:"removeTopics,omitempty"`
	// Starts resets partitions to an offset, which drops their entries, and adds their topics. Without
	// Force it fails with ErrQueueInUse while the queue has leases or Kafka members.
	Starts []PartitionOffset `json:"starts,omitempty"`
	Force  bool              `json:"force,omitempty"`

	// PushOwner is the caller whose permissions were checked for the setting "push", if any were.
	PushOwner *PushOwner `json:"pushOwner,omitempty"`

	// With QueueCreate, SQS makes any existing queue a conflict.
	SQS *topology.SQSChange `json:"sqs,omitempty"`

	Kafka        bool               `json:"kafka,omitempty"`        // a new queue gets Kafka's defaults
	KafkaConfigs map[string]*string `json:"kafkaConfigs,omitempty"` // nil removes one
	ConfigOnly   bool               `json:"configOnly,omitempty"`   // the change does not end Queue.ConfigOnly
	ValidateOnly bool               `json:"validateOnly,omitempty"`
}

// PushOwner is the caller who gave a queue its webhook. The queue pushes a topic only while that caller
// may read it.
type PushOwner struct {
	Principal string `json:"principal,omitempty"`
	Addr      string `json:"addr,omitempty"`    // of its Origin
	Subject   string `json:"subject,omitempty"` // of its Origin
	IsUser    bool   `json:"isUser,omitempty"`  // it had an account in this cluster
}

// QueueLeases serves the partitions of queues that this broker leads, for Kafka's share sessions and
// for push. Nothing is proxied, and no queue is created. A partition fails with
// topology.ErrUnknownTopic, ErrUnknownGroup (the queue does not exist or lacks the topic),
// ErrNotLeader, ErrUnavailable or ErrOutcomeUnknown.
type QueueLeases interface {
	// Lease fills in the results of r.Partitions, and waits up to r.Wait while there are neither
	// records nor errors. The results are valid until release, which the caller must call unless there
	// is an error.
	Lease(ctx context.Context, c Caller, r *LeaseRequest) (release func(), err error)
	// SettleOffsets applies the verdicts of each partition, and sets its Err. If the holder lacks any of
	// a partition's leases, that is ErrLeaseLost and nothing changes there.
	SettleOffsets(ctx context.Context, c Caller, queue string, holder LeaseHolder, partitions []PartitionSettlement)
}

// LeaseHolder identifies the owner of leases that have no receipts.
type LeaseHolder struct {
	ID uint64 // not 0
	// Session means that the leases end at their deadline, and are released if the partition moves to
	// another broker.
	Session bool
	Worker  string // a name for operators; at most topology.MaxWorkerName bytes
	// Lingers means that a record whose last lease expires can be acknowledged until a receive reaches it.
	Lingers bool
	// TimesOut means that an expired lease is the holder's ordinary way to fail a job, and no crash (Q5).
	TimesOut bool
}

// LeaseRequest asks for records from several partitions. MaxRecords is strict. The first record may
// exceed MaxBytes.
type LeaseRequest struct {
	FetchLimits
	Queue      string
	Holder     LeaseHolder
	Lease      time.Duration        // 0 means the queue's
	Lacks      recordbatch.CodecSet // batches in these codecs are decompressed
	Partitions []PartitionLease
	// Push, if set, is the definition that a push relies on. A partition fails with
	// topology.ErrUnknownGroup unless the queue still has that ID and webhook.
	Push *topology.Queue
	// RotatingMember is the id of a share group's member that asks one leader at a time, or empty. Its
	// Wait is shortened while other leaders have records for it.
	RotatingMember string

	// Settlements are applied first, as by SettleOffsets, and share a commit with the leases. Lease sets
	// Settled once they have their results, even if it then fails. Otherwise it has not applied them.
	Settlements []PartitionSettlement
	Settled     bool
}

// PartitionLease is the request and the result for one partition of a LeaseRequest.
type PartitionLease struct {
	TopicID   uuid.UUID          `json:"-"`
	Partition topology.Partition `json:"partition"`
	// Err invalidates the results. A partition that already has an error is skipped.
	Err error `json:"-"`
	// Batches are valid Kafka batches in ascending order, without hidden headers. They can hold
	// records that were not leased, and must not be modified.
	Batches [][]byte      `json:"batches"`
	Runs    []LeasedRun   `json:"runs"` // sorted and disjoint; every offset has a record
	Lease   time.Duration `json:"-"`    // the duration that applies, also without records
}

// LeasedRun is the leased offsets [From, To).
type LeasedRun struct {
	From       topology.Offset `json:"from"`
	To         topology.Offset `json:"to"`
	Deliveries int             `json:"deliveries"` // including this one
}

// PartitionSettlement is the request and the result for one partition of SettleOffsets.
type PartitionSettlement struct {
	TopicID   uuid.UUID
	Partition topology.Partition
	Runs      []SettledRun // sorted and disjoint
	// Close expires the holder's other leases in the partition, even if Runs fail. They keep their counts.
	Close bool
	Err   error // a partition that already has an error is skipped
}

// SettledRun is a Settlement of the offsets [From, To).
type SettledRun struct {
	From, To topology.Offset
	Settlement
}
