package consuming

import (
	"context"
	"encoding/json"
	"time"

	"github.com/skeinmq/skein/internal/consuming/offsets"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/topology"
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

// heldPartitions omits partitions whose leadership has changed. The caller holds group.mu.
func (s *Service) heldPartitions(ses *session) (held []heldPartition) {
	for _, sub := range ses.subs {
		for p, c := range sub.cursors {
			if c.origin != ses || c.next == c.committed && len(c.out) == 0 {
				continue
			}
			if v, err := s.serve(sub.topic.PartitionToken(p)); err == nil && v == c.version {
				held = append(held, heldPartition{sub, p, c})
			}
		}
	}
	return held
}

// countTimeout accounts for the records that ses held when it timed out or crashed, and releases
// them for redelivery. It does nothing without countTimeouts. The caller holds group.mu.
func (s *Service) countTimeout(ses *session) {
	group := ses.group.name
	set, _ := s.settingsOf(group)
	if !set.CountTimeouts {
		return
	}
	now := s.cfg.Now().UnixMilli()
	held := s.heldPartitions(ses)
	fresh := make([]int, len(held)) // records that are neither retries nor nacked
	total := 0
	for i, h := range held {
		c := h.cursor
		_, excluded := h.sub.positions.Partition(h.partition).Due(group, now)
		fresh[i] = int(c.next-c.committed) - len(within(excluded, c.committed, c.next))
		total += fresh[i] + len(c.out)
	}
	for i, h := range held {
		l, c := h.sub.positions.Partition(h.partition), h.cursor
		suspect := func(offset topology.Offset, deliveries int) {
			if total == 1 && (ses.isolation.probing || deliveries+1 != set.MaxDeliveries) {
				deliveries = min(deliveries+1, offsets.MaxDeliveries)
				s.metrics.timeouts.Inc()
			}
			s.storeCursor(h.sub, h.partition, c)
			s.positions.SetRetry(l, group, offset, &offsets.Retry{Offset: offset, Deliveries: deliveries, Due: now, FailedAt: now, Reason: timeoutReason})
		}
		for offset, r := range c.out {
			if l.Retry(group, offset) == r {
				suspect(offset, r.Deliveries)
			}
		}
		if total == 1 && fresh[i] == 1 && l.RetryEntries(group) < s.cfg.MaxRetries {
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
func (s *Service) sessionFailed(ses *session) {
	ses.group.mu.Lock()
	defer ses.group.mu.Unlock()
	ses.isolation.failed = true
	s.countTimeout(ses)
}

func (ses *session) hasFailed() bool {
	ses.group.mu.Lock()
	defer ses.group.mu.Unlock()
	return ses.isolation.failed
}

// registeredAgain notes which responses predate a repeated registration. That alone is no sign of a
// crash, since clients also register as a heartbeat.
func (ses *session) registeredAgain() {
	ses.group.mu.Lock()
	defer ses.group.mu.Unlock()
	for _, a := range ses.answersOpen() {
		ses.isolation.beforeRegister = a.number
	}
}

// countRestart is called before a poll releases the responses that ack leaves unacknowledged. If
// they predate the last registration, the consumer has restarted. The caller holds group.mu.
func (s *Service) countRestart(ses *session, ack core.Ack) {
	if len(ack.Prefetched) > 0 || ack.Kind == core.AckID {
		return
	}
	if open := ses.answersOpen(); len(open) > 0 && open[0].number <= ses.isolation.beforeRegister {
		s.countTimeout(ses)
	}
}

// nextProbe returns the next suspects to deliver to ses, or nil. The caller holds group.mu.
func (s *Service) nextProbe(ses *session) *probe {
	group, now := ses.group.name, s.cfg.Now().UnixMilli()
	for _, sub := range ses.subs {
		if s.reassign(sub); !sub.bound {
			continue
		}
		for _, l := range sub.positions.Loaded() {
			p := l.Source.Partition
			if sub.owners.of(p) != ses.id || !s.positions.IsLed(l) {
				continue
			}
			due, _ := l.Due(group, now)
			for _, r := range due {
				if dead, _ := s.isDead(offsets.RetryQueue{Log: l, Group: group}, r); !dead && r.Reason == timeoutReason {
					return &probe{sub: sub, partition: p, records: 1, retry: r}
				}
			}
			if size := l.ProbeSize(group); size > 0 {
				return &probe{sub: sub, partition: p, records: size}
			}
		}
	}
	return nil
}

// isolate decides whether c collects a normal response, a probe or nothing. The caller must call
// done when it has finished collecting.
func (c *collector) isolate(ctx context.Context) (done func()) {
	s, ses := c.s, c.ses
	g, iso := ses.group, &ses.isolation
	set, _ := s.settingsOf(g.name)
	if c.isolating = set.CountTimeouts; !c.isolating {
		return func() {}
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	next := s.nextProbe(ses)
	if iso.claimed = (time.Time{}); next != nil {
		iso.claimed = s.cfg.Now().Add(probeClaim)
	}
	wait := (next != nil || iso.probing) && len(s.heldPartitions(ses)) > 0
	if claims := iso.peerClaims; !wait && (next != nil || claims != iso.released) {
		g.mu.Unlock()
		wait = s.waitsForPeers(ctx, ses, next != nil)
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

// withholds reports whether r, which is due, must wait for another response.
func (c *collector) withholds(r *offsets.Retry) bool {
	if c.probe != nil {
		return r != c.probe.retry
	}
	return c.isolating && r.Reason == timeoutReason
}

// callProbe takes a probeCall and returns whether the caller must hold back its response.
const callProbe = "consumers/probe"

type probeCall struct {
	Group  string           `json:"group"`
	Member string           `json:"member"`
	Claim  bool             `json:"claim"` // the response is a probe, so the receiver must pause its deliveries
	Proxy  topology.Ordinal `json:"proxy"` // the broker that forwarded the poll, or noPeer
}

// waitsForPeers reports whether another broker objects to a delivery to ses. Unreachable brokers
// are ignored, so that they cannot stall the consumer.
func (s *Service) waitsForPeers(ctx context.Context, ses *session, claim bool) (wait bool) {
	ctx, cancel := context.WithTimeout(ctx, s.cfg.TellTimeout)
	defer cancel()
	call := probeCall{Group: ses.group.name, Member: ses.id, Claim: claim, Proxy: peerOf(ctx)}
	s.each(ctx, s.call(callProbe), call, func(_ topology.Ordinal, response []byte, err error) {
		wait = wait || err == nil && string(response) == "true"
	})
	return wait
}

func (s *Service) handleProbe(_ context.Context, from topology.Ordinal, call probeCall) ([]byte, error) {
	s.mu.RLock()
	g := s.groups[call.Group]
	s.mu.RUnlock()
	var m *member
	if g != nil {
		g.mu.Lock()
		defer g.mu.Unlock()
		m = g.members[call.Member]
	}
	// A forwarded poll can outlive the client's request. A probe sent to it would never be read, and
	// could be blamed for a later failure.
	proxied := call.Claim && call.Proxy == s.cfg.Cluster.Self
	if m == nil {
		return json.Marshal(proxied)
	}
	wait := false
	for _, ses := range m.sessions {
		iso := &ses.isolation
		claims := s.cfg.Now().Before(iso.claimed)
		holds := iso.collecting || len(s.heldPartitions(ses)) > 0
		switch {
		case !call.Claim:
			wait = wait || claims || holds && iso.probing
		case claims && s.cfg.Cluster.Self < from: // the lower ordinal probes first
			wait = true
		default:
			iso.peerClaims++
			wait = wait || holds || proxied && ses.awaiting == 0 && ses.stream == 0
		}
	}
	return json.Marshal(wait)
}
