package proxy

import (
	"context"

	"github.com/skeinmq/skein/internal/core"
)

// release has the records in the open responses of ses at this broker redelivered.
func (ar *Acks) release(ses *RoutedSession) (hadOpen bool, _ error) {
	ses.Group.Lock()
	defer ses.Group.Unlock()
	if ses.Closed {
		return false, core.ErrNotRegistered
	}
	hadOpen = len(ses.Deliveries.Responses()) > 0
	ses.Relayed = nil
	ses.Deliveries.Lost = false
	ses.peersSettled.Store(false)
	ses.LacksLast.Store(true)
	ses.CountRestart()
	ses.Deliveries.KeepUpTo(0)
	return hadOpen, nil
}

// releaseEverywhere is release at every broker.
func (ar *Acks) releaseEverywhere(ctx context.Context, ses *RoutedSession) error {
	ses.AdvanceEpoch(ar.cfg.Now())
	defer ses.LacksLast.Store(false)
	// A client that disconnects must not cancel the release. A peer that misses it releases the records at
	// its next poll, and does not commit them (D6).
	_, _ = ar.settlePeers(context.WithoutCancel(ctx), ses, settleRequest{Release: true})
	_, err := ar.release(ses)
	return err
}

// releaseDropped releases the latest response of ses if it has the given poll id.
func (ar *Acks) releaseDropped(ses *RoutedSession, id string) {
	g := ses.Group
	g.Lock()
	defer g.Unlock()
	if latest := ses.Latest(); latest != nil && latest.ID == id {
		ses.Abandon(latest)
	}
}
