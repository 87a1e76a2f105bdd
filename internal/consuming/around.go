package consuming

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"time"

	"github.com/skeinmq/skein/internal/consuming/offsets"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/topology"
)

// A consumer that names its id in each request may poll any broker. That one serves what it leads itself, and else asks
// those who lead what the consumer owns. What it asks says with an explicit ack what became of the answer before: the id
// of a poll names the broker that gave it, so an ack finds its way from any broker. Of an answer that came from another
// broker it remembers whether it was written to its end, for clients that do not name answers: see session.handed.

// around tells whether a request is to be served with what other brokers lead too.
func (s *Service) around(ctx context.Context, ses *session) bool {
	return !s.cfg.Cluster.Standalone && ses.conn == nil && !fromPeer(ctx)
}

// ownPolls is how long a consumer that does not name answers, and has polled a broker itself, counts as one that does so again:
// it may ask each broker for what that leads, and work through several answers at the same time. What the others ask for it
// meanwhile would take back what it was just given.
const ownPolls = 2 * time.Second

// cameHere notes that the consumer polls this broker itself, until left is called.
func (s *Service) cameHere(ses *session) (left func()) {
	g := ses.group
	g.mu.Lock()
	defer g.mu.Unlock()
	ses.polled = s.cfg.Now()
	ses.polling++
	return func() {
		g.mu.Lock()
		defer g.mu.Unlock()
		ses.polling--
	}
}

// pollsHere is how much longer the consumer counts as one that polls this broker itself; 0 or less when it does not. since is
// when it began to ask another one: where it has polled this one after that, it does both at the same time.
func (s *Service) pollsHere(ses *session, since time.Time) time.Duration {
	g := ses.group
	g.mu.Lock()
	defer g.mu.Unlock()
	now := s.cfg.Now()
	switch {
	case ses.polling > 0:
		return ownPolls
	case ses.isApart(now):
		return ses.polled.Add(ownPolls).Sub(now) // above 0
	case ses.open == nil || ses.open.relayed:
		return 0 // nothing can be taken back
	case ses.polled.After(since):
		return max(ownPolls, s.cfg.MaxWait)
	}
	return ses.polled.Add(ownPolls).Sub(now)
}

// awaitQuiet holds a poll that another broker has sent on, and that names no answer, until the consumer does not poll this one
// itself any more. It answers false when the wait of q does not last that long. What it was given here, and has reached it, is
// committed then: it has asked on since.
func (s *Service) awaitQuiet(ctx context.Context, ses *session, q *pollQuery) bool {
	since := s.cfg.Now()
	for rest := s.pollsHere(ses, since); rest > 0; rest = s.pollsHere(ses, since) {
		if rest > q.Wait {
			return false
		}
		t := time.NewTimer(rest)
		select {
		case <-t.C:
			q.Wait -= rest
		case <-core.CallerFrom(ctx).Draining:
			t.Stop()
			return false
		case <-ctx.Done():
			t.Stop()
			return false
		}
	}
	s.commitReached(ses)
	return true
}

// commitReached commits the last answer that this broker gave ses itself, in memory, if that has reached the consumer for
// certain.
func (s *Service) commitReached(ses *session) {
	g := ses.group
	g.mu.Lock()
	defer g.mu.Unlock()
	a := ses.open
	if a == nil || !a.reached(nil) {
		return
	}
	s.reassignOpen(ses)
	if ses.open == a && !ses.gone {
		_, _ = s.commitOpen(ses, a, offsets.ByPoll)
	}
}

// pollAround is a poll served by all brokers that lead what the consumer owns. They take turns in being asked first, so
// that none of them is left out where another one always has records.
func (s *Service) pollAround(ctx context.Context, ses *session, q *pollQuery, respond core.Responder[core.PollResult]) error {
	answered := ses.awaits()
	defer answered()
	acked, err := s.settleAround(ctx, ses, q.Ack)
	if err != nil {
		return err
	}
	for _, sub := range ses.unboundSubs() {
		if err := s.bindIfNew(ctx, sub); err != nil {
			return err
		}
	}
	a := asking{s: s, ses: ses, q: *q}
	a.q.Ack, a.q.AcksByID = core.Ack{Kind: core.AckNone, Prefetched: q.Ack.Prefetched}, q.Ack.Kind != core.AckLast
	b, peers, unreached := a.follow(ctx)
	answered()
	b.polled.ack = acked
	switch {
	case b.records && !b.local:
		b.remote.Ack = acked
		s.handOn(ctx, ses, &b.remote, respond)
		return nil
	case b.local && (b.err != nil || b.records):
		return s.respond(respond, ses, &b.polled, b.err)
	default:
		if unreached {
			if b.polled.outcome == core.PollEmpty || b.polled.outcome == core.PollUnassigned {
				b.polled.outcome = core.PollNotLeader
			}
		} else if b.polled.outcome == core.PollUnassigned && len(peers) > 0 {
			b.polled.outcome = core.PollEmpty
		}
		return s.respond(respond, ses, &b.polled, b.err)
	}
}

// pollLocal is a poll of a client that asks each broker itself: it gets what this one leads. The answer before it may still
// be another broker's, as where the client has just begun to do so.
func (s *Service) pollLocal(ctx context.Context, ses *session, q *pollQuery, respond core.Responder[core.PollResult]) error {
	answered := ses.awaits()
	defer answered()
	acked := core.AckResult("")
	if id, peer, remote, err := s.answerOf(ctx, ses, q.Ack, true); err != nil {
		return err
	} else if remote {
		if id != "" {
			acked = s.ackAt(ctx, peer, ses, id, aheadOf(q.Ack, peer))
		}
		q.Ack = core.Ack{Kind: core.AckNone, Prefetched: q.Ack.Prefetched}
	}
	p, err := s.poll(ctx, ses, q)
	answered()
	if acked != "" {
		p.ack = acked
	}
	return s.respond(respond, ses, &p, err)
}

// settleAround applies the ack of a poll across all brokers. Afterwards no earlier response that is
// still unacknowledged can be committed implicitly (supersede.go).
func (s *Service) settleAround(ctx context.Context, ses *session, q core.Ack) (core.AckResult, error) {
	switch {
	case q.Kind == core.AckLast:
		itself, err := s.settlePeers(ctx, ses, settleRequest{}) // unsettled records are redelivered
		if errors.Is(err, errAlone) {
			ses.beginAnew()
		}
		s.noteApart(ses, itself)
		return s.routeAck(ctx, ses, q)
	case q.Kind == core.AckNone && len(q.Prefetched) == 0:
		return "", s.releaseEverywhere(ctx, ses)
	}
	acked, err := s.routeAck(ctx, ses, q)
	s.supersedeEverywhere(ctx, ses, acked)
	return acked, err
}

// routeAck commits the response that q refers to at the broker that produced it.
func (s *Service) routeAck(ctx context.Context, ses *session, q core.Ack) (core.AckResult, error) {
	id, peer, remote, err := s.answerOf(ctx, ses, q, true)
	switch {
	case err != nil:
		return "", err
	case remote:
		if id == "" {
			return "", nil
		}
		return s.ackAt(ctx, peer, ses, id, aheadOf(q, peer)), nil
	case q.Kind == core.AckNone:
		return "", nil // the polls say so
	}
	return s.pollAck(ctx, ses, q)
}

// answerOf finds out which answer an ack is about. remote tells that another broker gave it: peer, under id; id is empty
// when nobody has that answer. With forget the session forgets what it has handed on, as it does for a poll.
func (s *Service) answerOf(ctx context.Context, ses *session, q core.Ack, forget bool) (id string, peer topology.Ordinal, remote bool, err error) {
	g := ses.group
	g.mu.Lock()
	defer g.mu.Unlock()
	if q.Kind == core.AckLast {
		if err := ses.awaitHanded(ctx); err != nil {
			return "", 0, false, err
		}
	}
	if ses.handed != nil && ses.handed.stale && q.Kind == core.AckLast {
		ses.handed = nil
	}
	a := ses.handed
	if forget {
		ses.handed = nil
	}
	switch {
	case q.Kind == core.AckLast && a != nil && !a.reached(core.CallerFrom(ctx).Conn):
		return "", 0, true, nil
	case q.Kind == core.AckLast && a != nil:
		id = a.id
	case q.Kind == core.AckID:
		id = q.ID
	default:
		return "", 0, false, nil
	}
	peer, ok := brokerOf(id)
	if !ok || peer == s.cfg.Cluster.Self {
		return "", 0, false, nil
	}
	return id, peer, true, nil
}

// brokerOf is the broker that gave the answer with that id.
func brokerOf(id string) (topology.Ordinal, bool) {
	for i := range len(id) {
		if id[i] == '.' {
			n, err := strconv.ParseUint(id[:i], 10, 31)
			return topology.Ordinal(n), err == nil
		}
	}
	return 0, false
}

// awaitHanded is awaitOpen for the answer that was handed on. The caller holds group.mu, which is released meanwhile.
func (ses *session) awaitHanded(ctx context.Context) error {
	g := ses.group
	if a := ses.handed; a != nil && a.state == writing {
		g.mu.Unlock()
		err := waitDone(ctx, a.done, writeGrace)
		g.mu.Lock()
		if err != nil {
			return err
		}
	}
	if a := ses.handed; a != nil && a.state == written && !a.stale && !a.reached(core.CallerFrom(ctx).Conn) {
		g.mu.Unlock()
		a.waitReached(ctx, receiveGrace)
		g.mu.Lock()
	}
	return nil
}

// pollAck settles the open answer of ses as a poll does, without reading on. What an ack names is committed while it is open, also where
// another poll of the consumer has come since or waits: one that was sent before the answer reached the consumer may come late.
func (s *Service) pollAck(ctx context.Context, ses *session, q core.Ack) (core.AckResult, error) {
	if q.Kind == core.AckID {
		return s.settle(ctx, ses, q)
	}
	_, err := s.enterGate(ctx, ses)
	switch {
	case errors.Is(err, errSuperseded):
		return core.AckUnknown, nil
	case err != nil:
		return "", err
	}
	defer func() { <-ses.gate }()
	return s.settle(ctx, ses, q)
}

// leadersFor lists the other brokers that lead what the member of ses owns. missing tells that some partition has no leader
// that is up.
func (s *Service) leadersFor(ses *session) (peers []topology.Ordinal, missing bool) {
	live := s.cfg.Cluster.Peers.Live()
	for _, start := range ses.ownedTokens(s) {
		leader, err := s.cfg.Cluster.Leaders.Leader(start)
		switch {
		case err != nil:
			missing = true
		case leader == s.cfg.Cluster.Self || slices.Contains(peers, leader):
		case slices.Contains(live, leader):
			peers = append(peers, leader)
		default:
			missing = true
		}
	}
	slices.Sort(peers)
	return peers, missing
}

// handOn writes the answer of another broker, and remembers whether that came to its end.
func (s *Service) handOn(ctx context.Context, ses *session, from *relayed, respond core.Responder[core.PollResult]) {
	defer from.release()
	g := ses.group
	a := &answer{id: from.ID, conn: core.CallerFrom(ctx).Conn, done: make(chan struct{}), stale: ses.explicit.Load()}
	g.mu.Lock()
	ses.handed = a
	g.mu.Unlock()
	complete := false
	defer func() {
		g.mu.Lock()
		defer g.mu.Unlock()
		if complete {
			a.state = written
		} else if ses.handed == a {
			ses.handed = nil // the next poll gives it back
		}
		close(a.done)
	}()
	from.Assignment = s.assignmentOf(ses)
	s.metrics.polled(core.PollRecords, 0)
	if complete = s.send(respond, ses, &from.PollResult); !complete {
		s.tellDropped(ses, from.ID)
	}
}

// commitAround is commit for an answer of whichever broker. It returns what was refused, as topic/partition.
//
// The session keeps what it has handed on until all of that is committed: a commit of a part, or one that failed, is followed
// by another one, which must not find that nothing is open.
func (s *Service) commitAround(ctx context.Context, ses *session, q core.Ack, p core.PartialCommit) (refused []string, err error) {
	switch {
	case q.Kind == core.AckNone:
		if err := s.releaseEverywhere(ctx, ses); err != nil {
			return nil, err
		}
	case ses.lacksAck(q) && !p.IsWhole():
		return nil, s.commitOffsets(ctx, ses, p)
	case q.Kind == core.AckLast && p.IsWhole():
		if _, err := s.settlePeers(ctx, ses, settleRequest{Durable: true}); err != nil {
			return nil, fmt.Errorf("commit: %w", err)
		}
	}
	return s.commitAnswer(ctx, ses, q, p)
}

// commitAnswer is commitAround for what this broker knows of.
func (s *Service) commitAnswer(ctx context.Context, ses *session, q core.Ack, p core.PartialCommit) (refused []string, err error) {
	if q.Kind == core.AckLast && p.IsWhole() && ses.handedBefore() {
		return nil, core.ErrRevoked
	}
	id, peer, remote, err := s.answerOf(ctx, ses, q, q.Kind == core.AckNone)
	if err == nil && remote && id != "" {
		refused, err = s.commitAt(ctx, peer, ses, id, p)
		older := q.Kind == core.AckLast && errors.Is(err, core.ErrStalePoll) // it polled through other brokers since
		if older || err == nil && p.IsWhole() {
			ses.forgetHanded(id)
		}
		if !older {
			return refused, err
		}
		remote, err = false, nil
	}
	switch {
	case err != nil:
		return nil, err
	case remote:
		return nil, errNotReached
	case q.Kind == core.AckLast && !p.IsWhole() && !ses.opensOwn():
		return nil, s.settlePart(ctx, ses.id, p)
	}
	list, err := s.commit(ctx, ses, q, p)
	return names(list), err
}

// errNotReached means that a commit does not name the answer that it is about, and as far as the broker knows the client
// does not have that yet.
var errNotReached = fmt.Errorf("commit: the last answer is not known to be with the client yet; ack names it: %w", topology.ErrUnavailable)

// opensOwn reports whether this broker's latest open response went directly to the consumer. For a
// proxied response, only the proxying broker knows whether it arrived.
func (ses *session) opensOwn() bool {
	ses.group.mu.Lock()
	defer ses.group.mu.Unlock()
	return ses.open != nil && !ses.open.relayed
}

// handedBefore tells whether the last answer of another broker that this one handed on was for who had the consumer id before.
func (ses *session) handedBefore() bool {
	ses.group.mu.Lock()
	defer ses.group.mu.Unlock()
	return ses.handed != nil && ses.handed.stale
}

// forgetHanded forgets the answer of another broker under that id, if it is the last one.
func (ses *session) forgetHanded(id string) {
	ses.group.mu.Lock()
	defer ses.group.mu.Unlock()
	if ses.handed != nil && ses.handed.id == id {
		ses.handed = nil
	}
}

// names are topic/partition of deliveries.
func names(list []delivery) []string {
	out := make([]string, 0, len(list))
	for i := range list {
		out = append(out, fmt.Sprintf("%s/%d", list[i].sub.name, list[i].partition))
	}
	return out
}
