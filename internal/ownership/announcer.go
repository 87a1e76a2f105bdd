package ownership

import (
	"cmp"
	"slices"
	"time"

	"github.com/skeinmq/skein/internal/core/topology"
)

const (
	// resendAfter is the pause after a Commit that a peer did not receive or could not apply.
	resendAfter = 200 * time.Millisecond
	// timeoutPerEnd extends the timeout of a Commit for each log end that it carries.
	timeoutPerEnd = 50 * time.Microsecond
)

// announcer pushes decisions to live peers (O3), in order and one at a time. It drops a peer's queue
// when the peer goes down, and digests repair what was lost.
type announcer struct {
	*protocol

	outboxes map[topology.Ordinal]*outbox // of every peer that has been up
}

type outbox struct {
	queue     []announcement          // parents first; emptied when the peer goes down or restarts
	sending   bool                    // a Commit for queue[0] is in flight
	notBefore time.Time               // end of the pause after a failure
	resent    byGeneration[time.Time] // when Behind may next resend the generation's decision
}

// announcement is a decision that a peer may lack. delivered, if not nil, runs once the peer has it.
type announcement struct {
	decision  *topology.Decision
	delivered func()
}

func announcements(list []*topology.Decision) (queue []announcement) {
	for _, d := range list {
		queue = append(queue, announcement{decision: d})
	}
	return queue
}

func (a *announcer) peerCameUp(o topology.Ordinal) {
	a.outboxes[o] = cmp.Or(a.outboxes[o], &outbox{})
	a.outboxes[o].resent = nil
	a.clear(o)
}

func (a *announcer) clear(o topology.Ordinal) {
	a.outboxes[o].queue, a.outboxes[o].sending = nil, false
}

// announce queues decisions for a peer. delivered runs once the peer has the last one.
func (a *announcer) announce(o topology.Ordinal, delivered func(), list ...*topology.Decision) {
	if box := a.outboxes[o]; a.members.livePeer(o) != nil && len(list) > 0 {
		box.queue = append(box.queue, announcements(list)...)
		box.queue[len(box.queue)-1].delivered = delivered
		a.sendNext(o)
	}
}

// retry resumes the queues that paused after a failure.
func (a *announcer) retry() {
	var waiting []topology.Ordinal
	for o, box := range a.outboxes {
		if len(box.queue) > 0 {
			waiting = append(waiting, o)
		}
	}
	slices.Sort(waiting)
	for _, o := range waiting {
		a.sendNext(o)
	}
}

func (a *announcer) sendNext(o topology.Ordinal) {
	box, p := a.outboxes[o], a.members.peers[o]
	if box.sending || len(box.queue) == 0 || a.now.Before(box.notBefore) {
		return
	}
	box.sending = true
	head, incarnation := box.queue[0], p.info.Run
	d := a.history.ForPeer(head.decision, o)
	timeout := a.roundTimeout() + time.Duration(len(d.Ends))*timeoutPerEnd
	a.rpc.call(o, topology.Commit{Decision: d}, timeout, func(resp any, err error) {
		if p.info.Run != incarnation || len(box.queue) == 0 || box.queue[0].decision != head.decision {
			return
		}
		box.sending = false
		c, ok := resp.(topology.Committed)
		if err != nil || !ok {
			box.notBefore = a.now.Add(resendAfter)
			return
		}
		box.queue = box.queue[1:]
		if c.Outcome == topology.OutcomeAccepted && head.delivered != nil {
			head.delivered()
		} else if c.Outcome == topology.OutcomeUnknown {
			if missing := a.history.Ancestors(head.decision, c.Have); len(missing) > 0 {
				box.queue = append(append(announcements(missing), head), box.queue...)
			} else { // the peer may lack the ends, and would reject the successors too (O20)
				box.notBefore = a.now.Add(resendAfter)
			}
		}
		a.sendNext(o)
	})
}

// peerBehind sends a replica the decision that created an open generation (P2). The event can repeat
// many times before that arrives.
func (a *announcer) peerBehind(ev Behind) {
	d, box := a.history.CreatedBy(ev.Gen), a.outboxes[ev.Peer]
	if !a.history.IsOpen(ev.Gen) || box == nil || a.now.Before(box.resent[ev.Gen]) ||
		slices.ContainsFunc(box.queue, func(queued announcement) bool { return queued.decision == d }) {
		return
	}
	if len(box.resent) >= 64 || box.resent == nil {
		box.resent = byGeneration[time.Time]{}
	}
	box.resent[ev.Gen] = a.now.Add(a.cfg.FailureTimeout)
	a.announce(ev.Peer, nil, d)
}
