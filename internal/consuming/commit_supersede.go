package consuming

import (
	"context"
	"time"

	"github.com/skeinmq/skein/internal/consuming/clusterview"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/interbroker/call"
)

// In implicit mode, a request without an ack refers to the consumer's last response. No broker sees
// all of a consumer's polls, so each keeps its own candidate (session.latest or session.relayed), and
// such a request commits the candidates of all brokers. That is safe under one invariant (D6):
//
//	every candidate is either the last response or already acknowledged.
//
// A poll without an ack preserves it, because it acknowledges the response before it. A poll with
// an ack may leave earlier responses unacknowledged, so it supersedes them before it reads:
//
//  1. The broker drops its own candidate.
//  2. It advances session.epoch and has its peers drop theirs.
//  3. A peer that misses the call sees the newer epoch in the next settleRequest or its reply, and
//     marks its candidate stale instead of committing it.
//
// Relying on the poll itself is not enough: it stops at the first broker that has records. Polls
// with local=true are exempt, because that client keeps a separate last response for each broker.

// supersede stops requests without an ack from referring to the responses delivered so far. They
// stay open, so their poll ids remain valid until a poll releases them. The caller does not hold
// group.mu.
func (ses *session) supersede() {
	ses.group.mu.Lock()
	defer ses.group.mu.Unlock()
	ses.prefetched, ses.latest, ses.relayed, ses.lost = ses.responses(), nil, nil, false
	ses.peersSettled.Store(false)
	ses.localBrokers = nil
	ses.lacksLast.Store(true)
}

// knowsLast reports whether this broker can account for the consumer's last response: it served the
// last poll, or there was none since the consumer registered or released its records. A broker
// without a candidate may have forgotten one in a restart or an expiry, so a commit succeeds only
// if some broker knows (D6).
func (ses *session) knowsLast() bool {
	ses.group.mu.Lock()
	defer ses.group.mu.Unlock()
	return ses.awaiting > 0 || !ses.lacksLast.Load() && !ses.lost
}

// supersedeRequest has a peer drop its candidate.
type supersedeRequest struct {
	consumerKey
	Epoch int64 `json:"life"`
}

// markOvertaken records that the consumer polled another broker after this one's open response.
func (ses *session) markOvertaken() {
	ses.group.mu.Lock()
	defer ses.group.mu.Unlock()
	ses.lost = false
	ses.localBrokers = nil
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
	return ses.latest != nil && ses.latest.local || ses.pollsInParallel(now)
}

// advanceEpoch starts a new epoch of ses at this broker and returns it.
func (ar *ackRouter) advanceEpoch(ses *session) int64 {
	ses.group.mu.Lock()
	defer ses.group.mu.Unlock()
	ses.epoch = max(ses.epoch+1, ar.cfg.Now().UnixMilli())
	return ses.epoch
}

// release supersedes the open responses of ses at this broker and has their records redelivered.
func (ar *ackRouter) release(ses *session) (hadOpen bool, _ error) {
	ses.supersede()
	ses.group.mu.Lock()
	defer ses.group.mu.Unlock()
	if ses.closed {
		return false, core.ErrNotRegistered
	}
	hadOpen = len(ses.responses()) > 0
	ses.lost = false
	ar.dispatcher.countRestart(ses, core.Ack{Kind: core.AckNone})
	ses.keepPrefetched(nil)
	return hadOpen, nil
}

// releaseEverywhere is release at every broker.
func (ar *ackRouter) releaseEverywhere(ctx context.Context, ses *session) error {
	ar.advanceEpoch(ses)
	defer ses.lacksLast.Store(false)
	// A client that disconnects must not cancel the release. For failures, see step 3.
	_, _ = ar.settlePeers(context.WithoutCancel(ctx), ses, settleRequest{Release: true})
	_, err := ar.release(ses)
	return err
}

// supersedeEverywhere is supersede at every broker. A consumer that keeps polling one broker costs
// no calls after the first, unless its ack suggests that it missed a response.
func (ar *ackRouter) supersedeEverywhere(ctx context.Context, ses *session, acked core.AckResult) {
	if ses.explicit.Load() {
		return
	}
	ses.supersede()
	if ses.soleEntry.Swap(true) && acked != core.AckRepeated && acked != core.AckUnknown {
		return
	}
	ar.supersedeAtPeers(ctx, ses)
}

func (ar *ackRouter) supersedeAtPeers(ctx context.Context, ses *session) {
	// For failures, see step 3.
	clusterview.Notify(ctx, ar.cluster, ar.calls.supersede, supersedeRequest{ses.key(), ar.advanceEpoch(ses)})
}

func (ar *ackRouter) handleSupersede(_ context.Context, r supersedeRequest) (call.None, error) {
	if ses, err := ar.members.findForPeer(r.consumerKey); err == nil {
		ses.soleEntry.Store(false)
		ses.observeEpoch(r.Epoch)
		ses.supersede()
	}
	return call.None{}, nil
}
