package consuming

import (
	"context"
	"time"

	"github.com/skeinmq/skein/internal/core"
)

// In implicit mode, a request without an ack refers to the consumer's last response. No broker sees
// all of a consumer's polls, so each keeps its own candidate (session.latest or session.relayed), and
// such a request commits the candidates of all brokers. That is safe under one invariant (D6):
//
//	every candidate is either the last response or already acknowledged.
//
// A poll without an ack preserves it, because it acknowledges the response before it. A poll that names
// a response ends implicit mode. That leaves ack=none, which declines the last response:
//
//  1. The broker advances session.epoch, and every broker drops its candidate (releaseEverywhere).
//  2. A peer that misses the call sees the newer epoch in the next settleRequest or its reply, and
//     marks its candidate stale instead of committing it.
//
// Relying on the poll itself is not enough: it stops at the first broker that has records.

// knowsLast reports whether this broker can account for the consumer's last response: it served the
// last poll, or there was none since the consumer registered or released its records. A broker
// without a candidate may have forgotten one in a restart or an expiry, so a commit succeeds only
// if some broker knows (D6).
func (ses *session) knowsLast() bool {
	ses.group.mu.Lock()
	defer ses.group.mu.Unlock()
	return ses.awaiting > 0 || !ses.lacksLast.Load() && !ses.lost
}

// markOvertaken records that the consumer polled another broker after this one's open response.
func (ses *session) markOvertaken() {
	ses.group.mu.Lock()
	defer ses.group.mu.Unlock()
	ses.lost = false
	ses.lacksLast.Store(true)
	if ses.latest != nil {
		ses.latest.overtaken = true
	}
}

// isOvertaken reports whether this broker's candidate is known not to be the last response.
func (ses *session) isOvertaken() bool {
	ses.group.mu.Lock()
	defer ses.group.mu.Unlock()
	return ses.relayed == nil && ses.latest != nil && ses.latest.overtaken
}

// hasLastPerBroker reports whether the consumer polls each broker separately, and so keeps a last
// response for each.
func (ses *session) hasLastPerBroker(now time.Time) bool {
	ses.group.mu.Lock()
	defer ses.group.mu.Unlock()
	return ses.pollsInParallel(now)
}

// advanceEpoch starts a new epoch of ses at this broker and returns it.
func (ar *ackRouter) advanceEpoch(ses *session) int64 {
	ses.group.mu.Lock()
	defer ses.group.mu.Unlock()
	ses.epoch = max(ses.epoch+1, ar.cfg.Now().UnixMilli())
	return ses.epoch
}

// release has the records in the open responses of ses at this broker redelivered.
func (ar *ackRouter) release(ses *session) (hadOpen bool, _ error) {
	ses.group.mu.Lock()
	defer ses.group.mu.Unlock()
	if ses.closed {
		return false, core.ErrNotRegistered
	}
	hadOpen = len(ses.responses()) > 0
	ses.relayed = nil
	ses.lost = false
	ses.peersSettled.Store(false)
	ses.lacksLast.Store(true)
	ar.dispatcher.countRestart(ses, core.Ack{Kind: core.AckNone})
	ses.keepPrefetched(nil)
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
