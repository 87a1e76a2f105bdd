package admin

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/token"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/discovery"
)

// maxGenerations limits the reported history, which grows with every restart.
const maxGenerations = 100

// statusTimeout limits the wait for other brokers.
const statusTimeout = time.Second

// DescribeCluster implements core.Metadata.
func (a *Admin) DescribeCluster(ctx context.Context, _ core.Caller) (core.ClusterInfo, error) {
	ctx, cancel := context.WithTimeout(ctx, statusTimeout)
	defer cancel()
	members := a.cfg.Members.Cluster()
	brokers := a.brokers(ctx, members)
	ranges := a.ranges(brokers)
	nameFaultyFollowers(brokers, ranges)
	return core.ClusterInfo{
		FeatureLevels: a.cfg.Levels(),
		Waits:         a.cfg.Founding(), ClusterID: a.cfg.Ownership.ClusterID(), Size: members.Size(), Epoch: members.Epoch,
		Brokers: brokers, Ranges: ranges, Generations: latest(a.cfg.Ownership.Generations()), Storage: a.storage(),
	}, nil
}

// Generations implements core.Metadata.
func (a *Admin) Generations(_ context.Context, _ core.Caller, at *token.Token) ([]topology.Generation, error) {
	var list []topology.Generation
	for _, g := range a.cfg.Ownership.Generations() {
		if at == nil || g.Contains(*at) {
			list = append(list, g)
		}
	}
	return latest(list), nil
}

// Upgrade implements core.ClusterAdmin.
func (a *Admin) Upgrade(ctx context.Context, _ core.Caller) (topology.FeatureLevels, error) {
	err := a.cfg.Upgrade(ctx)
	return a.cfg.Levels(), err
}

// latest returns the last maxGenerations elements, never nil.
func latest(generations []topology.Generation) []topology.Generation {
	return append([]topology.Generation{}, generations[max(0, len(generations)-maxGenerations):]...)
}

// brokers returns each broker's status by ordinal, including decommissioning brokers. An
// unreachable broker has only its host, its zone and the impairment that its peers report.
func (a *Admin) brokers(ctx context.Context, members discovery.Cluster) []topology.BrokerStatus {
	self := a.Status()
	unreachable := "it does not respond to this broker"
	if self.Impaired != nil {
		unreachable = "this impaired broker cannot reach it; ask another broker"
	}
	list := make([]topology.BrokerStatus, members.Size())
	for i, host := range members.Hosts {
		list[i] = topology.BrokerStatus{Ordinal: topology.Ordinal(i), Host: host, Reasons: []string{unreachable}}
		list[i].Zone = a.cfg.Zones().Of(topology.Ordinal(i))
		if err := a.cfg.DialError(topology.Ordinal(i)); err != nil {
			list[i].Reasons = []string{unreachable + " (" + err.Error() + ")"}
		}
	}
	for _, t := range self.Troubles {
		switch {
		case t.Peer == nil || int(*t.Peer) >= len(list):
		case t.Fails == topology.WorkPeers:
			list[*t.Peer].Reasons = []string{"its TLS handshake with this broker fails"}
		default:
			list[*t.Peer].Reasons = []string{"it rejects this broker"}
		}
	}
	reports := append([]topology.BrokerStatus{self}, a.cfg.Others(ctx)...)
	for _, b := range reports {
		host, ok := members.Host(b.Ordinal)
		b.Host, b.Leaving = host, int(b.Ordinal) >= members.Size()
		switch {
		case !ok:
		case b.Leaving:
			list = append(list, b)
		default:
			list[b.Ordinal] = b
		}
	}
	impairments := topology.MergeImpairments(reports)
	for o, impairment := range impairments {
		// A decommissioning broker that has withdrawn sends no report, but has not finished its drain.
		isListed := slices.ContainsFunc(list, func(b topology.BrokerStatus) bool { return b.Ordinal == o })
		if !isListed && impairment.Cause == topology.CauseDiskStalled {
			host, _ := members.Host(o)
			list = append(list, topology.BrokerStatus{Ordinal: o, Host: host, Leaving: true, Reasons: []string{"leaving: impaired"}})
		}
	}
	for i := range list {
		list[i].ImpairedPeers = nil
		if impairment, ok := impairments[list[i].Ordinal]; ok {
			list[i].Impaired = &impairment
			list[i].Stalling = nil
		}
	}
	slices.SortFunc(list, func(a, b topology.BrokerStatus) int { return cmp.Compare(a.Ordinal, b.Ordinal) })
	return list
}

// ranges merges the brokers' reports and removes them from brokers. For each range the latest
// generation wins, and its leader's report is preferred. Each replica reports its own missing
// records.
func (a *Admin) ranges(brokers []topology.BrokerStatus) []topology.RangeStatus {
	best := map[token.Token]topology.RangeStatus{}
	type replica struct {
		of topology.GenerationID
		at topology.Ordinal
	}
	missing := map[replica]int64{}
	self := a.cfg.Members.Self()
	for i := range brokers {
		b := &brokers[i]
		for _, r := range b.Ranges {
			g := r.Generation
			for _, own := range r.Replicas {
				if own.Ordinal == b.Ordinal {
					missing[replica{g.ID(), b.Ordinal}] = own.Missing
				}
			}
			old, ok := best[g.Start]
			switch {
			case !ok, g.Version > old.Generation.Version:
			case g.Version < old.Generation.Version:
				continue
			case g.Leader != b.Ordinal && (b.Ordinal != self || len(old.Replicas) > 0):
				continue
			}
			best[g.Start] = r
		}
		b.Ranges = nil
	}
	list := make([]topology.RangeStatus, 0, len(best))
	for _, r := range best {
		// Only the leader knows the state of all replicas.
		if len(r.Replicas) == 0 || r.Replicas[0].Role != "leader" {
			r.Replicas = []topology.ReplicaStatus{}
		}
		for i := range r.Replicas {
			if n, ok := missing[replica{r.Generation.ID(), r.Replicas[i].Ordinal}]; ok {
				r.Replicas[i].Missing = n
			}
		}
		if r.State == topology.RangeOpen && leaderRestarted(r.Generation, brokers) {
			r.State = topology.RangeBetween
		}
		markIfStalled(&r, brokers)
		list = append(list, r)
	}
	slices.SortFunc(list, func(a, b topology.RangeStatus) int { return cmp.Compare(a.Generation.Start, b.Generation.Start) })
	return list
}

// leaderRestarted reports whether a later incarnation has replaced the leader of g. Such a generation
// accepts no writes (O15), even if no replica has sealed it yet.
func leaderRestarted(g topology.Generation, brokers []topology.BrokerStatus) bool {
	return slices.ContainsFunc(brokers, func(b topology.BrokerStatus) bool {
		return b.Ordinal == g.Leader && b.Run != nil && *b.Run != g.Run
	})
}

// nameFaultyFollowers gives a trouble to each broker that a leader has found lagging or failing for
// some time (P22). A broker that reports its own write error needs no second one.
func nameFaultyFollowers(brokers []topology.BrokerStatus, ranges []topology.RangeStatus) {
	found := map[topology.Ordinal]topology.Trouble{}
	for _, r := range ranges {
		for _, replica := range r.Replicas {
			if replica.Fault != nil && replica.Fault.Lasting {
				found[replica.Ordinal] = replica.Fault.Trouble(r.Generation.Leader)
			}
		}
	}
	for i := range brokers {
		b := &brokers[i]
		trouble, faulty := found[b.Ordinal]
		if _, explained := b.Failure(topology.WorkWrites); faulty && !explained {
			b.Troubles = append(b.Troubles, trouble)
		}
	}
}
