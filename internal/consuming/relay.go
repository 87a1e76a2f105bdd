package consuming

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"strconv"
	"time"

	"github.com/skeinmq/skein/internal/consuming/assign"
	"github.com/skeinmq/skein/internal/consuming/fetch"
	"github.com/skeinmq/skein/internal/consuming/offsets"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/token"
	"github.com/skeinmq/skein/internal/topology"
)

// relayed is a peer's response to a poll.
type relayed struct {
	core.PollResult
	mem *fetch.Reservation // covers the payload
}

// forwardGrace is how long an answer of another broker may take beyond the wait that was asked for.
const forwardGrace = 2 * time.Second

// pollAt polls a peer for ses, releasing the responses there that the client has not prefetched.
func (s *Service) pollAt(ctx context.Context, peer topology.Ordinal, ses *session, q *pollQuery) (relayed, error) {
	r := q.PollRequest
	r.Ack = core.Ack{Kind: core.AckNone, Prefetched: aheadOf(q.Ack, peer)}
	a, err := s.pollOnce(ctx, peer, ses, r)
	if errors.Is(err, core.ErrPeerConflict) {
		s.introduce(ctx, peer, ses)
		return s.pollOnce(ctx, peer, ses, r)
	}
	return a, err
}

// pollOnce sends r to a peer. The caller must release a response that has records.
func (s *Service) pollOnce(ctx context.Context, peer topology.Ordinal, ses *session, r core.PollRequest) (a relayed, err error) {
	r.Consumer = core.Consumer{ID: ses.id}
	a.mem, err = s.fetch(ctx, &r.FetchLimits, func(ctx context.Context, reserve func(int) error) (_ int, err error) {
		r.Sequence = s.nextTurn()
		a.PollResult, err = s.cfg.Cluster.Forwarder.Poll(ctx, peer, r, reserve)
		return a.Len(), err
	})
	return a, err
}

// introduce tells another broker of ses, which it does not know.
func (s *Service) introduce(ctx context.Context, peer topology.Ordinal, ses *session) {
	body, err := json.Marshal(s.infoOf(ses))
	if err != nil {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, s.cfg.TellTimeout)
	defer cancel()
	_, _ = s.cfg.Cluster.Gossiper.SendConsumerRegister(ctx, peer, body) // the poll that follows says what came of it
}

// ackAt commits the answer with that id at the broker that gave it, as the next poll there would. Where that fails its
// records are delivered again.
func (s *Service) ackAt(ctx context.Context, peer topology.Ordinal, ses *session, id string, ahead []string) core.AckResult {
	ctx, cancel := context.WithTimeout(ctx, forwardGrace)
	defer cancel()
	a, err := s.cfg.Cluster.Forwarder.Poll(ctx, peer, core.PollRequest{
		Consumer: core.Consumer{ID: ses.id}, Ack: core.Ack{Kind: core.AckID, ID: id, Prefetched: ahead}, AckOnly: true, Sequence: s.nextTurn(),
	}, nil)
	if err != nil || a.Ack == "" {
		s.log.Debug().Err(err).Int("peer", int(peer)).Str("consumer", ses.id).Msg("an ack did not reach the broker that gave the answer")
		return core.AckUnknown
	}
	return a.Ack
}

// commitAt forwards a commit to peer. The poll id may be empty if part names offsets.
func (s *Service) commitAt(ctx context.Context, peer topology.Ordinal, ses *session, id string, part core.PartialCommit) (refused []string, err error) {
	ctx, cancel := context.WithTimeout(ctx, s.cfg.AppendTimeout+forwardGrace)
	defer cancel()
	r := core.CommitRequest{Consumer: core.Consumer{ID: ses.id}, Part: part}
	if id != "" {
		r.Ack = core.Ack{Kind: core.AckID, ID: id}
	}
	return s.cfg.Cluster.Forwarder.Commit(ctx, peer, r)
}

// settleRequest asks a broker to commit what it has handed to a consumer last, if the consumer has it for certain: it asks
// elsewhere now, without naming the answer.
type settleRequest struct {
	ID      string              `json:"id"`
	Life    int64               `json:"life,omitempty"`    // its last registration that the sender knows of, see session.hears
	Durable bool                `json:"durable"`           // answer once that is on a majority
	Part    *core.PartialCommit `json:"part,omitempty"`    // only these positions of it, as the body of a commit has them; answered with true if it is here
	Nack    *core.NackRequest   `json:"nack,omitempty"`    // refuse it, and do not commit; answered likewise
	Back    bool                `json:"back,omitempty"`    // give back what is open instead: the consumer asks for it again, or wants no more of it
	Dropped string              `json:"dropped,omitempty"` // this answer of the broker that is asked was not handed on; nothing is committed
}

// settled is the answer to a settleRequest that is about the whole last answer.
type settled struct {
	Itself bool  `json:"itself,omitempty"` // the consumer asks this broker itself at the same time
	Life   int64 `json:"life,omitempty"`   // its last registration that this broker knows of

	Explicit *memberInfo `json:"explicit,omitempty"` // the member, if it is in explicit mode; nothing was committed
}

// errAlone means that too few brokers have answered to know whether a consumer has registered again since.
var errAlone = fmt.Errorf("%w: most of the other brokers do not answer", topology.ErrUnavailable)

// settlePeers has all other brokers settle what they gave ses. It returns those that the consumer asks itself at the same time, and the error of one
// that could not. Most brokers know of each registration (tellAnew), so if most answer, ses has begun anew by now when its consumer has.
func (s *Service) settlePeers(ctx context.Context, ses *session, r settleRequest) (itself []topology.Ordinal, failed error) {
	r.ID, r.Life = ses.id, ses.lastLife()
	timeout := s.cfg.TellTimeout
	if r.Durable {
		timeout = s.cfg.AppendTimeout
	}
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	var answered []topology.Ordinal
	var explicit *memberInfo
	life := r.Life
	s.each(ctx, s.cfg.Cluster.Gossiper.SendConsumerCommit, r, func(peer topology.Ordinal, answer []byte, err error) {
		var a settled
		if err == nil && len(answer) > 0 {
			err = json.Unmarshal(answer, &a)
		}
		if err != nil {
			failed = fmt.Errorf("broker %d: %w: %w", peer, topology.ErrUnavailable, err)
			return
		}
		answered, life = append(answered, peer), max(life, a.Life)
		explicit = cmp.Or(explicit, a.Explicit)
		if a.Itself {
			itself = append(itself, peer)
		}
	})
	ses.hears(life)
	if explicit != nil {
		failed = errors.Join(failed, s.adopt(ctx, *explicit))
	}
	switch {
	case s.areMost(answered):
		return itself, failed
	case failed == nil:
		return itself, errAlone
	}
	return itself, fmt.Errorf("%w: %w", errAlone, failed)
}

// settlePart has the broker that handed out the last answer of a consumer commit a part of it.
func (s *Service) settlePart(ctx context.Context, id string, part core.PartialCommit) error {
	body, err := json.Marshal(settleRequest{ID: id, Durable: true, Part: &part})
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, s.cfg.AppendTimeout)
	defer cancel()
	var failed error
	for _, peer := range s.cfg.Cluster.Peers.Live() {
		answer, err := s.cfg.Cluster.Gossiper.SendConsumerCommit(ctx, peer, body)
		switch {
		case err != nil:
			failed = fmt.Errorf("commit: broker %d: %w: %w", peer, topology.ErrUnavailable, err)
		case string(answer) == "true":
			return nil
		}
	}
	if failed != nil {
		return failed
	}
	return errNothingOpen
}

func (s *Service) handleSettle(ctx context.Context, from topology.Ordinal, r settleRequest) ([]byte, error) {
	ses, err := s.find(r.ID, nil)
	if err != nil {
		return nil, nil
	}
	ses.hears(r.Life)
	if r.Dropped != "" {
		s.takeBackDropped(ses, r.Dropped)
		return nil, nil
	}
	ses.soleEntry.Store(false)
	if r.Back {
		return nil, s.release(ctx, ses)
	}
	if ses.explicit.Load() { // the sender missed the change of mode
		info := s.infoOf(ses)
		return json.Marshal(settled{Life: info.Life, Explicit: &info})
	}
	if r.Nack != nil {
		if ses.isOvertaken() {
			return []byte("false"), nil
		}
		done, err := s.nackHere(ctx, ses, *r.Nack)
		return strconv.AppendBool(nil, done), err
	}
	if r.Part != nil {
		return s.settlePartHere(ctx, ses, *r.Part)
	}
	itself := !r.Durable && s.asksBoth(ses) // a commit may well go elsewhere while a poll waits here
	if !r.Durable && !itself {
		ses.markOvertaken()
	}
	if err := s.settleHere(ctx, ses, r.Durable); err != nil {
		return nil, err
	}
	return json.Marshal(settled{Itself: itself, Life: ses.lastLife()})
}

// settlePartHere commits a part of the last answer that this broker handed to ses. It answers false when there is none.
func (s *Service) settlePartHere(ctx context.Context, ses *session, part core.PartialCommit) ([]byte, error) {
	if part.IsWhole() {
		return nil, fmt.Errorf("%w commit: it names no positions", topology.ErrInvalid)
	}
	id, peer, remote, err := s.answerOf(ctx, ses, core.Ack{Kind: core.AckLast}, false)
	switch {
	case err != nil:
		return nil, err
	case remote && id == "":
		return nil, errNotReached
	case remote:
		if _, err = s.commitAt(ctx, peer, ses, id, part); errors.Is(err, core.ErrStalePoll) {
			ses.forgetHanded(id)
			return []byte("false"), nil
		}
	case !ses.opensOwn():
		return []byte("false"), nil
	default:
		_, err = s.commit(ctx, ses, core.Ack{Kind: core.AckLast}, part)
	}
	return []byte("true"), err
}

// settleHere commits the last answer that this broker handed to ses, if that has reached the consumer for certain.
func (s *Service) settleHere(ctx context.Context, ses *session, durable bool) error {
	id, peer, remote, err := s.answerOf(ctx, ses, core.Ack{Kind: core.AckLast}, !durable)
	switch {
	case err != nil:
		return err
	case remote && id != "" && durable:
		_, err := s.commitAt(ctx, peer, ses, id, core.PartialCommit{})
		if err == nil || errors.Is(err, core.ErrStalePoll) {
			ses.forgetHanded(id)
		}
		return ignoreConflict(err)
	case remote && id != "":
		s.ackAt(ctx, peer, ses, id, nil)
		return nil
	case remote && durable:
		return errNotReached
	case remote:
		return nil
	}
	if !durable && s.pollsHere(ses, s.cfg.Now()) > 0 {
		return nil // its next poll here settles
	}
	g := ses.group
	g.mu.Lock()
	if err := ses.awaitOpen(ctx); err != nil {
		g.mu.Unlock()
		return err
	}
	a := ses.open
	mine := a != nil && a.reached(nil)
	if a != nil && !mine && durable && !a.relayed && !a.stale {
		g.mu.Unlock()
		return errNotReached
	}
	if mine && !durable {
		s.reassignOpen(ses)
		if ses.open == a && !ses.gone {
			_, _ = s.commitOpen(ses, a, offsets.ByPoll)
		}
	}
	g.mu.Unlock()
	if mine && durable {
		_, err := s.commit(ctx, ses, core.Ack{Kind: core.AckLast}, core.PartialCommit{})
		return ignoreConflict(err)
	}
	return nil
}

// ignoreConflict leaves out that the records are another's by now.
func ignoreConflict(err error) error {
	if errors.Is(err, core.ErrRevoked) || errors.Is(err, core.ErrUnknownPoll) || errors.Is(err, core.ErrPeerConflict) {
		return nil
	}
	return err
}

// ownedTokens are the start tokens of the partitions that the member of ses owns, each once.
func (ses *session) ownedTokens(s *Service) []token.Token {
	g := ses.group
	g.mu.Lock()
	defer g.mu.Unlock()
	seen := map[token.Token]struct{}{}
	var list []token.Token
	for _, sub := range ses.subs {
		s.reassign(sub)
		if !sub.bound {
			continue
		}
		for p, owner := range sub.owners.byIndex {
			if owner == assign.Unassigned || sub.owners.members[owner] != ses.member.id {
				continue
			}
			start := sub.topic.PartitionToken(topology.Partition(p))
			if _, ok := seen[start]; !ok {
				seen[start] = struct{}{}
				list = append(list, start)
			}
		}
	}
	return list
}
