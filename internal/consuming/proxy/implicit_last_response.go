package proxy

import (
	"time"
)

// In implicit mode, a request without an ack refers to the consumer's last response. No broker sees
// all of a consumer's polls, so each keeps its own candidate (Session.Latest or Session.Relayed), and
// such a request commits the candidates of all brokers. That is safe under one invariant (D6):
//
//	every candidate is either the last response or already acknowledged.
//
// A poll without an ack preserves it, because it acknowledges the response before it. A poll that names
// a response ends implicit mode. That leaves ack=none, which declines the last response:
//
//  1. The broker advances Session.epoch, and every broker drops its candidate (releaseEverywhere).
//  2. A peer that misses the call sees the newer epoch in the next settleRequest or its reply, and
//     marks its candidate stale instead of committing it.
//
// Relying on the poll itself is not enough: it stops at the first broker that has records.

// knowsLast reports whether this broker can account for the consumer's last response: it served the
// last poll, or there was none since the consumer registered or released its records. A broker
// without a candidate may have forgotten one in a restart or an expiry, so a commit succeeds only
// if some broker knows (D6).
func (ses *RoutedSession) knowsLast() bool {
	ses.Group.Lock()
	defer ses.Group.Unlock()
	hasForgotten := ses.LacksLast.Load() || ses.Deliveries.Lost
	return ses.Awaiting > 0 || !hasForgotten
}

// markOvertaken records that the consumer polled another broker after this one's open response.
func (ses *RoutedSession) markOvertaken() {
	ses.Group.Lock()
	defer ses.Group.Unlock()
	ses.Deliveries.Lost = false
	ses.LacksLast.Store(true)
	if latest := ses.Latest(); latest != nil {
		latest.Overtaken = true
	}
}

// isOvertaken reports whether this broker's candidate is known not to be the last response.
func (ses *RoutedSession) isOvertaken() bool {
	ses.Group.Lock()
	defer ses.Group.Unlock()
	latest := ses.Latest()
	return ses.Relayed == nil && latest != nil && latest.Overtaken
}

// hasLastPerBroker reports whether the consumer polls each broker separately, and so keeps a last
// response for each.
func (ses *RoutedSession) hasLastPerBroker(now time.Time) bool {
	ses.Group.Lock()
	defer ses.Group.Unlock()
	return ses.pollsInParallel(now)
}

// hasDirectResponse reports whether this broker's latest open response went directly to the consumer
// and is not stale.
func (ses *RoutedSession) hasDirectResponse() bool {
	ses.Group.Lock()
	defer ses.Group.Unlock()
	return ses.Latest().IsDirect()
}

// relayedIsStale reports whether the relayed response can no longer be committed implicitly.
func (ses *RoutedSession) relayedIsStale() bool {
	ses.Group.Lock()
	defer ses.Group.Unlock()
	return ses.Relayed != nil && ses.Relayed.Stale
}
