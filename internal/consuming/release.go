package consuming

import (
	"context"

	"github.com/skeinmq/skein/internal/core"
)

// release has the records in the open responses of ses at this broker redelivered.
func (ar *ackRouter) release(ses *session) (hadOpen bool, _ error) {
	ses.group.mu.Lock()
	defer ses.group.mu.Unlock()
	if ses.closed {
		return false, core.ErrNotRegistered
	}
	hadOpen = len(ses.deliveries.Responses()) > 0
	ses.relayed = nil
	ses.deliveries.Lost = false
	ses.peersSettled.Store(false)
	ses.lacksLast.Store(true)
	ses.countRestart()
	ses.deliveries.KeepUpTo(0)
	return hadOpen, nil
}

// releaseEverywhere is release at every broker.
func (ar *ackRouter) releaseEverywhere(ctx context.Context, ses *session) error {
	ar.advanceEpoch(ses)
	defer ses.lacksLast.Store(false)
	// A client that disconnects must not cancel the release. A peer that misses it releases the records at
	// its next poll, and does not commit them (D6).
	_, _ = ar.settlePeers(context.WithoutCancel(ctx), ses, settleRequest{Release: true})
	_, err := ar.release(ses)
	return err
}

// releaseDropped releases the latest response of ses if it has the given poll id.
func (ar *ackRouter) releaseDropped(ses *session, id string) {
	g := ses.group
	g.mu.Lock()
	defer g.mu.Unlock()
	if latest := ses.latest(); latest != nil && latest.ID == id {
		ses.abandon(latest)
	}
}
