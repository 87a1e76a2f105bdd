package leader

import (
	"context"
	"slices"
	"time"

	"github.com/skeinmq/skein/internal/consuming/clusterview"
	"github.com/skeinmq/skein/internal/consuming/members"
	"github.com/skeinmq/skein/internal/consuming/offsets"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/interbroker/call"
)

// This file finds the suspects of a group with countTimeouts, and keeps their probes exclusive across
// brokers. Package deliveries explains probes, and makes the decisions.

// probeRecheck is how often a long poll that waits for a probe tries again.
const probeRecheck = 50 * time.Millisecond

// probe selects the suspects for one response.
type probe struct {
	sub       *members.Subscription
	partition topology.Partition
	records   int
	retry     *offsets.Retry // nil for a part of a range of suspects
}

// beginIsolated decides whether c collects a normal response, a probe or nothing. Unless it returns
// false, the caller must call endIsolated.
func (c *collector) beginIsolated(ctx context.Context) bool {
	g, consumer := c.ses.Group, c.ses.Deliveries
	g.Lock()
	next := c.dp.nextProbe(c.ses)
	hasProbe := next != nil
	plan := consumer.PlanResponse(hasProbe, c.dp.cfg.Now())
	mustWait := plan.Wait
	if plan.AskPeers {
		g.Unlock()
		objected := c.dp.askPeers(ctx, c.ses, hasProbe)
		g.Lock()
		mustWait = consumer.PeersAnswered(plan, objected)
	}
	defer g.Unlock()

	if mustWait || hasProbe { // a probe may turn out empty
		time.AfterFunc(probeRecheck, c.ses.Signal)
	}
	if mustWait {
		return false
	}
	c.probe = next
	if hasProbe && next.sub.Bound {
		c.records = min(c.records, next.records)
		next.sub.MarkReady(next.partition)
	}
	consumer.BeginResponse(hasProbe)
	return true
}

func (c *collector) endIsolated() {
	c.ses.Group.Lock()
	defer c.ses.Group.Unlock()
	c.ses.Deliveries.EndResponse()
}

// missedProbe reports whether p was loaded after beginIsolated and has a suspect. Later records must
// not overtake it, so they wait for the next pass. The caller holds the group's lock.
func (c *collector) missedProbe(sub *members.Subscription, p topology.Partition, now time.Time) bool {
	if !c.isolating || c.probe != nil {
		return false
	}
	return c.dp.dueSuspect(sub.Offsets.Partition(p), c.ses.Group.Name, now) != nil
}

// withholds reports whether r, which is due, must wait for another response.
func (c *collector) withholds(r *offsets.Retry) bool {
	if c.probe != nil {
		return r != c.probe.retry
	}
	return c.isolating && r.Reason == members.TimeoutReason
}

// dueSuspect returns the first stored suspect of l that awaits a probe, or nil.
func (dp *Dispatcher) dueSuspect(l *offsets.Log, group string, now time.Time) *offsets.Retry {
	due, _ := l.Due(group, now.UnixMilli())
	for _, r := range due {
		dead, _ := dp.cfg.Settings.IsDead(offsets.GroupLog{Log: l, Group: group}, r)
		if !dead && r.Reason == members.TimeoutReason {
			return r
		}
	}
	return nil
}

// nextProbe returns the next suspects to deliver to ses, or nil. The caller holds the group's lock.
func (dp *Dispatcher) nextProbe(ses *LocalSession) *probe {
	group := ses.Group.Name
	now := dp.cfg.Now()
	for _, sub := range ses.Subs {
		sub.Reassign()
		if !sub.Bound {
			continue
		}
		for _, l := range sub.Offsets.Loaded() {
			p := l.Source.Partition
			if sub.Owners.Of(p) != ses.ID || !dp.cfg.Store.IsLed(l) || sub.Cursors.AwaitsHandover(p, now) {
				continue
			}
			if r := dp.dueSuspect(l, group, now); r != nil {
				return &probe{sub: sub, partition: p, records: 1, retry: r}
			}
			// A probe that waited for other partitions would keep the member from finishing them.
			cursor := sub.Cursors.Cursor(p)
			waits := cursor != nil && cursor.WaitsForKeyOrder()
			if size := l.ProbeSize(group); size > 0 && !waits {
				return &probe{sub: sub, partition: p, records: size}
			}
		}
	}
	return nil
}

// probeCall asks a peer whether the caller must delay its response.
type probeCall struct {
	Group   string           `json:"group"`
	Member  string           `json:"member"`
	IsProbe bool             `json:"claim"` // the receiver must pause its deliveries
	Proxy   topology.Ordinal `json:"proxy"` // the broker that forwarded the poll, or NoPeer
}

// askPeers reports whether another broker objects to a response to ses. Unreachable brokers are
// ignored, so that they cannot stall the consumer.
func (dp *Dispatcher) askPeers(ctx context.Context, ses *LocalSession, isProbe bool) (objected bool) {
	c := probeCall{Group: ses.Group.Name, Member: ses.ID, IsProbe: isProbe, Proxy: members.PeerOf(ctx)}
	results := clusterview.Broadcast(ctx, dp.cfg.Cluster, dp.probeCall, c)
	return slices.ContainsFunc(results, func(r call.Result[bool]) bool { return r.Value })
}

// handleProbe reports whether a peer must delay its response.
func (dp *Dispatcher) handleProbe(_ context.Context, from topology.Ordinal, c probeCall) (objects bool, _ error) {
	g := dp.cfg.Members.Table.GroupOrEmpty(c.Group)
	g.Lock()
	defer g.Unlock()
	// A forwarded poll can outlive the client's request. A probe sent to it would never be read, and
	// could be blamed for a later failure.
	relaysProbe := c.IsProbe && c.Proxy == dp.cfg.Cluster.Self
	m := g.Members[c.Member]
	if m == nil {
		return relaysProbe, nil
	}
	now := dp.cfg.Now()
	for _, ses := range m.Sessions {
		if !c.IsProbe {
			objects = objects || ses.Deliveries.IsProbed(now)
			continue
		}
		mustWait := ses.Deliveries.PeerAnnouncesProbe(dp.cfg.Cluster.Self < from, now)
		clientIsGone := relaysProbe && ses.Awaiting == 0 && ses.StreamStart == 0
		objects = objects || mustWait || clientIsGone
	}
	return objects, nil
}
