package client

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"
)

// Start selects where a group starts on a partition that has no committed offset.
type Start int

const (
	Earliest Start = iota // start at the oldest retained record
	Latest                // start at the end, and receive only new records
)

// CommitMode selects how a consumer commits offsets.
type CommitMode int

const (
	// AutoCommit treats a record as processed when the application asks for the next one, by
	// continuing the iteration or calling Poll again. Processed records are committed within a few
	// seconds, and by Close. The records returned last are not committed, because the application
	// may have stopped after failing on them. Call Commit before Close to avoid their redelivery.
	AutoCommit CommitMode = iota
	// ManualCommit commits only when the application calls [Consumer.Commit]. Use it to process
	// records in parallel.
	ManualCommit
)

// A ConsumerConfig configures a [Consumer]. Group and Topics are required. The zero value of any
// other field selects its default.
type ConsumerConfig struct {
	// Group names the consumer group, whose members share partitions and committed offsets.
	Group string

	// Topics lists 1 to 1000 topics. A missing topic is consumed once it is created.
	Topics []string

	// ID identifies the member and must be unique among live consumers of all groups. A member that
	// rejoins promptly with the same ID keeps its partitions. The default is Config.ClientID with a
	// random suffix.
	ID string

	// StartAt applies to partitions on which the group has no committed offset. The default is
	// Earliest.
	StartAt Start

	// StartTime, unless it is zero, replaces StartAt. A group that is new to a topic then starts at the
	// first records stored at or after that time, by the broker's clock. A restart continues at the
	// committed offsets.
	StartTime time.Time

	// Decode has the brokers convert keys and values that name a schema of the registry to JSON text; see
	// [Record.Decoded]. Such polls cost more than those of stored batches.
	Decode bool

	// Commit selects when offsets are committed. The default is AutoCommit.
	Commit CommitMode

	// MaxWait is how long Poll waits for records. The default is 10 seconds and the maximum 30
	// seconds.
	MaxWait time.Duration

	// MaxBytes limits the stored bytes per response, and must not exceed Config.MaxAnswerBytes.
	// The default is 4 MiB, or half of MaxAnswerBytes if that is less. Brokers may send less: by
	// default, their limit is 2 MiB through another broker.
	MaxBytes int

	// MaxIdle limits the processing time between requests for records. A member that exceeds it
	// leaves the group, so that its partitions are reassigned, and rejoins on its next request. The
	// default is 5 minutes. In Consume, it applies only while Concurrency calls are running.
	MaxIdle time.Duration

	// SessionTimeout is how long brokers wait for an unresponsive member, such as a killed process,
	// before reassigning its partitions. The client keeps the session alive in the background, even
	// during slow processing. The default is 45 seconds and the minimum 30 seconds. Brokers cap
	// it at their consumer-idle-timeout (2 minutes by default).
	SessionTimeout time.Duration

	// OnAssigned and OnLost, if not nil, are called with the partitions that this member gains and
	// loses, including on Close. A lost partition returns no further records. Without OnLost, those
	// already returned can still be committed, and the next owner waits up to 5 minutes for that. With
	// OnLost they are redelivered, so do not commit in it. The callbacks run one at a time and
	// must not block or close the consumer.
	OnAssigned func([]TopicPartition)
	OnLost     func([]TopicPartition)

	// The remaining fields are options of [Client.Consume] and [Client.ConsumeBatches]. [Client.Consumer]
	// rejects them.

	// Concurrency is how many calls run at a time, each on another partition. The default is 1.
	Concurrency int

	// MaxAttempts, if positive, is how often a record may fail before OnExhausted applies. Each member
	// counts for itself, in memory.
	MaxAttempts int
	OnExhausted Exhausted

	// HandlerTimeout, if positive, is the deadline of each call's context. If the handler has not returned
	// 6 seconds later, Consume continues without it: the attempt has failed, its slot is free, and its
	// partition can move to another member. The record is retried although that handler may still run.
	HandlerTimeout time.Duration

	// StopTimeout is how long running calls may continue once Consume is stopping. Their contexts are then
	// canceled, and Consume waits 6 more seconds at most. The default is 30 seconds.
	StopTimeout time.Duration

	// MaxBatchRecords limits a call of ConsumeBatches. The default is 500. A partition with fewer records
	// waits up to MaxBatchWait for more, by default not at all. Consume rejects both.
	MaxBatchRecords int
	MaxBatchWait    time.Duration
}

const (
	defaultMaxWait = 10 * time.Second
	defaultMaxIdle = 5 * time.Minute

	// defaultMaxBytes spreads the fixed cost of a poll over many records of a backlog.
	defaultMaxBytes = 4 << 20

	defaultSessionTimeout = 45 * time.Second
	minSessionTimeout     = 30 * time.Second
	maxWaitLimit          = 30 * time.Second
	maxTopics             = 1000
)

func (cfg *ConsumerConfig) check(c *Client) error {
	if err := checkName("Group", cfg.Group, 255); err != nil {
		return err
	}
	if len(cfg.Topics) == 0 || len(cfg.Topics) > maxTopics {
		return invalid("Topics: got %d; must list 1 to %d topics", len(cfg.Topics), maxTopics)
	}
	for _, t := range cfg.Topics {
		if err := checkTopic(t); err != nil {
			return err
		}
	}
	cfg.ID = cmp.Or(cfg.ID, c.cfg.ClientID+"-"+randomSuffix())
	if err := checkName("ID", cfg.ID, 255); err != nil {
		return err
	}
	if cfg.StartAt != Latest && cfg.StartAt != Earliest {
		return invalid("StartAt: %d; must be Latest or Earliest", cfg.StartAt)
	}
	if cfg.Commit != AutoCommit && cfg.Commit != ManualCommit {
		return invalid("Commit: %d; must be AutoCommit or ManualCommit", cfg.Commit)
	}
	if cfg.MaxWait < 0 || cfg.MaxWait > maxWaitLimit || cfg.MaxBytes < 0 {
		return invalid("MaxWait: %v, MaxBytes: %d; neither may be negative, and MaxWait must be at most %v", cfg.MaxWait, cfg.MaxBytes, maxWaitLimit)
	}
	if int64(cfg.MaxBytes) > c.cfg.MaxAnswerBytes {
		return invalid("MaxBytes: %d; Config.MaxAnswerBytes allows at most %d", cfg.MaxBytes, c.cfg.MaxAnswerBytes)
	}
	if cfg.MaxIdle < 0 {
		return invalid("MaxIdle: %v; must be positive, or 0 for the default", cfg.MaxIdle)
	}
	cfg.MaxBytes = cmp.Or(cfg.MaxBytes, int(min(defaultMaxBytes, c.cfg.MaxAnswerBytes/2)))
	cfg.MaxWait = cmp.Or(cfg.MaxWait, defaultMaxWait)
	if cfg.SessionTimeout != 0 && cfg.SessionTimeout < minSessionTimeout {
		return invalid("SessionTimeout: %v; must be at least %v, or 0 for the default", cfg.SessionTimeout, minSessionTimeout)
	}
	cfg.MaxIdle = cmp.Or(cfg.MaxIdle, defaultMaxIdle)
	cfg.SessionTimeout = cmp.Or(cfg.SessionTimeout, defaultSessionTimeout)
	cfg.Topics = slices.Compact(slices.Sorted(slices.Values(cfg.Topics)))
	return nil
}

// A Consumer is a member of a consumer group. Create one with [Client.Consumer], and release it
// with [Consumer.Close].
//
// It delivers the records of its assigned partitions at least once. Offsets are committed only for
// records returned to the application, and a departing member's uncommitted records go to another
// member. Each partition is delivered in order, except for nacked records, and redelivery restarts
// at the committed offset.
//
// Only one goroutine at a time may receive records with [Consumer.Records] or [Consumer.Poll]; a
// concurrent call fails with [ErrInvalid]. The other methods are safe for concurrent use.
type Consumer struct {
	c          *Client
	cfg        ConsumerConfig
	log        *slog.Logger
	feed       chan *fetchedBatch // decoded batches, in order for each source
	progressed chan struct{}      // signaled when a response has been fed completely, or a turn has ended
	done       chan struct{}      // closed by Close or by a permanent failure
	// rebalance requests a lookup of the assignment at the given broker.
	rebalance    chan target
	stop         context.CancelFunc
	stopped      chan struct{} // closed when all goroutines have returned
	leaveLock    chan struct{} // a mutex, held while Close leaves the group
	left         atomic.Bool   // Close has begun to leave; set with leaveLock held
	started      time.Time
	lastResponse atomic.Int64  // when a broker last renewed the session, in ns since started
	assignment   atomic.Value  // string: the latest Skein-Assignment
	lookingUp    atomic.Bool   // a background topic lookup is running
	sawDamage    atomic.Bool   // an unverified batch was damaged, so brokers must verify what they send
	rejoin       chan struct{} // signaled when an idle member should rejoin

	// sought holds the topics whose seek to StartTime may be half done. Only run uses it.
	sought map[string]bool

	mu          sync.Mutex
	partitions  map[TopicPartition]*partitionState
	sources     map[target]*source
	owned       []TopicPartition
	ownedSeq    uint64    // polls with a lower sequence number began before owned was set
	pollSeq     uint64    // sequence number of the latest poll
	decoding    int       // responses that have not been fed completely
	failure     error     // why done is closed; ErrClosed after Close
	receiving   bool      // a Records or Poll call is in progress
	lastReceive time.Time // when the last such call returned
	idle        bool      // MaxIdle was exceeded, so the member has left or is leaving
	cursor                // of Records and Poll
	turnQueue
}

// partitionState is a consumer's progress on one partition. Consumer.mu guards its fields.
type partitionState struct {
	TopicPartition
	durability
	origin         *origin          // the broker whose records are delivered; those of others are dropped
	response       *pendingResponse // the response from which records were last returned
	returned       int64            // records below this offset were returned
	processed      int64            // records below this offset were followed by another call
	committed      int64            // the last known committed offset, or -1
	requested      *commitTarget    // the highest commit requested since the last rewind, or nil
	minPollSeq     uint64           // records from earlier polls are dropped
	decodeFailures int              // consecutive failures to decode the batch at corruptAt
	corruptAt      int64
	commitLock     chan struct{} // a mutex, held during a commit; see withCommitLocks

	queue    []*fetchedBatch // waiting for their turns, oldest first
	buffered int             // memory of the unprocessed batches when they are decoded; 0 if there are none
	hadTurn  bool            // since buffered was last 0
	attempts attempts

	queued      int       // unreturned records in queue
	gatherUntil time.Time // ends the wait for more, and outlasts a reset; zero if none has begun
	singleCalls int       // so many records are passed one by one, to find the one that failed their batch
}

// Consumer returns a new member of a consumer group. The member registers and fetches in the
// background and retries unreachable brokers, so a broker's rejection is reported by
// [Consumer.Records] or [Consumer.Poll]. An error matches [ErrInvalid] or [ErrClosed].
func (c *Client) Consumer(cfg ConsumerConfig) (*Consumer, error) {
	if cfg.hasConsumeOptions() {
		return nil, invalid("Consumer: Concurrency, MaxAttempts, OnExhausted, HandlerTimeout and StopTimeout apply only to Consume")
	}
	if cfg.hasBatchOptions() {
		return nil, invalid("Consumer: MaxBatchRecords and MaxBatchWait apply only to ConsumeBatches")
	}
	return c.newConsumer(cfg)
}

func (c *Client) newConsumer(cfg ConsumerConfig) (*Consumer, error) {
	if err := cfg.check(c); err != nil {
		return nil, err
	}
	k := &Consumer{
		c: c, cfg: cfg, log: c.log.With("group", cfg.Group, "consumer", cfg.ID),
		feed: make(chan *fetchedBatch), progressed: make(chan struct{}, 1), done: make(chan struct{}), rebalance: make(chan target, 1),
		stopped: make(chan struct{}), leaveLock: make(chan struct{}, 1),
		started: time.Now(), lastReceive: time.Now(), rejoin: make(chan struct{}, 1),
		partitions: map[TopicPartition]*partitionState{}, sources: map[target]*source{},
		sought:    map[string]bool{},
		turnQueue: turnQueue{running: map[*partitionState]*cursor{}},
	}
	ctx, stop := context.WithCancel(c.tasks.ctx)
	k.stop = stop
	started := c.tasks.start(func(context.Context) {
		defer close(k.stopped)
		defer stop()
		k.run(ctx)
		k.fail(fmt.Errorf("client: consumer: %w", ErrClosed)) // the client was closed
	})
	if !started {
		return nil, fmt.Errorf("client: consumer: %w", ErrClosed)
	}
	c.mu.Lock()
	c.consumers[k] = struct{}{}
	c.mu.Unlock()
	return k, nil
}

func (k *Consumer) importantLog() *slog.Logger { return k.c.importantLog().With("group", k.cfg.Group) }

// ID returns the member's ID: [ConsumerConfig.ID], or the generated default.
func (k *Consumer) ID() string { return k.cfg.ID }

// Assignment returns the member's last known partitions, sorted by topic and partition. It returns
// nil before the first assignment is known and after the member has left its group.
func (k *Consumer) Assignment() []TopicPartition {
	k.mu.Lock()
	defer k.mu.Unlock()
	return slices.Clone(k.owned)
}

// closeGrace is the time that Close allows itself if its context is already done.
const closeGrace = 3 * time.Second

// Close leaves the group. With [AutoCommit] it first durably commits the processed records.
// Uncommitted records are redelivered to the next owner of their partition. An error means that
// some offsets may not be committed, or that the member stays in the group until its session times
// out; it delivers no more records regardless. If ctx is already done, for example because it ended
// the iteration, Close allows itself 3 seconds.
//
// Later calls return nil once the first has finished. From OnAssigned or OnLost, Close returns an
// error that matches [ErrInvalid] and closes nothing.
func (k *Consumer) Close(ctx context.Context) error {
	if k.c.callbacks.owner() == k {
		return errInCallback("Consumer.Close")
	}
	if ctx.Err() != nil {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(context.WithoutCancel(ctx), closeGrace)
		defer cancel()
	}
	k.fail(fmt.Errorf("client: consumer: %w", ErrClosed))
	k.stop()
	select {
	case <-k.stopped:
	case <-ctx.Done():
		return fmt.Errorf("client: close consumer: %w", ctx.Err())
	}
	select {
	case k.leaveLock <- struct{}{}:
	case <-ctx.Done():
		return fmt.Errorf("client: close consumer: %w", ctx.Err())
	}
	err := k.commitAndLeave(ctx)
	<-k.leaveLock
	k.loseAll()
	return err
}

// commitAndLeave commits and leaves the group on its first call. The caller holds leaveLock.
func (k *Consumer) commitAndLeave(ctx context.Context) error {
	if k.left.Swap(true) {
		return nil
	}
	k.c.mu.Lock()
	delete(k.c.consumers, k)
	k.c.mu.Unlock()
	var failed error
	switch {
	case k.hasHandler():
		// Records that a seek, a skip or a failover has revoked are no failure of Consume.
		failed = k.commitProcessed(ctx, nil)
		wasRevoked := errors.Is(failed, errRevoked) || isStatus(failed, http.StatusConflict)
		if wasRevoked && !errors.Is(failed, ErrUnavailable) {
			k.importantLog().Warn("handled records were revoked, and may be delivered again", "error", failed)
			failed = nil
		}
	case k.cfg.Commit == AutoCommit:
		k.mu.Lock()
		owed := k.processedProgress()
		k.mu.Unlock()
		failed = k.settleCommit(owed, k.commitProcessed(ctx, nil))
	}
	return errors.Join(failed, k.goodbye(ctx))
}

// fail stops the delivery of records with err, unless it has already stopped.
func (k *Consumer) fail(err error) {
	k.mu.Lock()
	isFirst := k.failure == nil
	if isFirst {
		k.failure = err
		close(k.done)
	}
	k.mu.Unlock()
	if isFirst && !errors.Is(err, ErrClosed) {
		k.log.Error("the consumer is stopping after a permanent failure", "error", err)
	}
}

// stateOf returns the state of a partition, creating it if needed. topic must be one of cfg.Topics.
// The caller holds mu.
func (k *Consumer) stateOf(topic string, partition int32) *partitionState {
	at := TopicPartition{topic, partition}
	p := k.partitions[at]
	if p == nil {
		p = &partitionState{TopicPartition: at, returned: -1, processed: -1, committed: -1, commitLock: make(chan struct{}, 1)}
		k.partitions[at] = p
	}
	return p
}

// topicName returns the element of cfg.Topics that equals name, which saves an allocation per
// response.
func (k *Consumer) topicName(name []byte) (string, bool) {
	i, ok := slices.BinarySearchFunc(k.cfg.Topics, name, func(t string, name []byte) int { return strings.Compare(t, string(name)) })
	if !ok {
		return "", false
	}
	return k.cfg.Topics[i], true
}
