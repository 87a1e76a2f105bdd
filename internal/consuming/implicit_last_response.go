package consuming

import (
	"time"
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
	return ses.awaiting > 0 || !ses.lacksLast.Load() && !ses.deliveries.Lost
}

// markOvertaken records that the consumer polled another broker after this one's open response.
func (ses *session) markOvertaken() {
	ses.group.mu.Lock()
	defer ses.group.mu.Unlock()
	ses.deliveries.Lost = false
	ses.lacksLast.Store(true)
	if latest := ses.latest(); latest != nil {
		latest.overtaken = true
	}
}

// isOvertaken reports whether this broker's candidate is known not to be the last response.
func (ses *session) isOvertaken() bool {
	ses.group.mu.Lock()
	defer ses.group.mu.Unlock()
	latest := ses.latest()
	return ses.relayed == nil && latest != nil && latest.overtaken
}

// hasLastPerBroker reports whether the consumer polls each broker separately, and so keeps a last
// response for each.
func (ses *session) hasLastPerBroker(now time.Time) bool {
	ses.group.mu.Lock()
	defer ses.group.mu.Unlock()
	return ses.pollsInParallel(now)
}

// advanceEpoch starts a new epoch of ses at this broker.
func (ar *ackRouter) advanceEpoch(ses *session) {
	ses.group.mu.Lock()
	defer ses.group.mu.Unlock()
	ses.epoch = max(ses.epoch+1, ar.cfg.Now().UnixMilli())
}

// markStale excludes the open responses of ses from implicit commits, because a restarted consumer
// has not seen what its previous process received. The caller does not hold group.mu.
func (ses *session) markStale() {
	ses.group.mu.Lock()
	defer ses.group.mu.Unlock()
	if latest := ses.latest(); latest != nil {
		latest.stale = true
	}
	if ses.relayed != nil {
		ses.relayed.stale = true
	}
	ses.lastDirectPoll = time.Time{} // the client may switch brokers
}

// observeEpoch marks ses stale if epoch is newer than its own. A broker that missed a registration
// learns of it this way, before a peer's request can commit the previous process's records.
func (ses *session) observeEpoch(epoch int64) {
	ses.group.mu.Lock()
	later := epoch > ses.epoch
	ses.epoch = max(ses.epoch, epoch)
	ses.group.mu.Unlock()
	if later {
		ses.markStale()
	}
}

func (ses *session) currentEpoch() int64 {
	ses.group.mu.Lock()
	defer ses.group.mu.Unlock()
	return ses.epoch
}

// hasDirectResponse reports whether this broker's latest open response went directly to the consumer
// and is not stale.
func (ses *session) hasDirectResponse() bool {
	ses.group.mu.Lock()
	defer ses.group.mu.Unlock()
	return ses.latest().isDirect()
}

// relayedIsStale reports whether the relayed response can no longer be committed implicitly.
func (ses *session) relayedIsStale() bool {
	ses.group.mu.Lock()
	defer ses.group.mu.Unlock()
	return ses.relayed != nil && ses.relayed.stale
}
