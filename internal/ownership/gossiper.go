package ownership

import (
	"slices"
	"time"

	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/ownership/history"
)

// digestFanout is how many peers get the periodic digest of an idle broker.
const digestFanout = 2

// gossiper exchanges digests with the peers, passes their content to the parts that track it, and
// fetches the decisions that this broker lacks (O13).
type gossiper struct {
	*protocol

	rotation      int                       // grows by digestFanout with each round, so that every peer gets its turn
	fetching      map[topology.Ordinal]bool // a FetchDecisions is in flight
	fetchFailures map[topology.Ordinal]int  // consecutive
}

func (g *gossiper) digest() topology.Digest {
	d := topology.Digest{
		Broker: g.members.self(), Open: slices.Clone(g.history.OpenIDs()), Pinned: g.pinned(), Cut: g.learner.allTruncated(),
		Zones: g.planner.absentZones(), Unwritable: g.members.unwritable, Faulty: g.members.faulty, Former: g.cfg.Former,
	}
	g.disks.describe(&d)
	return d
}

// pinned returns the decommissioning brokers that must not exit yet, because an open generation, an
// accepted decision or one of this broker's attempts names them (O10).
func (g *gossiper) pinned() (list []topology.Ordinal) {
	pin := func(gens ...topology.Generation) {
		for i := range gens {
			for _, r := range gens[i].Replicas {
				if g.size.decommissioning(r.Ordinal) {
					list = append(list, r.Ordinal)
				}
			}
		}
	}
	for _, open := range g.history.Open() {
		pin(*open)
	}
	for _, r := range g.registers {
		if r.Accepted != nil {
			pin(r.Accepted.Next...)
		}
	}
	for _, at := range g.proposer.attempts {
		if at.decision != nil {
			pin(at.decision.Next...)
		}
	}
	slices.Sort(list)
	return slices.Compact(list)
}

// gossip sends the periodic digest to a few live peers in rotation, and to those whose last digest
// differed. Genesis and departing depend on fresh digests from all peers (O10, O11).
func (g *gossiper) gossip() {
	live := slices.DeleteFunc(sortedOrdinals(g.members.peers), func(o topology.Ordinal) bool { return !g.members.isUp(o) })
	all := !g.history.Formed() || g.members.departing()
	g.rotation += digestFanout
	for i, o := range live {
		p := g.members.peers[o]
		agrees := p.report.truncated && len(p.report.pinned) == 0 && p.report.size == g.size.current() &&
			slices.Equal(p.report.open, g.history.OpenIDs())
		isFaulty := g.members.faulty.names(o) // it must not fail back because one digest was lost
		if all || !agrees || isFaulty || (i+int(g.cfg.Self)+g.rotation)%len(live) < digestFanout {
			g.send(o)
		}
	}
}

func (g *gossiper) send(to topology.Ordinal) {
	if g.members.livePeer(to) != nil {
		g.exchange(to, g.roundTimeout(), func(*topology.BrokerInfo) {})
	}
}

// exchange swaps digests with a peer. done gets the peer's description, or nil if the call failed.
func (g *gossiper) exchange(to topology.Ordinal, timeout time.Duration, done func(*topology.BrokerInfo)) {
	g.rpc.call(to, g.digest(), timeout, func(resp any, err error) {
		if d, ok := resp.(topology.Digest); ok && err == nil {
			g.receive(to, d)
			done(&d.Broker)
		} else {
			done(nil)
		}
	})
}

// setWritable records the state of this broker's disk and notifies all peers of a change (O19).
func (g *gossiper) setWritable(writable bool) {
	if g.members.unwritable == writable {
		g.members.unwritable = !writable
		g.broadcast()
	}
}

// setFaulty records the followers that do not keep up with this broker, and notifies all peers (O24).
func (g *gossiper) setFaulty(followers faultyFollowers) {
	for _, f := range followers {
		if f.Lasting && !g.members.faulty.namesAsLasting(f.Ordinal) {
			g.log(Warn, "follower keeps failing or falling behind; it gets no ranges", Field{"peer", int(f.Ordinal)})
		}
	}
	g.members.faulty = followers
	g.broadcast()
}

// broadcast publishes a change of the digest, and sends it to all live peers.
func (g *gossiper) broadcast() {
	g.emit(Changed{})
	for _, o := range sortedOrdinals(g.members.peers) {
		g.send(o)
	}
}

// peerSeen admits a peer and records its description. Only a generation that the peer knows proves
// that another disk named there is older: info may be a late message from a replaced disk (O12).
func (g *gossiper) peerSeen(info topology.BrokerInfo, knows ...topology.GenerationID) {
	if err := g.members.admit(info); err != nil {
		g.emit(Reject{info.Ordinal, err})
		return
	}
	g.size.observe(info.Size, info.Epoch)
	open := slices.DeleteFunc(slices.Clone(g.history.Open()), func(gen *topology.Generation) bool { return !slices.Contains(knows, gen.ID()) })
	if r := g.registers[topology.Genesis]; r != nil { // a disk can be lost before the first decision (F16)
		open = append(open, &r.Closing)
	}
	g.disks.record(info, open)
	g.planner.recordZone(info)
	if g.members.markUp(info) {
		g.announcer.peerCameUp(info.Ordinal)
		g.detector.peerCameUp(info.Ordinal)
		g.send(info.Ordinal)
	}
}

// receive handles a peer's digest. One from an earlier incarnation does not count as its report.
func (g *gossiper) receive(from topology.Ordinal, d topology.Digest) {
	if p := g.members.livePeer(from); d.Broker.Ordinal == from && p != nil && p.info.Run == d.Broker.Run {
		g.peerSeen(d.Broker, d.Open...)
		p.report = peerReport{at: g.now, size: Size{d.Broker.Size, d.Broker.Epoch}, open: d.Open, pinned: d.Pinned, truncated: d.Cut}
		p.unwritable = d.Unwritable
		p.faulty = d.Faulty
		if d.Cut && g.size.decommissioning(from) {
			g.disks.recordApplied(d.Broker.Disk, d.Open)
		}
	} else {
		g.size.observe(d.Broker.Size, d.Broker.Epoch)
	}
	g.size.pinForGenesis(from, d.Broker)
	g.planner.mergeZones(d.Zones)
	if slices.Contains(d.Superseded, g.ownDisk()) {
		g.disks.rejectSelf(ErrSuperseded)
		return
	}
	g.disks.merge(d)
	if slices.ContainsFunc(d.Open, func(id topology.GenerationID) bool { return g.history.Generation(id) == nil && !g.history.Pruned(id) }) {
		g.fetch(from)
	}
}

// fetch asks a peer for the decisions that this broker lacks.
func (g *gossiper) fetch(from topology.Ordinal) {
	g.fetchPage(from, slices.Clone(g.history.OpenIDs()), nil)
}

// fetchPage asks for the decisions that follow the generations in above. stuck holds those of the
// earlier pages, which this broker could not apply without their ends. Later pages may concern other
// ranges, and a recovery needs to see where the history ends (O17).
func (g *gossiper) fetchPage(from topology.Ordinal, above []topology.GenerationID, stuck []topology.Decision) {
	if g.members.livePeer(from) == nil || g.fetching[from] {
		return
	}
	g.fetching[from] = true
	req := topology.FetchDecisions{Above: above, Derive: g.deriver.due()}
	g.rpc.call(from, req, 5*g.cfg.ProposeTimeout, func(resp any, err error) { // the response may be large
		g.fetching[from] = false
		ds, ok := resp.(topology.Decisions)
		if err != nil || !ok {
			if g.fetchFailures[from]++; g.fetchFailures[from] >= warnAfterFailures {
				g.warn("replica cannot catch up: failed to fetch decisions", Field{"peer", int(from)}, Field{"error", err})
			}
			return
		}
		g.fetchFailures[from] = 0
		known := len(g.history.Decisions())
		g.learner.learnAll(ds.Decisions)
		for i := range ds.Derived {
			g.deriver.collect(&ds.Derived[i])
		}
		received := append(stuck, ds.Decisions...)
		switch {
		case !ds.More:
			g.learnWithAssumedEnds(received)
		case len(g.history.Decisions()) > known:
			g.fetch(from)
		case !g.deriver.anyTruncating(): // otherwise the end of the truncation starts a new fetch
			g.fetchPage(from, advance(above, ds.Decisions), received)
		}
	})
}

// learnWithAssumedEnds applies the decisions whose ends a recovery at this broker replaces (O17).
// The list must reach the end of a peer's history.
func (g *gossiper) learnWithAssumedEnds(decisions []topology.Decision) {
	if !g.recovery.requested() {
		return
	}
	open := openAfter(decisions)
	for _, d := range decisions {
		g.learner.learnAll([]topology.Decision{*g.recovery.withAssumedEnds(&d, g.cfg.Self, open)})
	}
}

// advance returns the open generations of a broker that has those in open and applies the decisions.
func advance(open []topology.GenerationID, decisions []topology.Decision) []topology.GenerationID {
	open = slices.Clone(open)
	for _, d := range decisions {
		open = slices.DeleteFunc(open, func(id topology.GenerationID) bool { return slices.Contains(d.Closes, id) })
		open = append(open, generationIDs(d.Next)...)
	}
	return open
}

func (g *gossiper) fetchFromAll() {
	for _, o := range sortedOrdinals(g.members.peers) {
		g.fetch(o)
	}
}

func (g *gossiper) serveFetch(from topology.Ordinal, req topology.FetchDecisions) (resp topology.Decisions) {
	missing := g.history.Missing(req.Above)
	for i, d := range missing[:min(len(missing), history.MaxDecisions)] {
		missing[i] = g.recovery.withAssumedEnds(d, from, g.history.Open())
	}
	resp.Decisions, resp.More = g.history.Batch(from, missing)
	if g.learner.allTruncated() {
		resp.Derived = g.deriver.derive(req.Derive)
	}
	return resp
}
