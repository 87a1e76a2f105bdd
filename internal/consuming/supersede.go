package consuming

import (
	"context"

	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/topology"
)

// In implicit mode, a request without an ack refers to the consumer's last response. No broker sees
// all of a consumer's polls, so each keeps its own candidate (session.open or session.handed), and
// such a request commits the candidates of all brokers. That is safe under one invariant:
//
//	every candidate is either the last response or already acknowledged.
//
// A poll without an ack preserves it, because it acknowledges the response before it. A poll with
// an ack may leave earlier responses unacknowledged, so it supersedes them before it reads:
//
//  1. The broker drops its own candidate.
//  2. It advances session.life and has its peers drop theirs.
//  3. A peer that misses the call sees the newer life in the next settleRequest or its reply, and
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
	ses.ahead, ses.open, ses.handed = ses.answersOpen(), nil, nil
}

// advanceLife starts a new life of ses at this broker and returns it.
func (s *Service) advanceLife(ses *session) int64 {
	ses.group.mu.Lock()
	defer ses.group.mu.Unlock()
	ses.life = max(ses.life+1, s.cfg.Now().UnixMilli())
	return ses.life
}

// release supersedes the open responses of ses at this broker and has their records redelivered.
func (s *Service) release(ctx context.Context, ses *session) error {
	ses.supersede()
	_, err := s.settle(ctx, ses, core.Ack{Kind: core.AckNone})
	return err
}

// releaseEverywhere is release at every broker.
func (s *Service) releaseEverywhere(ctx context.Context, ses *session) error {
	s.advanceLife(ses)
	// A client that disconnects must not cancel the release. For failures, see step 3.
	_, _ = s.settlePeers(context.WithoutCancel(ctx), ses, settleRequest{Back: true})
	return s.release(ctx, ses)
}

// supersedeEverywhere is supersede at every broker. A consumer that keeps polling one broker costs
// no calls after the first, unless its ack suggests that it missed a response.
func (s *Service) supersedeEverywhere(ctx context.Context, ses *session, acked core.AckResult) {
	if ses.explicit.Load() {
		return
	}
	ses.supersede()
	if ses.soleEntry.Swap(true) && acked != core.AckRepeated && acked != core.AckUnknown {
		return
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), s.cfg.TellTimeout)
	defer cancel()
	s.each(ctx, s.call(callSupersede), supersedeRequest{ses.id, s.advanceLife(ses)}, func(peer topology.Ordinal, _ []byte, err error) {
		if err != nil { // see step 3, which also covers brokers that predate this call
			s.log.Debug().Err(err).Int("peer", int(peer)).Str("consumer", ses.id).Msg("cannot supersede responses at a peer")
		}
	})
}

// supersedeRequest is the body of callSupersede.
type supersedeRequest struct {
	ID   string `json:"id"`
	Life int64  `json:"life"`
}

func (s *Service) handleSupersede(_ context.Context, _ topology.Ordinal, r supersedeRequest) ([]byte, error) {
	if ses, err := s.find(r.ID, nil); err == nil {
		ses.soleEntry.Store(false)
		ses.hears(r.Life)
		ses.supersede()
	}
	return nil, nil
}

// markOvertaken records that the consumer polled another broker after this one's open response.
func (ses *session) markOvertaken() {
	ses.group.mu.Lock()
	defer ses.group.mu.Unlock()
	if ses.open != nil {
		ses.open.overtaken = true
	}
}

// isOvertaken reports whether this broker's candidate is known not to be the last response.
func (ses *session) isOvertaken() bool {
	ses.group.mu.Lock()
	defer ses.group.mu.Unlock()
	return ses.handed == nil && ses.open != nil && ses.open.overtaken
}
