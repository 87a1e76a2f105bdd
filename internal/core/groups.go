package core

import (
	"cmp"
	"context"
	"fmt"
	"time"

	"github.com/skeinmq/skein/internal/core/topology"
)

// Groups manages consumer group membership and delivers records to members.
type Groups interface {
	// Join registers a consumer and returns once the group's initial offsets are decided. known
	// reports that an identical registration already existed.
	Join(ctx context.Context, c Caller, r JoinRequest) (known bool, err error)
	// Poll applies r.Ack and delivers the next records. It either returns an error or calls
	// respond, again only after a result with More set. If respond fails, its records are redelivered.
	Poll(ctx context.Context, c Caller, r PollRequest, respond Responder[PollResult]) error
	// Heartbeat resets the consumer's idle timer and returns a hash of its assignment.
	Heartbeat(ctx context.Context, c Caller, consumer Consumer) (assignment uint64, err error)
	// Touch counts an unrelated request, such as GET /status on the consumer port, as a heartbeat of
	// the consumer that is bound to the caller's connection, if the caller may use one.
	Touch(ctx context.Context, c Caller)
	// Leave removes a consumer. With commit set, it first commits the response that last refers to.
	Leave(ctx context.Context, c Caller, consumer Consumer, commit bool, last Ack) (AckResult, error)
}

// Consumer identifies a group member.
type Consumer struct {
	// ID is empty for the consumer that is bound to the caller's connection.
	ID string
	// Client distinguishes clients that share a connection through a reverse proxy.
	Client string
}

// JoinRequest registers a consumer.
type JoinRequest struct {
	ID          string
	Group       string // empty means DefaultGroup
	Topics      []string
	Policy      ResetPolicy
	IdleTimeout time.Duration // session timeout; 0 means the broker's, which is also the maximum
	Explicit    bool          // the consumer never acknowledges implicitly, whatever Caller.ImplicitAcks says
	Conn        Conn          // binds the consumer to a connection; nil in explicit mode
	Client      string        // with Conn: see Consumer.Client
}

// PollRequest asks for the next records of a consumer.
type PollRequest struct {
	FetchLimits
	Consumer Consumer
	Encoding Encoding
	Ack      Ack
	Batching Batching
	Local    bool // read only the partitions that this broker leads
	Follow   bool // allow several results; requires Local and an Ack other than AckLast
	// Paused lists partitions to leave out.
	Paused []PartitionName
	// MinTurn is how many records a partition gets before it must leave the rest of a response to the
	// others. 0 selects a default.
	MinTurn int

	// The remaining fields apply to polls that one broker proxies to another.

	AcksByID    bool   // the consumer acknowledges by poll id
	AckOnly     bool   // apply Ack and deliver nothing
	Sequence    int64  // orders the sender's polls, so that a delayed one is ignored; 0 if unset
	StreamStart int64  // Unix ns at which the polling stream opened; 0 without a stream
	OnSent      func() // if set, called when the request has been written to the peer
}

// PollResult is the response to a PollRequest.
type PollResult struct {
	Payload    // set if Outcome is PollRecords
	Outcome    PollOutcome
	ID         string    // names this response in a later Ack
	Ack        AckResult // empty if the request acknowledged nothing
	Damaged    []LostRange
	Assignment uint64 // changes when the consumer's partitions do
	RetryNow   bool   // the response is empty, but the client need not back off
	More       bool   // another result may follow; see PollRequest.Follow

	// Unreachable lists the leaders that could not be polled, if Outcome is PollNotLeader.
	Unreachable []topology.Ordinal
}

// DefaultGroup is the group of consumers that name none.
const DefaultGroup = "default"

// minIdleTimeout is the shortest session timeout that a consumer may request. Brokers gossip
// activity only every few seconds.
const minIdleTimeout = 10 * time.Second

// Validate checks r and fills in the default group.
func (r *JoinRequest) Validate(maxTopics int) error {
	r.Group = cmp.Or(r.Group, DefaultGroup)
	if r.ID == "" || len(r.Topics) == 0 {
		return ErrIncompleteJoin.WithHint("%s", RegisterUsage)
	}
	if r.IdleTimeout < 0 || r.IdleTimeout > 0 && r.IdleTimeout < minIdleTimeout {
		return fmt.Errorf("%w idleTimeout %v: must be at least %v", topology.ErrInvalid, r.IdleTimeout, minIdleTimeout)
	}
	if err := topology.CheckName("consumer id", r.ID); err != nil {
		return err
	}
	if err := topology.CheckName("group", r.Group); err != nil {
		return err
	}
	if len(r.Topics) > maxTopics {
		return fmt.Errorf("%w topics: got %d; the limit is %d", topology.ErrInvalid, len(r.Topics), maxTopics)
	}
	for _, name := range r.Topics {
		if err := topology.CheckTopicName(name, false); err != nil {
			return err
		}
	}
	return nil
}

// ResetPolicy selects a group's offset on a partition where it has none, or one beyond the log.
type ResetPolicy uint8

// Reset policies. Brokers exchange these numbers.
const (
	ResetDefault  ResetPolicy = iota // PolarStreams': like ResetLatest, but a log's only record is delivered
	ResetLatest                      // the end of the log
	ResetEarliest                    // the start of the log
)

// Batching limits the record batches per partition in a poll response.
type Batching string

// Values of Batching.
const (
	BatchesAuto Batching = ""    // one, or as many as fit if the consumer lags
	BatchesOne  Batching = "one" // one per response
	BatchesAll  Batching = "all" // as many as fit
)

// PollOutcome says how a poll ended.
type PollOutcome string

// Poll outcomes.
const (
	PollRecords    PollOutcome = "records"
	PollEmpty      PollOutcome = "empty"
	PollUnassigned PollOutcome = "unassigned" // the member owns no partition that is led here
	PollNotLeader  PollOutcome = "not-leader" // a partition has no leader with a lease (P8)
	PollSuperseded PollOutcome = "superseded" // a newer poll of the session arrived
	PollDraining   PollOutcome = "draining"   // this broker is shutting down
)
