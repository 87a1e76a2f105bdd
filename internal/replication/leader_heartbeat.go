package replication

import (
	"slices"
	"time"

	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/data/diskspace"
	"github.com/skeinmq/skein/internal/replication/wire"
)

// openingTimeouts is for how many failure timeouts a replica may be opening a generation.
const openingTimeouts = 5

func (ld *leader) tick(g *generation) {
	ld.publishLease(g)
	ld.stopDeferring(g)
	ld.checkFollowers(g)
	beat := false
	for _, f := range g.lead.followers {
		f.trackLag(ld.step.now)
		switch {
		case f.conn == nil:
		case !f.synced:
			if ld.step.now.Sub(f.begun) >= ld.cfg.Heartbeat {
				ld.beginSession(f)
			}
		default:
			if ld.step.now.Sub(f.lastHeartbeat) >= ld.cfg.Heartbeat {
				ld.heartbeat(f)
				beat = true
			}
			ld.catchUp(f)
		}
	}
	if beat {
		g.pruneChanged()
	}
	if ld.withoutQuorum(g) > ld.cfg.Lease && ld.step.now.Sub(g.lead.lostReported) > ld.cfg.Lease {
		g.lead.lostReported = ld.step.now
		ld.step.emit(LostMajority{Gen: g.id})
	}
}

// heartbeat renews the lease, and sends the marks that no batch has carried.
func (ld *leader) heartbeat(f *followerSession) {
	m := ld.step.heartbeats.take()
	m.Gen, m.Incarnation, m.Sent, m.Marks = f.g.id, ld.cfg.Incarnation, ld.step.now.UnixNano(), m.Marks[:0]
	for _, l := range f.g.lead.changed {
		if p := &l.progress[f.index]; p.sentHW != l.hw || p.sentStart != l.start {
			p.sentHW, p.sentStart = l.hw, l.start
			m.Marks = append(m.Marks, wire.Mark{Log: l.log, HighWatermark: l.hw, Start: l.start})
		}
	}
	f.lastHeartbeat, m.Term = ld.step.now, ld.requestTerm(f)
	ld.step.send(f.conn, m)
}

// markChanged queues the marks of l for the next heartbeat.
func (l *span) markChanged() {
	if !l.changed && len(l.g.lead.followers) > 0 {
		l.changed = true
		l.g.lead.changed = append(l.g.lead.changed, l)
	}
}

// pruneChanged forgets the marks that all synced followers were sent. The others get them when
// their sessions begin.
func (g *generation) pruneChanged() {
	g.lead.changed = slices.DeleteFunc(g.lead.changed, func(l *span) bool {
		l.changed = slices.ContainsFunc(g.lead.followers, func(f *followerSession) bool {
			p := &l.progress[f.index]
			return f.synced && (p.sentHW != l.hw || p.sentStart != l.start)
		})
		return !l.changed
	})
}

// handleHeartbeatAck takes a lease grant, which counts from when the heartbeat was sent (F20).
func (ld *leader) handleHeartbeatAck(f *followerSession, m *wire.HeartbeatAck) {
	if f.g.sealed {
		return
	}
	if m.Reason != wire.ReasonNone {
		ld.handleRejection(f, m.Reason)
		return
	}
	f.heard, f.full = ld.step.now, m.Full
	f.depletion = diskspace.Depletion(m.Depletion)
	if sent := time.Unix(0, m.Sent); !sent.After(ld.step.now) {
		f.grant(sent)
		f.term.extend(sent, m.Term)
		ld.publishLease(f.g)
	}
}

// mayBeOpening reports whether a replica that began to open a generation at the given time still
// counts as alive (O8).
func (ld *leader) mayBeOpening(since time.Time) bool {
	return ld.step.now.Sub(since) < openingTimeouts*ld.cfg.FailureTimeout
}

// announceOpening sends Begin for a generation that this broker is still opening, so that followers
// do not report it as silent. Responses are ignored until it is open.
func (ld *leader) announceOpening(o Opened) {
	if o.Gen.Leader != ld.cfg.Self || o.Gen.Run != ld.cfg.Incarnation || !ld.mayBeOpening(o.requested) {
		return
	}
	for _, r := range o.Gen.Replicas[1:] {
		if cn := ld.conns.latest(r.Ordinal, true); cn != nil {
			ld.step.send(cn, &wire.Begin{Gen: o.Gen.ID(), Incarnation: ld.cfg.Incarnation})
		}
	}
}

// A follower normally learns a high watermark from the log's next batch or from the next heartbeat.
// That is too late for the consumers that read from it, so a leader sends such a follower a heartbeat
// as soon as the high watermark moves (P14). Other followers get no additional messages.
const servesReadsFor = 5 * time.Second

func (ld *leader) servesReads(f *followerSession) bool {
	return ld.step.now.Before(ld.readUntil[f.ordinal])
}

// announceCommits sends the high watermarks that moved in this Step to the followers that serve reads.
func (ld *leader) announceCommits() {
	for _, g := range ld.gens.sorted {
		if !g.lead.committed {
			continue
		}
		g.lead.committed = false
		sent := false
		for _, f := range g.lead.followers {
			if f.synced && !g.sealed && ld.servesReads(f) {
				ld.heartbeat(f)
				sent = true
			}
		}
		if sent {
			g.pruneChanged()
		}
	}
}

// ServesReads makes this broker announce commits to a peer at once, for the next few seconds.
func (r *Runner) ServesReads(peer topology.Ordinal) { r.step(ServesReads{Peer: peer}) }
