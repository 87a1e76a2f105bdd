package kafkagroups

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/google/uuid"
	"github.com/skeinmq/skein/internal/base/wait"
	"github.com/skeinmq/skein/internal/consuming/kafkagroups/groupmachine"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/interbroker/call"
	"github.com/skeinmq/skein/internal/replication/statelog"
)

const (
	initialDelay  = 500 * time.Millisecond
	snapshotBytes = 2 << 20
	writeTimeout  = 5 * time.Second
	sweepInterval = 10 * time.Minute
	expiryGrace   = time.Hour // after a load, so that consumers can return from an outage
)

type shard = statelog.Shard[*groupmachine.Machine]

// Coordinator implements core.KafkaGroups. It is safe for concurrent use.
type Coordinator struct {
	cfg   *Config
	pools *pools
	logs  *statelog.Driver[*groupmachine.Machine]
	calls peerCalls

	regexes regexCache
}

// New returns a Coordinator, which serves while Run is running.
func New(cfg Config) *Coordinator {
	if cfg.ExpiryTime == nil {
		cfg.ExpiryTime = func(time.Duration) time.Time { return time.Now() }
	}
	if cfg.Retention == nil {
		cfg.Retention = func() (time.Duration, bool) { return 0, true }
	}
	co := &Coordinator{cfg: &cfg}
	co.logs = statelog.New(cfg.Config, statelog.Spec[*groupmachine.Machine]{
		Topic: topology.GroupsTopic, New: co.newMachine,
	})
	co.regexes.list = func() []topology.Topic { return cfg.Topics.List() }
	co.regexes.running = newMatchPool()
	co.regexes.running.Register(cfg.Registerer)
	co.pools, co.calls = newPools(&cfg, co.fullestShard), newPeerCalls(co)
	return co
}

func (co *Coordinator) newMachine(partition topology.Partition) *groupmachine.Machine {
	return groupmachine.New(groupmachine.Config{
		NewID: uuid.NewString, TopicDeleted: co.cfg.TopicDeleted, LookUpTopic: co.lookUpTopic,
		InitialDelay: initialDelay, SnapshotBytes: snapshotBytes,
		MaxBytes: co.pools.shardBytes, Members: co.pools.members,
		Rejected: func(pool groupmachine.Pool, principal string) { co.pools.rejected(pool, partition, principal) },
	})
}

func (co *Coordinator) fullestShard() (bytes int64) {
	for _, s := range co.logs.Shards() {
		bytes = max(bytes, s.Bytes())
	}
	return bytes
}

// Run writes changes and expires members and groups until ctx ends.
func (co *Coordinator) Run(ctx context.Context) error {
	var wg sync.WaitGroup
	defer wg.Wait()
	wg.Go(func() { co.logs.Run(ctx) })
	for wait.Sleep(ctx, co.untilSweep()) {
		for _, s := range co.logs.Shards() {
			_ = s.With(ctx, co.sweep) // fails for a shard that this broker cannot serve
			if co.cfg.TxnKnown != nil {
				co.abortLostTxns(ctx, s)
			}
		}
	}
	return nil
}

func (co *Coordinator) untilSweep() time.Duration {
	retention, _ := co.cfg.Retention()
	return min(sweepInterval, cmp.Or(retention/4, sweepInterval))
}

// sweep removes expired state.
func (co *Coordinator) sweep(m *groupmachine.Machine) {
	var expireBefore time.Time
	retention, confirmed := co.cfg.Retention()
	if confirmed && retention > 0 && time.Since(m.Started()) > min(retention, expiryGrace) {
		expireBefore = co.cfg.ExpiryTime(retention).Add(-retention)
	}
	m.Sweep(time.Now(), expireBefore)
}

// change submits a client's request that waits only for the log, not for other members.
func change[T any](ctx context.Context, s *shard, c core.Caller, submit func(*groupmachine.Machine, groupmachine.Reply[T])) (T, error) {
	ctx, cancel := context.WithTimeout(ctx, writeTimeout)
	defer cancel()
	return statelog.Request(ctx, s, c.Received, submit)
}

// query is like change, for a request that any generation may serve.
func query[T any](ctx context.Context, s *shard, submit func(*groupmachine.Machine, groupmachine.Reply[T])) (T, error) {
	return change(ctx, s, core.Caller{}, submit)
}

// FindCoordinator implements core.KafkaGroups.
func (co *Coordinator) FindCoordinator(_ context.Context, _ core.Caller, group string) (topology.Ordinal, error) {
	return co.logs.ShardOf(group).Leader()
}

// checkName reports whether a request may create or use a Kafka group with this name.
func (co *Coordinator) checkName(ctx context.Context, group string) error {
	if err := core.CheckKafkaGroupID(group); err != nil {
		return err
	}
	if exists, err := co.exists(ctx, group); err != nil || exists {
		return err
	}
	return co.cfg.CheckName(ctx, group)
}

// untilDraining returns a context that also ends when the caller's listener shuts down.
func untilDraining(ctx context.Context, c core.Caller) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithCancel(ctx)
	go func() {
		select {
		case <-c.Draining:
			cancel()
		case <-ctx.Done():
		}
	}()
	return ctx, cancel
}

// Join implements core.KafkaGroups.
func (co *Coordinator) Join(ctx context.Context, c core.Caller, r core.KafkaJoin) (core.KafkaJoined, error) {
	if err := co.checkName(ctx, r.Group); err != nil {
		return core.KafkaJoined{}, err
	}
	ctx, cancel := untilDraining(ctx, c)
	defer cancel()
	return statelog.Request(ctx, co.logs.ShardOf(r.Group), c.Received, func(m *groupmachine.Machine, reply groupmachine.Reply[core.KafkaJoined]) {
		m.Join(time.Now(), c.Principal, r, reply)
	})
}

// Sync implements core.KafkaGroups.
func (co *Coordinator) Sync(ctx context.Context, c core.Caller, r core.KafkaSync) (core.KafkaSynced, error) {
	if err := core.CheckKafkaGroupID(r.Group); err != nil {
		return core.KafkaSynced{}, err
	}
	ctx, cancel := untilDraining(ctx, c)
	defer cancel()
	return statelog.Request(ctx, co.logs.ShardOf(r.Group), c.Received, func(m *groupmachine.Machine, reply groupmachine.Reply[core.KafkaSynced]) {
		m.Sync(time.Now(), c.Principal, r, reply)
	})
}

// Heartbeat implements core.KafkaGroups.
func (co *Coordinator) Heartbeat(ctx context.Context, _ core.Caller, s core.KafkaSession) error {
	if err := core.CheckKafkaGroupID(s.Group); err != nil {
		return err
	}
	_, err := query(ctx, co.logs.ShardOf(s.Group), func(m *groupmachine.Machine, reply groupmachine.Reply[struct{}]) {
		m.Heartbeat(time.Now(), s, reply)
	})
	return err
}

// Leave implements core.KafkaGroups.
func (co *Coordinator) Leave(ctx context.Context, c core.Caller, group string, members []core.KafkaIdentity) ([]error, error) {
	if err := core.CheckKafkaGroupID(group); err != nil {
		return nil, err
	}
	return change(ctx, co.logs.ShardOf(group), c, func(m *groupmachine.Machine, reply groupmachine.Reply[[]error]) {
		m.Leave(time.Now(), group, members, reply)
	})
}

// ListGroups implements core.KafkaGroups. Clients add up the lists of the brokers that are up, and
// would take a range without a leader for one without groups. While there is one, this broker's groups
// come with topology.ErrUnavailable.
func (co *Coordinator) ListGroups(ctx context.Context, _ core.Caller) ([]core.KafkaGroup, error) {
	before := co.cfg.Ring.Leaders()
	leaderless := call.Retry(ctx, call.Read, electionWait, func(bool) error {
		if call.LedBy(co.cfg.Ring, call.NoLeader).HoldPartOf(&topology.GroupsTopic) {
			return fmt.Errorf("%w: some groups have no coordinator", topology.ErrUnavailable)
		}
		return nil
	})
	groups, err := collect(ctx, co.logs.Shards(), (*groupmachine.Machine).List)
	return groups, cmp.Or(err, leaderless, co.checkCoordinatorsWereAsked(before))
}

// checkCoordinatorsWereAsked fails if groups have moved to a broker that led no range when the request
// arrived. The client may not have known that broker, and so have left it out.
func (co *Coordinator) checkCoordinatorsWereAsked(before []call.Leader) error {
	for _, now := range co.cfg.Ring.Leaders() {
		wasLeader := slices.ContainsFunc(before, func(l call.Leader) bool { return l.Broker == now.Broker })
		if !wasLeader && (call.Ranges{now.Range}).HoldPartOf(&topology.GroupsTopic) {
			return fmt.Errorf("%w: some groups have just moved to another broker", topology.ErrUnavailable)
		}
	}
	return nil
}

// collect concatenates the replies of those shards that this broker leads. After an error it still
// returns the replies of the others.
func collect[T any](ctx context.Context, shards []*shard, submit func(*groupmachine.Machine, groupmachine.Reply[[]T])) (all []T, failed error) {
	for _, s := range shards {
		if !s.IsLeader() {
			continue
		}
		part, err := query(ctx, s, submit)
		if all = append(all, part...); err != nil && !errors.Is(err, topology.ErrNotLeader) {
			failed = err
		}
	}
	return all, failed
}

// Describe implements core.KafkaGroups.
func (co *Coordinator) Describe(ctx context.Context, _ core.Caller, group string) (core.KafkaGroup, error) {
	return query(ctx, co.logs.ShardOf(group), func(m *groupmachine.Machine, reply groupmachine.Reply[core.KafkaGroup]) {
		m.Describe(group, reply)
	})
}

// Delete implements core.KafkaGroups.
func (co *Coordinator) Delete(ctx context.Context, c core.Caller, group string) error {
	_, err := change(ctx, co.logs.ShardOf(group), c, func(m *groupmachine.Machine, reply groupmachine.Reply[struct{}]) {
		m.Delete(group, reply)
	})
	return err
}

// resolve calls fn for each entry without an error whose partition exists, and fails the others.
func (co *Coordinator) resolve(ctx context.Context, offsets []core.KafkaOffset, fn func(*core.KafkaOffset, topology.LogID)) error {
	ctx, cancel := context.WithTimeout(ctx, writeTimeout)
	defer cancel()
	topics := map[string]topology.Topic{}
	var lookup core.PartitionLookup
	for i := range offsets {
		o := &offsets[i]
		if o.Err != nil {
			continue
		}
		t, seen := topics[o.Topic]
		if !seen {
			found, err := co.cfg.Topics.Find(ctx, o.Topic)
			if err == nil {
				t = found
			} else if !errors.Is(err, topology.ErrUnknownTopic) && !errors.Is(err, topology.ErrInvalid) {
				return fmt.Errorf("%w: %v", topology.ErrUnavailable, err)
			}
			topics[o.Topic] = t
		}
		err := lookup.Resolve(ctx, co.cfg.Topics, &t, o.Partition)
		switch {
		case errors.Is(err, topology.ErrUnknownTopic):
			o.Err = topology.ErrUnknownTopic
		case err != nil:
			return err
		default:
			fn(o, t.Log(o.Partition))
		}
	}
	return nil
}

func partitionOf(o *core.KafkaOffset) groupmachine.Partition {
	return groupmachine.Partition{Topic: o.Topic, Index: o.Partition}
}

// CommitOffsets implements core.KafkaGroups.
func (co *Coordinator) CommitOffsets(ctx context.Context, c core.Caller, s core.KafkaSession, offsets []core.KafkaOffset) error {
	if s.MemberID == "" && s.ClientHost != "" { // from a Kafka client, and possibly a tool
		err := co.countBack(ctx, offsets)
		if err != nil {
			return err
		}
	}
	isFromBroker := s.MemberID == "" && s.ClientHost == "" // a seek
	return co.commit(ctx, c, s.Group, offsets, func(m *groupmachine.Machine, valid []groupmachine.Offset, reply groupmachine.Reply[map[groupmachine.Partition]bool]) {
		if isFromBroker {
			for i := range valid {
				valid[i].Start = 0 // as in a native group, only a consumer's commit records an overrun
			}
		}
		m.Commit(time.Now(), c.Principal, s, valid, reply)
	})
}

// ImportOffsets is CommitOffsets for a link or a restore. The offsets are marked as imported until
// the next commit.
func (co *Coordinator) ImportOffsets(ctx context.Context, group string, offsets []core.KafkaOffset) error {
	var broker core.Caller
	return co.commit(ctx, broker, group, offsets, func(m *groupmachine.Machine, valid []groupmachine.Offset, reply groupmachine.Reply[map[groupmachine.Partition]bool]) {
		for i := range valid {
			valid[i].Imported = true
			valid[i].Start = 0 // only a consumer's commit records an overrun
		}
		m.Commit(time.Now(), broker.Principal, core.KafkaSession{Group: group, Generation: -1}, valid, reply)
	})
}

// commit submits the valid offsets, and sets Err in the others and in those that the machine rejects.
func (co *Coordinator) commit(ctx context.Context, c core.Caller, group string, offsets []core.KafkaOffset,
	submit func(*groupmachine.Machine, []groupmachine.Offset, groupmachine.Reply[map[groupmachine.Partition]bool])) error {
	if err := co.checkName(ctx, group); err != nil {
		return err
	}
	var valid []groupmachine.Offset
	err := co.resolve(ctx, offsets, func(o *core.KafkaOffset, log topology.LogID) {
		if len(o.Metadata) > groupmachine.MaxMetadataBytes {
			o.Err = core.ErrMetadataTooLarge
			return
		}
		stored := groupmachine.Offset{Partition: partitionOf(o), TopicID: log.Topic, Offset: o.Offset, LeaderEpoch: o.LeaderEpoch, Metadata: []byte(o.Metadata)}
		if end := co.cfg.HighWatermark(log); end >= o.Offset { // otherwise this broker has no current replica
			stored.End = end
		}
		if co.cfg.LogStart != nil {
			stored.Start = co.cfg.LogStart(log)
		}
		valid = append(valid, stored)
	})
	if err != nil {
		return err
	}
	rejected, err := change(ctx, co.logs.ShardOf(group), c, func(m *groupmachine.Machine, reply groupmachine.Reply[map[groupmachine.Partition]bool]) {
		submit(m, valid, reply)
	})
	for i := range offsets {
		if o := &offsets[i]; o.Err == nil && rejected[partitionOf(o)] {
			o.Err = core.ErrOffsetsFull
		}
	}
	return err
}

// FetchOffsets implements core.KafkaGroups.
func (co *Coordinator) FetchOffsets(ctx context.Context, _ core.Caller, q core.KafkaOffsetQuery, offsets []core.KafkaOffset) ([]core.KafkaOffset, error) {
	var partitions []groupmachine.Partition
	if offsets != nil {
		partitions = make([]groupmachine.Partition, len(offsets))
	}
	for i := range offsets {
		partitions[i] = partitionOf(&offsets[i])
	}
	stored, err := query(ctx, co.logs.ShardOf(q.Group), func(m *groupmachine.Machine, reply groupmachine.Reply[[]groupmachine.Fetched]) {
		m.Fetch(q, partitions, reply)
	})
	list := make([]core.KafkaOffset, len(stored))
	for i, o := range stored {
		list[i] = core.KafkaOffset{Topic: o.Topic, Partition: o.Index, Offset: o.Offset, LeaderEpoch: o.LeaderEpoch, Metadata: string(o.Metadata)}
		if offsets != nil && offsets[i].Err != nil {
			list[i] = offsets[i]
		} else if o.Unstable {
			list[i].Err = core.ErrUnstableOffset
		} else {
			co.skipMargin(&list[i], o.TopicID)
		}
	}
	return list, err
}

// DeleteOffsets implements core.KafkaGroups.
func (co *Coordinator) DeleteOffsets(ctx context.Context, c core.Caller, group string, offsets []core.KafkaOffset) error {
	if err := core.CheckKafkaGroupID(group); err != nil {
		return err
	}
	var partitions []groupmachine.Partition
	err := co.resolve(ctx, offsets, func(o *core.KafkaOffset, _ topology.LogID) { partitions = append(partitions, partitionOf(o)) })
	if err != nil {
		return err
	}
	subscribed, err := change(ctx, co.logs.ShardOf(group), c, func(m *groupmachine.Machine, reply groupmachine.Reply[map[string]bool]) {
		m.DeleteOffsets(group, partitions, reply)
	})
	for i, o := range offsets {
		if o.Err == nil && subscribed[o.Topic] {
			offsets[i].Err = core.ErrSubscribed
		}
	}
	return err
}
