// Package clusterview is what the consuming packages know of the cluster: its topics, who leads each
// partition, and how to call the other brokers. It keeps no state.
//
// A broker's knowledge of a partition has three strengths. One that Leads may write the partition's
// internal logs. One that HoldsLease may also serve groups (P8). Only a Confirmed read may report
// that an offset does not exist yet (P12).
package clusterview

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/google/uuid"
	"github.com/rs/zerolog"

	"github.com/skeinmq/skein/internal/base/wait"
	"github.com/skeinmq/skein/internal/consuming/fetch"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/token"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/data"
)

// Config configures a View. All interfaces are required; any other zero field selects its default.
type Config struct {
	Self       topology.Ordinal
	Topics     Topics
	Logs       Logs
	Leadership Leadership
	Lease      Lease
	Quorum     Quorum
	Leaders    Leaders
	Peers      Peers

	// CanGrow means that brokers can be added while this one runs.
	CanGrow bool
	// Impaired reports whether a peer is far slower than the others (O22); nil means that none is.
	Impaired func(topology.Ordinal) bool

	RetryTimeout time.Duration  // wait for a leader (seek) or a quorum (registration); default 4s
	PeerTimeout  time.Duration  // for broadcasts to peers; default 1s
	Logger       zerolog.Logger // the zero Logger discards
}

// Topics is the topic catalog, without deleted topics. Only the methods that take a context may block.
type Topics interface {
	core.PartitionFinder
	Lookup(name string) (topology.Topic, bool)
	ByID(id uuid.UUID) (topology.Topic, bool)
	List() []topology.Topic
	// Find asks the leader of the name before it returns topology.ErrUnknownTopic (T2).
	Find(ctx context.Context, name string) (topology.Topic, error)
	// Fetch returns nil once the catalog has the topic or its tombstone. The name may be empty.
	Fetch(ctx context.Context, id uuid.UUID, name string) error
}

// Logs is this broker's record store.
type Logs interface {
	fetch.Logs
	// OnAdvance registers a high watermark callback. It must be called before the store runs.
	OnAdvance(fn func(log topology.LogID, highWatermark topology.Offset))
}

// Leadership returns the generation version in which this broker leads the range that contains start.
//
// Errors: topology.ErrNotLeader, topology.ErrUnavailable.
type Leadership interface {
	Lead(start token.Token) (topology.Version, error)
}

// Lease checks that this broker holds the leader's lease, which serving groups requires (P8).
//
// Errors: topology.ErrNotLeader if another broker leads, topology.ErrUnavailable without a lease.
type Lease interface {
	Serve(start token.Token) (topology.Version, error)
}

// Quorum consults the replicas of the range that contains start (P12). All errors match
// topology.ErrUnavailable.
type Quorum interface {
	// Confirm returns nil if this broker leads the range and knows of every write that was
	// acknowledged before since. A lease alone does not prove that.
	Confirm(ctx context.Context, start token.Token, since time.Time) error
	// LogStart returns the highest start of log on enough peers to form a majority with this broker.
	LogStart(ctx context.Context, log topology.LogID, start token.Token) (topology.Offset, error)
}

// Leaders locates the range that contains start. Leader returns topology.ErrUnavailable while the
// range has no leader.
type Leaders interface {
	Leader(start token.Token) (topology.Ordinal, error)
	// Replicas returns every broker known to replicate any range, including brokers that are down.
	Replicas() []topology.Ordinal
	// Copies reports whether this broker replicates the range. A former replica may still have old
	// records but receives no new ones.
	Copies(start token.Token) bool
}

// View is this broker's view of the cluster. It is immutable.
type View struct{ Config }

// New validates cfg and returns a View.
func New(cfg Config) (*View, error) {
	if slices.Contains([]any{cfg.Topics, cfg.Logs, cfg.Leadership, cfg.Lease, cfg.Quorum, cfg.Leaders, cfg.Peers}, nil) {
		return nil, errors.New("clusterview: all interfaces of Config are required")
	}
	cfg.RetryTimeout, cfg.PeerTimeout = cmp.Or(cfg.RetryTimeout, 4*time.Second), cmp.Or(cfg.PeerTimeout, time.Second)
	return &View{cfg}, nil
}

// FindTopic returns the topic with the given name, which may be internal. It asks the leader of the
// name before it reports that a topic does not exist (T2).
func (v *View) FindTopic(ctx context.Context, name string) (topology.Topic, error) {
	if err := topology.CheckTopicName(name, true); err != nil {
		return topology.Topic{}, err
	}
	if name == topology.TopicsTopic.Name {
		return topology.TopicsTopic, nil
	}
	return v.Topics.Find(ctx, name)
}

// FindPartition is FindTopic for a request that also names a partition; see core.PartitionFinder.
func (v *View) FindPartition(ctx context.Context, name string, p topology.Partition) (topology.Topic, error) {
	t, err := v.FindTopic(ctx, name)
	if err != nil {
		return t, err
	}
	return v.Topics.FindPartition(ctx, t, p)
}

// Leads reports whether this broker leads p, and therefore owns its committed offsets.
func (v *View) Leads(t topology.Topic, p topology.Partition) bool {
	_, err := v.Leadership.Lead(t.PartitionToken(p))
	return err == nil
}

// ErrLeaseRenewing is the error of Lease.Serve when the lease has lapsed although the leader heard
// from a quorum recently (P8). The version that Serve returns with it is valid.
var ErrLeaseRenewing = fmt.Errorf("%w: the leader is renewing its lease", topology.ErrUnavailable)

// HoldsLease reports whether this broker's state for p is authoritative.
func (v *View) HoldsLease(t *topology.Topic, p topology.Partition) bool {
	_, err := v.Lease.Serve(t.PartitionToken(p))
	return err == nil
}

// ErrNotConfirmed means that this broker cannot vouch for the end of a log.
var ErrNotConfirmed = fmt.Errorf("%w: this broker does not lead the partition, or its leader has just changed", topology.ErrUnavailable)

// Confirmed runs read while this broker leads p and knows of every write that was acknowledged before
// since. Any report that an offset does not exist yet must rest on such a read (P12).
//
// What a broker knows of a log's end holds for one generation only. If that ends before read returns,
// the result is topology.ErrUnavailable, even if this broker leads the next one too.
func (v *View) Confirmed(ctx context.Context, t *topology.Topic, p topology.Partition, since time.Time, read func() error) error {
	start := t.PartitionToken(p)
	before, err := v.Leadership.Lead(start)
	if err != nil {
		return ErrNotConfirmed
	}
	if err := v.Quorum.Confirm(ctx, start, since); err != nil {
		return err
	}
	readErr := read()
	if after, err := v.Leadership.Lead(start); err != nil || after != before {
		return ErrNotConfirmed
	}
	return readErr
}

// ConfirmedInfo returns the bounds of p as read by a confirmed leader. Two followers form a quorum,
// so the leader may still be writing an acknowledged record. It has until fetch.LocalWriteWait after since.
func (v *View) ConfirmedInfo(ctx context.Context, t *topology.Topic, p topology.Partition, since time.Time) (info data.LogInfo, _ error) {
	log := t.Log(p)
	err := v.Confirmed(ctx, t, p, since, func() error {
		acked := v.Logs.HighWatermark(log)
		info = v.Logs.Info(log)
		for info.HighWatermark < acked && time.Since(since) < fetch.LocalWriteWait {
			if !wait.Sleep(ctx, 5*time.Millisecond) {
				return ctx.Err()
			}
			info = v.Logs.Info(log)
		}
		return nil
	})
	return info, err
}

// LogStart returns a start of p that reflects every acknowledged deletion of records (P12).
func (v *View) LogStart(ctx context.Context, t *topology.Topic, p topology.Partition) (start topology.Offset, err error) {
	if !v.HoldsLease(t, p) {
		start, err = v.Quorum.LogStart(ctx, t.Log(p), t.PartitionToken(p))
	}
	return max(start, v.Logs.Info(t.Log(p)).Start), err
}

// IsUp reports whether o is this broker or a live peer.
func (v *View) IsUp(o topology.Ordinal) bool {
	return o == v.Self || slices.Contains(v.Peers.Live(), o)
}

// IsImpaired reports whether a peer is far slower than the others (O22).
func (v *View) IsImpaired(peer topology.Ordinal) bool {
	return v.Impaired != nil && v.Impaired(peer)
}

// LiveByHealth divides the live peers. A search should ask the impaired ones last, since they may use
// up its time.
func (v *View) LiveByHealth() (healthy, impaired []topology.Ordinal) {
	for _, peer := range v.Peers.Live() {
		if v.IsImpaired(peer) {
			impaired = append(impaired, peer)
		} else {
			healthy = append(healthy, peer)
		}
	}
	return healthy, impaired
}

// IsQuorum reports whether others and this broker form a majority of all replica brokers.
func (v *View) IsQuorum(others []topology.Ordinal) bool {
	all := v.Leaders.Replicas()
	n := 0
	for _, o := range all {
		if o == v.Self || slices.Contains(others, o) {
			n++
		}
	}
	return 2*n > len(all) || len(all) == 0
}

// CheckLeadersUp fails unless every partition has a live leader, so that all offsets are reachable.
func (v *View) CheckLeadersUp() error {
	live := v.Peers.Live()
	for _, t := range v.Topics.List() {
		for p := range topology.Partition(t.Partitions) {
			leader, err := v.Leaders.Leader(t.PartitionToken(p))
			if err == nil && leader != v.Self && !slices.Contains(live, leader) {
				err = fmt.Errorf("leader (broker %d) is down: %w", leader, topology.ErrUnavailable)
			}
			if err != nil {
				return fmt.Errorf("committed offsets for %s/%d: %w", t.Name, p, err)
			}
		}
	}
	return nil
}

// IsFullyUp reports whether all replicas are up and all partitions have a leader.
func (v *View) IsFullyUp() bool {
	return v.CoversReplicas(v.Peers.Live()) && v.CheckLeadersUp() == nil
}

// CoversReplicas reports whether peers and this broker include every replica.
func (v *View) CoversReplicas(peers []topology.Ordinal) bool {
	return !slices.ContainsFunc(v.Leaders.Replicas(), func(o topology.Ordinal) bool {
		return o != v.Self && !slices.Contains(peers, o)
	})
}

// IsSoleReplica reports whether this broker is the only replica of every range, and has no live peer.
// It is false while the ranges are unknown, and stops holding when the cluster grows.
func (v *View) IsSoleReplica() bool {
	if len(v.Peers.Live()) > 0 {
		return false
	}
	replicas := v.Leaders.Replicas()
	return len(replicas) == 1 && replicas[0] == v.Self
}

// LiveLeader returns the leader of a range, or nil unless that is a live peer.
func (v *View) LiveLeader(start token.Token) *topology.Ordinal {
	if leader, err := v.Leaders.Leader(start); err == nil && leader != v.Self && v.IsUp(leader) {
		return &leader
	}
	return nil
}
