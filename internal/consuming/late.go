package consuming

import (
	"context"
	"encoding/json"
	"time"

	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/topology"
)

// A consumer that names its answers may ask another broker each time. What such a broker asks for it says with its first poll that all that is
// open did not arrive. But a poll may be late: sent for a request that was answered with records of somebody else, and overtaken by those
// that the consumer has made through a third broker since. It must not take back what that one has just handed on. Only the
// consumer knows which of them came first, and says so with its next ack, so that is waited for.

// lookForAck is how often it looks whether the ack has come.
const lookForAck = 5 * time.Millisecond

// noPeer stands for a request that no other broker has sent.
const noPeer topology.Ordinal = -1

// peerOf is the broker that has sent a request on, or noPeer.
func peerOf(ctx context.Context) topology.Ordinal {
	if via := core.CallerFrom(ctx).Via; via != nil {
		return *via
	}
	return noPeer
}

// isLate waits until it is known whether a poll of another broker comes behind what a third one was given. Then it is of no use. What is named
// in ahead is with the consumer, and stays open: nobody waits for the ack of that.
func (s *Service) isLate(ctx context.Context, ses *session, ahead []string) bool {
	from, began := peerOf(ctx), s.cfg.Now()
	waits := func() (wait, late bool) {
		g := ses.group
		g.mu.Lock()
		defer g.mu.Unlock()
		a := ses.open
		switch {
		case ses.ackedBy != from && ses.ackedAt.After(began):
			return false, true
		case a == nil || a.by == from || a.number <= ses.newestOf(ahead):
			return false, false
		}
		return s.cfg.Now().Sub(a.given) < s.cfg.AckGrace, false
	}
	wait, late := waits()
	if !wait {
		return late
	}
	look := time.NewTicker(lookForAck)
	defer look.Stop()
	for wait {
		select {
		case <-look.C:
		case <-ctx.Done():
			return true
		}
		wait, late = waits()
	}
	return late
}

// noteAck notes which broker has sent the ack of an answer. The caller holds group.mu.
func (s *Service) noteAck(ctx context.Context, ses *session) {
	ses.ackedBy, ses.ackedAt = peerOf(ctx), s.cfg.Now()
}

// tellDropped has the broker that gave an answer take it back at once, since it was not handed on: another one may ask for the consumer
// next, and would wait for its ack.
func (s *Service) tellDropped(ses *session, id string) {
	g := ses.group
	g.mu.Lock()
	alone := len(ses.turns) == 0 // no other broker has asked for it, so the next poll comes from here too
	g.mu.Unlock()
	peer, ok := brokerOf(id)
	if alone || !ok {
		return
	}
	body, err := json.Marshal(settleRequest{ID: ses.id, Dropped: id})
	if err != nil {
		return
	}
	go func() {
		ctx, cancel := context.WithTimeout(context.Background(), s.cfg.TellTimeout)
		defer cancel()
		_, _ = s.cfg.Cluster.Gossiper.SendConsumerCommit(ctx, peer, body) // else the next poll takes it back
	}()
}

// takeBackDropped gives back the last answer of ses, if it is that one.
func (s *Service) takeBackDropped(ses *session, id string) {
	g := ses.group
	g.mu.Lock()
	defer g.mu.Unlock()
	if a := ses.open; a != nil && a.id == id {
		ses.open = nil
		ses.giveBackOne(a)
		ses.wakeSiblings()
	}
}
