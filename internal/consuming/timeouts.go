package consuming

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/skeinmq/skein/internal/consuming/clusterview"
	"github.com/skeinmq/skein/internal/consuming/offsets"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/interbroker/call"
)

// With the group setting countTimeouts, a record that crashes or hangs its consumer is eventually
// dead-lettered. The broker cannot tell which unacknowledged record did it, so it narrows them down:
//
//  1. When a session fails while it holds several records, they all become suspects. Nothing is
//     counted.
//  2. Suspects are redelivered first and in order, in probes: responses that hold 1/probeFanout of
//     the failed delivery, sent only while the consumer holds no other record from any broker.
//  3. When a session fails while it holds one record, that counts as a failed delivery and is stored
//     as a retry. Only a failed probe can be the last delivery, since outside a probe the consumer
//     may also have held records from another broker.
//
// Suspect ranges are kept in memory. Losing them in a failover costs further uncounted deliveries.
// Storing a retry for every suspect would not work: a response may exceed Config.MaxRetries.

const (
	// timeoutReason is the reason of a retry whose last delivery timed out. It marks a suspect.
	timeoutReason = "session timed out or consumer crashed"

	probeFanout  = 32
	probeRecheck = 50 * time.Millisecond // how often a long poll that is held back tries again
	probeClaim   = time.Second           // how long other brokers hold back for a probe not yet sent
)

// isolation is a session's part in keeping probes exclusive. It is guarded by group.mu.
type isolation struct {
	probing    bool      // the last response collected here was a probe
	collecting bool      // a response is being collected
	claimed    time.Time // until then, this broker is waiting to send a probe
	peerClaims uint64    // claims received from other brokers
	released   uint64    // peerClaims when all of them were last known to have ended

	failed         bool   // the session ended by a timeout or crash
	beforeRegister uint64 // number of the newest response that was open at the last registration
}

// probe selects the suspects for one response.
type probe struct {
	sub       *subscription
	partition topology.Partition
	records   int
	retry     *offsets.Retry // nil for a part of a suspectRange
}

// heldPartition is a partition of which a session holds uncommitted records.
type heldPartition struct {
	sub       *subscription
	partition topology.Partition
	cursor    *cursor
}

func (ses *session) hasFailed() bool {
	ses.group.mu.Lock()
	defer ses.group.mu.Unlock()
	return ses.isolation.failed
}

// markReregistered notes which responses predate a repeated registration. That alone is no sign of a
// crash, since clients also register as a heartbeat.
func (ses *session) markReregistered() {
	ses.group.mu.Lock()
	defer ses.group.mu.Unlock()
	for _, a := range ses.responses() {
		ses.isolation.beforeRegister = a.number
	}
}

// isolate decides whether c collects a normal response, a probe or nothing. The caller must call
// done when it has finished collecting.
func (c *collector) isolate(ctx context.Context) (done func()) {
	dp, ses := c.dp, c.ses
	g, iso := ses.group, &ses.isolation
	g.mu.Lock()
	defer g.mu.Unlock()
	next := dp.probes.nextProbe(ses)
	if iso.claimed = (time.Time{}); next != nil {
		iso.claimed = dp.cfg.Now().Add(probeClaim)
	}
	wait := (next != nil || iso.probing) && len(dp.probes.heldPartitions(ses)) > 0
	if claims := iso.peerClaims; !wait && (next != nil || claims != iso.released) {
		g.mu.Unlock()
		wait = dp.probes.waitsForPeers(ctx, ses, next != nil)
		g.mu.Lock()
		if wait = wait || claims != iso.peerClaims; !wait && next == nil {
			iso.released = claims
		}
	}
	if wait || next != nil { // a probe may turn out empty
		time.AfterFunc(probeRecheck, ses.signal)
	}
	if wait {
		c.full, c.owns = true, true
		return func() {}
	}
	if c.probe = next; next != nil && next.sub.bound {
		c.records = min(c.records, next.records)
		next.sub.feed.set(next.partition)
	}
	iso.probing, iso.collecting = next != nil, true
	return func() {
		g.mu.Lock()
		defer g.mu.Unlock()
		iso.collecting = false
	}
}

// missedProbe reports whether l was loaded after isolate and has a suspect. Later
// records must not overtake it, so they wait for the next pass. The caller holds group.mu.
func (c *collector) missedProbe(l *offsets.Log) bool {
	if c.probe != nil || c.dp.probes.dueSuspect(l, c.ses.group.name, c.dp.cfg.Now().UnixMilli()) == nil {
		return false
	}
	time.AfterFunc(probeRecheck, c.ses.signal)
	return true
}

// withholds reports whether r, which is due, must wait for another response.
func (c *collector) withholds(r *offsets.Retry) bool {
	if c.probe != nil {
		return r != c.probe.retry
	}
	return c.isolating && r.Reason == timeoutReason
}

// probeCall asks a peer whether the caller must hold back its response.
type probeCall struct {
	Group  string           `json:"group"`
	Member string           `json:"member"`
	Claim  bool             `json:"claim"` // the response is a probe, so the receiver must pause its deliveries
	Proxy  topology.Ordinal `json:"proxy"` // the broker that forwarded the poll, or noPeer
}

// prober counts session timeouts as failed deliveries and isolates the records that cause them.
type prober struct {
	*env
	assigner *assigner
	commits  *committer
}

// heldPartitions omits partitions whose leadership has changed. The caller holds group.mu.
func (pb *prober) heldPartitions(ses *session) (held []heldPartition) {
	for _, sub := range ses.subs {
		for p, c := range sub.cursors {
			if c.holder != ses || c.isSettled() || sub.hold(p) != nil {
				continue
			}
			if v, err := pb.cluster.Lease.Serve(sub.topic.PartitionToken(p)); (err == nil || errors.Is(err, clusterview.ErrLeaseRenewing)) && v == c.version {
				held = append(held, heldPartition{sub, p, c})
			}
		}
	}
	return held
}

// countTimeout accounts for the records that ses held when it timed out or crashed, and releases
// them for redelivery. It does nothing without countTimeouts. The caller holds group.mu.
func (pb *prober) countTimeout(ses *session) {
	group := ses.group.name
	set, _ := pb.settings.Get(group)
	if !set.CountTimeouts {
		return
	}
	now := pb.cfg.Now().UnixMilli()
	held := pb.heldPartitions(ses)
	fresh := make([]int, len(held)) // records that are neither retries nor nacked
	total := 0
	for i, h := range held {
		c := h.cursor
		_, excluded := h.sub.offsets.Partition(h.partition).Due(group, now)
		fresh[i] = int(c.next-c.committed) - len(within(excluded, c.committed, c.next))
		total += fresh[i] + len(c.retries)
	}
	for i, h := range held {
		l, c := h.sub.offsets.Partition(h.partition), h.cursor
		suspect := func(offset topology.Offset, deliveries int) {
			if total == 1 && (ses.isolation.probing || deliveries+1 != set.MaxDeliveries) {
				deliveries = min(deliveries+1, offsets.MaxDeliveries)
				pb.metrics.timeouts.Inc()
				l.CountFailure(group, offset, now)
			}
			pb.commits.storeCursor(h.sub, h.partition, c)
			pb.store.SetRetry(l, group, offset, &offsets.Retry{Offset: offset, Deliveries: deliveries, Due: now, FailedAt: now, Reason: timeoutReason})
		}
		for offset, r := range c.retries {
			if l.Retry(group, offset) == r {
				suspect(offset, r.Deliveries)
			}
		}
		if total == 1 && fresh[i] == 1 && l.RetryEntries(group) < pb.cfg.MaxRetries {
			offset := c.committed
			for l.Retry(group, offset) != nil {
				offset++
			}
			suspect(offset, 0)
		} else if fresh[i] > 0 {
			l.SetSuspects(group, c.next, max(1, total/probeFanout))
		}
		h.sub.rewind(h.partition, c)
	}
}

// sessionFailed is called before ses is removed because of a timeout or a lost connection.
func (pb *prober) sessionFailed(ses *session) {
	ses.group.mu.Lock()
	defer ses.group.mu.Unlock()
	ses.isolation.failed = true
	pb.countTimeout(ses)
}

// dueSuspect returns the first stored suspect of l that awaits a probe, or nil.
func (pb *prober) dueSuspect(l *offsets.Log, group string, now int64) *offsets.Retry {
	due, _ := l.Due(group, now)
	for _, r := range due {
		if dead, _ := pb.settings.IsDead(offsets.GroupLog{Log: l, Group: group}, r); !dead && r.Reason == timeoutReason {
			return r
		}
	}
	return nil
}

// nextProbe returns the next suspects to deliver to ses, or nil. The caller holds group.mu.
func (pb *prober) nextProbe(ses *session) *probe {
	group, now := ses.group.name, pb.cfg.Now().UnixMilli()
	for _, sub := range ses.subs {
		if pb.assigner.reassign(sub); !sub.bound {
			continue
		}
		for _, l := range sub.offsets.Loaded() {
			p := l.Source.Partition
			if sub.owners.of(p) != ses.id || !pb.store.IsLed(l) || sub.awaitsHandover(p, pb.cfg.Now) {
				continue
			}
			if r := pb.dueSuspect(l, group, now); r != nil {
				return &probe{sub: sub, partition: p, records: 1, retry: r}
			}
			// A probe that waited for other partitions would keep the member from finishing them.
			waits := sub.cursors[p] != nil && sub.cursors[p].waits
			if size := l.ProbeSize(group); size > 0 && !waits {
				return &probe{sub: sub, partition: p, records: size}
			}
		}
	}
	return nil
}

// waitsForPeers reports whether another broker objects to a delivery to ses. Unreachable brokers
// are ignored, so that they cannot stall the consumer.
func (pb *prober) waitsForPeers(ctx context.Context, ses *session, claim bool) bool {
	c := probeCall{Group: ses.group.name, Member: ses.id, Claim: claim, Proxy: peerOf(ctx)}
	return slices.ContainsFunc(clusterview.Broadcast(ctx, pb.cluster, pb.calls.probe, c), func(r call.Result[bool]) bool { return r.Value })
}

// objects reports whether a peer must hold back its response to a member of g.
func (pb *prober) objects(g *group, from topology.Ordinal, c probeCall) bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	m := g.members[c.Member]
	// A forwarded poll can outlive the client's request. A probe sent to it would never be read, and
	// could be blamed for a later failure.
	proxied := c.Claim && c.Proxy == pb.cfg.Cluster.Self
	if m == nil {
		return proxied
	}
	wait := false
	for _, ses := range m.sessions {
		iso := &ses.isolation
		claims := pb.cfg.Now().Before(iso.claimed)
		holds := iso.collecting || len(pb.heldPartitions(ses)) > 0
		switch {
		case !c.Claim:
			wait = wait || claims || holds && iso.probing
		case claims && pb.cfg.Cluster.Self < from: // the lower ordinal probes first
			wait = true
		default:
			iso.peerClaims++
			wait = wait || holds || proxied && ses.awaiting == 0 && ses.streamStart == 0
		}
	}
	return wait
}
