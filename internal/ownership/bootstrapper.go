package ownership

import (
	"cmp"
	"fmt"
	"strings"
	"time"

	"github.com/google/uuid"
	"github.com/skeinmq/skein/internal/core/token"
	"github.com/skeinmq/skein/internal/core/topology"
)

// bootstrapper proposes genesis, the decision that creates the cluster (O11). Only ordinal 0 starts
// it, once all brokers have reported a new database and the same N. Any promiser may complete it (O7).
type bootstrapper struct {
	*triggers

	probe *bootstrapProbe // nil between rounds; a new N ends the round
}

// bootstrapProbe is one round of asking all brokers whether they are new.
type bootstrapProbe struct {
	began time.Time
	ready map[topology.Ordinal]bool // peers that reported a new database and the same N
}

func (b *bootstrapper) run() {
	if b.history.Formed() || b.proposer.attempts[topology.Genesis] != nil || b.backoff.waiting(topology.Genesis) {
		return
	}
	if r := b.registers[topology.Genesis]; r != nil {
		if !b.now.Before(b.backoff.timers[topology.Genesis].finishAt) && b.members.hasQuorum(&r.Closing) && b.members.votes(&r.Closing) {
			b.proposer.start(&change{reason: reasonGenesis, closes: []topology.Generation{r.Closing}})
		}
		return
	}
	if b.cfg.Self != 0 || b.members.departing() || b.clusterMayExist() {
		return
	}
	n := b.size.n()
	for o := range topology.Ordinal(n) {
		if !b.members.isUp(o) {
			return
		}
	}
	if b.probe == nil {
		b.startProbe()
	}
	if len(b.probe.ready) == n-1 {
		b.probe = nil
		b.proposer.start(&change{reason: reasonGenesis, closes: []topology.Generation{b.genesis()}})
	} else if b.since(b.probe.began) > b.cfg.ProposeTimeout {
		b.probe = nil
	}
}

// clusterMayExist keeps an ordinal 0 with an empty disk from creating a second cluster. If N has
// shrunk to 1, it waits briefly for the decommissioning brokers to report theirs.
func (b *bootstrapper) clusterMayExist() bool {
	for _, p := range b.members.peers {
		if p.info.Cluster != uuid.Nil { // even if it is down now
			return true
		}
	}
	size, waited := b.size.current(), min(b.since(b.size.discoveredAt), b.since(b.awake))
	return size.N == 1 && size.Epoch > 1 && waited < 3*b.cfg.FailureTimeout
}

func (b *bootstrapper) startProbe() {
	probe := &bootstrapProbe{b.now, map[topology.Ordinal]bool{}}
	b.probe = probe
	for o := topology.Ordinal(1); int(o) < b.size.n(); o++ {
		b.gossiper.exchange(o, b.cfg.ProposeTimeout, func(info *topology.BrokerInfo) {
			switch {
			case info == nil:
			case info.Ordinal == o && info.New && info.Size == b.size.n() && info.Cluster == uuid.Nil:
				probe.ready[o] = true
			default:
				b.log(Debug, "peer is not ready to bootstrap the cluster", Field{"peer", int(o)}, Field{"new", info.New}, Field{"size", info.Size})
			}
		})
	}
}

// genesis returns the placeholder that the first decision closes. Its replicas are the first brokers.
func (b *bootstrapper) genesis() topology.Generation {
	size := b.size.current()
	g := topology.Generation{
		Range:    token.Range{Start: topology.Genesis.Start, End: topology.Genesis.Start},
		Replicas: []topology.Replica{b.ownDisk()}, Followers: []topology.Ordinal{}, Parents: []topology.GenerationID{},
		ClusterSize: size.N, Epoch: size.Epoch, Reason: reasonGenesis.name,
	}
	for o := topology.Ordinal(1); int(o) < min(3, size.N); o++ {
		g.Followers = append(g.Followers, o)
		g.Replicas = append(g.Replicas, topology.Replica{Ordinal: o, Disk: b.members.peers[o].info.Disk})
	}
	return g
}

// waitingFor describes for operators what genesis waits for. It is empty once the cluster has formed.
func (b *bootstrapper) waitingFor() string {
	if b.history.Formed() {
		return ""
	}
	var missing []string
	n := b.size.n()
	for o := range topology.Ordinal(n) {
		switch p := b.members.livePeer(o); {
		case o == b.cfg.Self:
			if !b.size.isNew() && b.registers[topology.Genesis] == nil {
				missing = append(missing, fmt.Sprintf("broker %d (this broker): database is not new", o))
			}
		case p == nil:
			missing = append(missing, fmt.Sprintf("broker %d: down", o))
		case p.info.Size != n:
			missing = append(missing, fmt.Sprintf("broker %d: configured for %d brokers, not %d", o, p.info.Size, n))
		}
	}
	return cmp.Or(strings.Join(missing, "; "), "broker 0: bootstrapping the cluster")
}
