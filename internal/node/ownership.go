package node

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"time"

	"github.com/google/uuid"
	"github.com/skeinmq/skein/internal/base/wait"
	"github.com/skeinmq/skein/internal/core/token"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/interbroker"
	"github.com/skeinmq/skein/internal/ownership"
	"github.com/skeinmq/skein/internal/views/reads"
)

func (n *cluster) makeOwnership() error {
	state, err := ownership.Load(n.db)
	if err != nil {
		return err
	}
	id, members := n.db.Identity(), n.members.Cluster()
	if len(state.Decisions)+len(state.Disks) == 0 && n.store.HighestVersion() > 0 { // the database is lost, the logs are not
		if members.Size() > 1 {
			return fmt.Errorf("%s holds records, but its database has no cluster metadata: move its contents elsewhere, and start this broker with an empty data directory to restore it from its replicas", n.cfg.DataDir)
		}
		// The topic log must be readable before any range opens, because the logs are found by their
		// files. One whose topic was unknown would restart at offset 0 and be truncated when the
		// generation closes.
		for p := range topology.Partition(topology.TopicsTopic.Partitions) {
			log := topology.LogID{Topic: topology.TopicsTopic.ID, Partition: p}
			n.store.SetHighWatermark(log, n.store.Info(log).End) // this disk is the majority
		}
	}
	zone, err := zoneOf(&n.cfg, n.db, n.log)
	if err != nil {
		return err
	}
	host, _ := members.Host(n.members.Self())
	n.owner, err = ownership.New(ownership.RunnerConfig{
		Machine: ownership.Config{
			Self: n.members.Self(), Host: host, Disk: id.Disk, Run: n.run, Start: id.Start,
			Size: members.Size(), Epoch: members.Epoch, Above: n.store.HighestVersion(),
			Version: n.options.Version, ReadyFrom: n.started.UnixMilli(), Zone: strings.ToLower(zone),
			Former:      ownership.InferFormer(state, topology.Replica{Ordinal: n.members.Self(), Disk: id.Disk}, id.Former, n.replica.Stores),
			Importing:   func() []uuid.UUID { return importingTopics(n.later.topics().List()) },
			Logs:        n.replica,
			CaughtUp:    n.replica.CaughtUp,
			Rand:        rand.New(rand.NewPCG(rand.Uint64(), rand.Uint64())),
			ReturnDelay: n.cfg.ReturnDelay, Lease: n.cfg.Lease, FailureTimeout: n.cfg.FailureTimeout,

			CatchUpProgress: n.replica.CatchUpProgress,
		},
		State: state, Ledger: n.db, Peers: levelPeers{n.gossip, n.levels}, Replication: n.replica, Now: n.now,
		Reject: n.gossip.Refuse,
		Logger: n.component("ownership"), Registerer: n.registry,
	})
	if err != nil {
		return err
	}
	n.members.Owner, n.events.Runner = n.owner, n.owner
	if members.Size() == 2 {
		n.log.Warn().Msg("a two-broker cluster rejects writes while either broker is down; use three to tolerate a failure")
	}
	n.startedEmpty = n.owner.Self().New && n.store.HighestVersion() == 0
	n.ignoredKafkaConfigs = id.IgnoredKafkaConfigs() && n.owner.ClusterID() != uuid.Nil
	// The only replica needs no peer to write, even if the list of brokers has grown.
	isOnlyReplica := slices.Equal(n.Replicas(), []topology.Ordinal{n.members.Self()})
	if members.Size() == 1 || isOnlyReplica {
		if err := n.levels.StoreBase(); err != nil {
			return err
		}
	}
	n.connectOwnership()
	n.gossip.SetNeighbors(neighbors(n.owner.Routes(), n.members.Self()))
	n.gossip.SetDigest(n.owner.Digest)
	n.gossip.HandleRefused(func(by topology.Ordinal, reason, detail string) {
		isNew := n.rejections.record(by, reason, detail)
		if isNew && reason == "version" {
			n.log.Error().Int("peer", int(by)).Str("remedy", versionRemedy).Msg("peer runs a release that is too far from this one for a rolling upgrade")
		}
		if reason == interbroker.ReasonAdmission {
			n.owner.Rejected(by, ownership.RejectionError(detail))
		}
	})
	return nil
}

// Intervals of watchRoutes, with and without a range that is led here but cannot be served yet.
const (
	watchUnsettled = 20 * time.Millisecond
	watchSettled   = 500 * time.Millisecond
)

// watchRoutes notifies the catalogue and the consumer groups when leadership changes, and when a
// range led here has gained its lease and all of its internal logs (P2, P8). It also keeps one
// write pipeline for each range.
func (n *services) watchRoutes(ctx context.Context) error {
	var last []serving
	var pieces []token.Range
	health, sampled := reads.NewHealthLog(n.component("replication")), time.Time{}
	for {
		changed := n.owner.Changed()
		if now := n.owner.Pieces(); !slices.Equal(now, pieces) {
			pieces = now
			n.coalescer.SetRanges(pieces)
		}
		if now := n.serving(); !slices.Equal(now, last) {
			last = now
			n.gossip.SetNeighbors(neighbors(n.owner.Routes(), n.members.Self()))
			n.catalogue.LeadershipChanged()
			n.consumers.LeadershipChanged()
			n.reads.Reader.WakeAll()
		}
		if time.Since(sampled) >= watchSettled {
			sampled = time.Now()
			ranges := n.replica.Status()
			health.Observe(ranges)
			n.quorum.observe(ranges)
		}
		interval := watchSettled
		if slices.ContainsFunc(last, serving.unsettled) {
			interval = watchUnsettled
		}
		select {
		case <-changed:
		case <-time.After(interval):
		case <-ctx.Done():
			return nil
		}
	}
}

// serving is the leadership state of one range as this broker sees it.
type serving struct {
	id           topology.GenerationID
	here, sealed bool
	leader       topology.Ordinal
	lease, whole bool
}

// unsettled reports whether the range is led here but cannot serve groups yet.
func (s serving) unsettled() bool { return s.here && !(s.lease && s.whole) }

func (n *cluster) serving() []serving {
	var list []serving
	for _, r := range n.owner.Routes() {
		g := &r.Generation
		s := serving{id: g.ID(), here: r.Here, sealed: r.Sealed, leader: g.Leader}
		if r.Here {
			s.lease, s.whole = n.replica.Lease(g.Start), n.replica.HasInternalLogs(g.Start)
		}
		list = append(list, s)
	}
	return list
}

const firstLeadTimeout = 10 * time.Second

// awaitLead delays the listeners of a single-node cluster until the broker leads and has replayed
// its topics and accounts. Larger clusters do not wait, because an election can take arbitrarily long.
func (n *services) awaitLead(ctx context.Context) {
	if n.members.Size() > 1 || n.members.IsRemoved() {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, firstLeadTimeout)
	defer cancel()
	for {
		if _, err := n.Serve(token.Min); err == nil && n.replica.HasInternalLogs(token.Min) && n.accounts.Ready() == nil {
			n.catalogue.ReplayLed(ctx)
			return
		}
		if !wait.Sleep(ctx, 2*time.Millisecond) {
			return
		}
	}
}

const handOverTimeout = 5 * time.Second

// handOver announces the shutdown and waits for other brokers to lead this broker's ranges (O8).
func (n *cluster) handOver(ctx context.Context) {
	isOnlyBroker := n.members.Size() == 1 && !n.members.IsRemoved()
	if n.options.StopBarrier != nil || isOnlyBroker {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, handOverTimeout)
	defer cancel()
	n.gossip.SendGoodbye(ctx)
	if err := n.owner.Leave(ctx); err != nil {
		n.log.Warn().Err(err).Msg("leadership handover incomplete; followers will take over after shutdown")
		return
	}
	n.log.Info().Msg("leadership handed over")
}

// importingTopics lists the topics whose offsets belong to a link's source or a backup (M3).
func importingTopics(topics []topology.Topic) (ids []uuid.UUID) {
	for _, t := range topics {
		if t.Import.Closed() {
			ids = append(ids, t.ID)
		}
	}
	return ids
}
