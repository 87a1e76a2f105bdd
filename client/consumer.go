package client

import (
	"cmp"
	"context"
	"crypto/rand"
	"encoding/hex"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"
)

// Start selects where a group starts on a partition that has no committed offset.
type Start int

const (
	Latest   Start = iota // only new records
	Earliest              // the oldest retained record
)

// CommitMode selects how a consumer commits offsets.
type CommitMode int

const (
	// AutoCommit treats records as processed when the application asks for more, by continuing the
	// iteration or calling Poll again. They are committed shortly afterwards, at the latest by
	// Close. The records returned last are not committed, because the application may have stopped
	// after failing on them. Call Commit before Close to avoid their redelivery.
	AutoCommit CommitMode = iota
	// ManualCommit commits only when the application calls Commit.
	ManualCommit
)

// ConsumerConfig configures a [Consumer]. Group and Topics are required. Zero values select the
// defaults.
type ConsumerConfig struct {
	Group  string   // members of a group share its partitions and committed offsets
	Topics []string // a missing topic is consumed once it is created
	// ID identifies the member and must be unique among live consumers of all groups. A member that
	// rejoins promptly with the same ID keeps its partitions. The default is Config.ClientID with a
	// random suffix.
	ID      string
	StartAt Start
	Commit  CommitMode

	MaxWait  time.Duration // how long Poll and each fetch wait for records; default 10s, max 30s
	MaxBytes int           // stored bytes per response; default 2 MiB, the brokers' default limit

	// MaxIdle limits the processing time between requests for records. A member that exceeds it
	// leaves the group, so that its partitions are reassigned, and rejoins on its next request. The
	// default is 5m.
	MaxIdle time.Duration

	// SessionTimeout is how long brokers wait for an unresponsive member, such as a killed process,
	// before reassigning its partitions. The client keeps the session alive in the background, even
	// during slow processing. The default is 45s and the minimum 30s. Brokers cap it at their
	// consumer-idle-timeout (2 minutes by default).
	SessionTimeout time.Duration

	// OnAssigned and OnLost report partitions that this member gains and loses, including on Close.
	// Do not commit in OnLost: the next owner may already have started. The callbacks run one at a
	// time and must not block or close the consumer.
	OnAssigned func([]TopicPartition)
	OnLost     func([]TopicPartition)
}

const (
	defaultMaxWait = 10 * time.Second
	defaultMaxIdle = 5 * time.Minute

	defaultSessionTimeout = 45 * time.Second
	leastSessionTimeout   = 30 * time.Second
	mostMaxWait           = 30 * time.Second
	mostTopics            = 1000
)

func (cfg *ConsumerConfig) check(c *Client) error {
	if err := checkName("Group", cfg.Group, 255); err != nil {
		return err
	}
	if len(cfg.Topics) == 0 || len(cfg.Topics) > mostTopics {
		return invalid("Topics: got %d; must list 1 to %d topics", len(cfg.Topics), mostTopics)
	}
	for _, t := range cfg.Topics {
		if err := checkTopic(t); err != nil {
			return err
		}
	}
	if cfg.ID == "" {
		var random [4]byte
		_, _ = rand.Read(random[:]) // never fails
		cfg.ID = c.cfg.ClientID + "-" + hex.EncodeToString(random[:])
	}
	if err := checkName("ID", cfg.ID, 255); err != nil {
		return err
	}
	if cfg.StartAt != Latest && cfg.StartAt != Earliest {
		return invalid("StartAt: %d; must be Latest or Earliest", cfg.StartAt)
	}
	if cfg.Commit != AutoCommit && cfg.Commit != ManualCommit {
		return invalid("Commit: %d; must be AutoCommit or ManualCommit", cfg.Commit)
	}
	if cfg.MaxWait < 0 || cfg.MaxWait > mostMaxWait || cfg.MaxBytes < 0 {
		return invalid("MaxWait: %v, MaxBytes: %d; neither may be negative, and MaxWait must be at most %v", cfg.MaxWait, cfg.MaxBytes, mostMaxWait)
	}
	if int64(cfg.MaxBytes) > c.cfg.MaxAnswerBytes {
		return invalid("MaxBytes: %d; Config.MaxAnswerBytes allows at most %d", cfg.MaxBytes, c.cfg.MaxAnswerBytes)
	}
	if cfg.MaxIdle < 0 {
		return invalid("MaxIdle: %v; must be positive, or 0 for the default", cfg.MaxIdle)
	}
	cfg.MaxWait = cmp.Or(cfg.MaxWait, defaultMaxWait)
	if cfg.SessionTimeout != 0 && cfg.SessionTimeout < leastSessionTimeout {
		return invalid("SessionTimeout: %v; must be at least %v, or 0 for the default", cfg.SessionTimeout, leastSessionTimeout)
	}
	cfg.MaxIdle = cmp.Or(cfg.MaxIdle, defaultMaxIdle)
	cfg.SessionTimeout = cmp.Or(cfg.SessionTimeout, defaultSessionTimeout)
	cfg.Topics = slices.Clone(cfg.Topics)
	slices.Sort(cfg.Topics)
	cfg.Topics = slices.Compact(cfg.Topics)
	return nil
}

// Consumer is a member of a consumer group. It delivers the records of its assigned partitions at
// least once. Offsets are committed only for records returned to the application, and a departing
// member's uncommitted records go to another member. Each partition is delivered in order, and
// redelivery restarts at the committed offset.
//
// Only one goroutine at a time may receive records with [Consumer.Records] or [Consumer.Poll]; a
// concurrent call fails. The other methods are safe for concurrent use.
type Consumer struct {
	c    *Client
	cfg  ConsumerConfig
	log  *slog.Logger
	feed chan *chunk   // from the sources, each in its order
	read chan struct{} // gets an element when an answer was handed on to the end
	ends chan struct{} // closed with the consumer, or when it has failed for good
	// rebalance asks for a look at the assignment, at that broker.
	rebalance chan target
	stop      context.CancelFunc
	stopped   chan struct{} // closed when all that was started has ended
	leaving   chan struct{} // holds an element while a Close says goodbye
	left      atomic.Bool   // one says it, or has; set with a place in leaving
	begun     time.Time
	heard     atomic.Int64  // when a broker answered a poll last, ns since begun
	looking   atomic.Bool   // topics are looked up in the background
	sawDamage atomic.Bool   // an unverified batch was damaged, so brokers must verify what they send
	back      chan struct{} // gets an element when a member that is away is to come back

	mu      sync.Mutex
	places  map[TopicPartition]*place
	sources map[target]*source
	cur     *chunk   // being handed out
	given   []*chunk // handed out to the end, and no call has followed
	owned   []TopicPartition
	tick    uint64    // numbers the polls
	reading int       // answers that are not handed on to the end
	failure error     // why ends is closed; ErrClosed for Close
	taking  bool      // a call waits for records, or is about to return some
	took    time.Time // when the last one returned
	away    bool      // it has left the group, or is about to, since nobody calls
}

// place is where a consumer stands on a partition. Its fields are under Consumer.mu.
type place struct {
	TopicPartition
	durability
	giver     *giver    // whose records are delivered; what another one has left is dropped
	from      *held     // the answer that was handed out last, of this place
	handed    int64     // records below were handed out
	followed  int64     // and another call came after them
	committed int64     // as far as is known; -1 when it is not
	asked     *position // the highest that a commit asked for since the records were delivered; nil: none
	void      uint64    // records of polls before this tick are not delivered any more
	corrupt   int       // failures to read what is stored at corruptAt, in a row
	corruptAt int64
	turn      chan struct{} // not under mu: holds an element while a commit is under way, see inTurn
}

// Consumer returns a group member that registers and fetches in the background, retrying
// unreachable brokers. Errors wrap [ErrInvalid] for a bad configuration, or [ErrClosed].
func (c *Client) Consumer(cfg ConsumerConfig) (*Consumer, error) {
	if err := cfg.check(c); err != nil {
		return nil, err
	}
	k := &Consumer{
		c: c, cfg: cfg, log: c.log.With("group", cfg.Group, "consumer", cfg.ID),
		feed: make(chan *chunk), read: make(chan struct{}, 1), ends: make(chan struct{}), rebalance: make(chan target, 1),
		stopped: make(chan struct{}), leaving: make(chan struct{}, 1),
		begun: time.Now(), took: time.Now(), back: make(chan struct{}, 1),
		places: map[TopicPartition]*place{}, sources: map[target]*source{},
	}
	started := make(chan context.CancelFunc, 1)
	if !c.tasks.start(func(ctx context.Context) {
		defer close(k.stopped)
		ctx, cancel := context.WithCancel(ctx)
		defer cancel()
		started <- cancel
		k.run(ctx)
		k.fail(fmt.Errorf("client: consumer: %w", ErrClosed)) // with the client
	}) {
		return nil, fmt.Errorf("client: consumer: %w", ErrClosed)
	}
	k.stop = <-started
	c.mu.Lock()
	c.consumers[k] = struct{}{}
	c.mu.Unlock()
	return k, nil
}

// ID returns the member ID.
func (k *Consumer) ID() string { return k.cfg.ID }

// Assignment returns the member's last known partitions in sorted order. It returns nil before the
// first response from a broker.
func (k *Consumer) Assignment() []TopicPartition {
	k.mu.Lock()
	defer k.mu.Unlock()
	return slices.Clone(k.owned)
}

// closeGrace is how long Close takes though its context has ended.
const closeGrace = 3 * time.Second

// Close leaves the group. With [AutoCommit] it first durably commits the processed records.
// Uncommitted records are redelivered to the next owner of their partition. An error means that
// some offsets may not be committed; the consumer is closed regardless. If ctx is already done, for
// example because it ended the iteration, Close allows itself 3 seconds.
//
// Later calls return nil once the first has finished. From OnAssigned or OnLost, Close returns
// [ErrInvalid] and closes nothing.
func (k *Consumer) Close(ctx context.Context) error {
	if k.c.callers.whom() == k {
		return errWithin("Consumer.Close")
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
	case k.leaving <- struct{}{}:
	case <-ctx.Done():
		return fmt.Errorf("client: close consumer: %w", ctx.Err())
	}
	err := k.sayGoodbye(ctx)
	<-k.leaving
	k.loseAll()
	return err
}

// sayGoodbye commits and leaves the group, once. The caller has a place in leaving.
func (k *Consumer) sayGoodbye(ctx context.Context) error {
	if k.left.Swap(true) {
		return nil
	}
	k.c.mu.Lock()
	delete(k.c.consumers, k)
	k.c.mu.Unlock()
	var failed error
	if k.cfg.Commit == AutoCommit {
		k.mu.Lock()
		owed := k.processedProgress()
		k.mu.Unlock()
		failed = k.settleCommit(owed, k.commitFollowed(ctx, nil))
	}
	return errors.Join(failed, k.goodbye(ctx))
}

// fail ends the taking of records with err, unless it has ended before.
func (k *Consumer) fail(err error) bool {
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.failure != nil {
		return false
	}
	k.failure = err
	close(k.ends)
	return true
}

// place is that of a partition; topic is one of the configuration. The caller holds mu.
func (k *Consumer) place(topic string, partition int32) *place {
	at := TopicPartition{topic, partition}
	p := k.places[at]
	if p == nil {
		p = &place{TopicPartition: at, handed: -1, followed: -1, committed: -1, turn: make(chan struct{}, 1)}
		k.places[at] = p
	}
	return p
}

// topicName is the name as a string of the configuration, so that none is made for each answer.
func (k *Consumer) topicName(name []byte) (string, bool) {
	i, ok := slices.BinarySearchFunc(k.cfg.Topics, name, func(t string, name []byte) int { return strings.Compare(t, string(name)) })
	if !ok {
		return "", false
	}
	return k.cfg.Topics[i], true
}
