package consuming

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"strconv"
	"time"

	"github.com/skeinmq/skein/internal/consuming/offsets"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/topology"
)

// settleRequest asks a broker to commit what it has handed to a consumer last, if the consumer has it for certain: it asks
// elsewhere now, without naming the answer.
type settleRequest struct {
	ID      string              `json:"id"`
	Epoch   int64               `json:"life,omitempty"`    // its last registration that the sender knows of, see session.observeEpoch
	Durable bool                `json:"durable"`           // answer once that is on a majority
	Part    *core.PartialCommit `json:"part,omitempty"`    // only these positions of it, as the body of a commit has them; answered with true if it is here
	Nack    *core.NackRequest   `json:"nack,omitempty"`    // refuse it, and do not commit; answered likewise
	Release bool                `json:"back,omitempty"`    // give back what is open instead: the consumer asks for it again, or wants no more of it
	Dropped string              `json:"dropped,omitempty"` // this answer of the broker that is asked was not handed on; nothing is committed
}

// settleResponse is the answer to a settleRequest that is about the whole last answer.
type settleResponse struct {
	Direct bool  `json:"itself,omitempty"` // the consumer asks this broker itself at the same time
	Epoch  int64 `json:"life,omitempty"`   // its last registration that this broker knows of

	Explicit *memberInfo `json:"explicit,omitempty"` // the member, if it is in explicit mode; nothing was committed
}

// settlePeers has all other brokers settle what they gave ses. It returns those that the consumer asks itself at the same time, and the error of one
// that could not. Most brokers know of each registration (replicate), so if most answer, ses has begun anew by now when its consumer has.
func (ar *ackRouter) settlePeers(ctx context.Context, ses *session, r settleRequest) (direct []topology.Ordinal, failed error) {
	r.ID, r.Epoch = ses.id, ses.currentEpoch()
	timeout := ar.cfg.PeerTimeout
	if r.Durable {
		timeout = ar.cfg.AppendTimeout
	}
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	var responded []topology.Ordinal
	var explicit *memberInfo
	epoch := r.Epoch
	ar.cluster.broadcast(ctx, ar.cfg.Cluster.Gossiper.SendConsumerCommit, r, func(peer topology.Ordinal, reply []byte, err error) {
		var a settleResponse
		if err == nil && len(reply) > 0 {
			err = json.Unmarshal(reply, &a)
		}
		if err != nil {
			failed = fmt.Errorf("broker %d: %w: %w", peer, topology.ErrUnavailable, err)
			return
		}
		responded, epoch = append(responded, peer), max(epoch, a.Epoch)
		explicit = cmp.Or(explicit, a.Explicit)
		if a.Direct {
			direct = append(direct, peer)
		}
	})
	ses.observeEpoch(epoch)
	if explicit != nil {
		failed = errors.Join(failed, ar.registrar.adopt(ctx, *explicit))
	}
	switch {
	case ar.cluster.isQuorum(responded):
		return direct, failed
	case failed == nil:
		return direct, errNoQuorum
	}
	return direct, fmt.Errorf("%w: %w", errNoQuorum, failed)
}

// settlePartial has the broker that handed out the last answer of a consumer commit a part of it.
func (ar *ackRouter) settlePartial(ctx context.Context, id string, part core.PartialCommit) error {
	body, err := json.Marshal(settleRequest{ID: id, Durable: true, Part: &part})
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, ar.cfg.AppendTimeout)
	defer cancel()
	var failed error
	for _, peer := range ar.cfg.Cluster.Peers.Live() {
		reply, err := ar.cfg.Cluster.Gossiper.SendConsumerCommit(ctx, peer, body)
		switch {
		case err != nil:
			failed = fmt.Errorf("commit: broker %d: %w: %w", peer, topology.ErrUnavailable, err)
		case string(reply) == "true":
			return nil
		}
	}
	if failed != nil {
		return failed
	}
	return errNothingUnacked
}

func (ar *ackRouter) handleSettle(ctx context.Context, from topology.Ordinal, r settleRequest) ([]byte, error) {
	ses, err := ar.members.find(r.ID, nil)
	if err != nil {
		return nil, nil
	}
	ses.observeEpoch(r.Epoch)
	if r.Dropped != "" {
		ar.releaseDropped(ses, r.Dropped)
		return nil, nil
	}
	ses.soleEntry.Store(false)
	if r.Release {
		return nil, ar.release(ctx, ses)
	}
	if ses.explicit.Load() { // the sender missed the change of mode
		info := ses.info(ar.cfg.Now())
		return json.Marshal(settleResponse{Epoch: info.Epoch, Explicit: &info})
	}
	if r.Nack != nil {
		if ses.isOvertaken() {
			return []byte("false"), nil
		}
		done, err := ar.nackLastLocal(ctx, ses, *r.Nack)
		return strconv.AppendBool(nil, done), err
	}
	if r.Part != nil {
		return ar.settlePartialLocal(ctx, ses, *r.Part)
	}
	direct := !r.Durable && ar.observeParallelPoll(ses) // a commit may well go elsewhere while a poll waits here
	if !r.Durable && !direct {
		ses.markOvertaken()
	}
	if err := ar.settleLocal(ctx, ses, r.Durable); err != nil {
		return nil, err
	}
	return json.Marshal(settleResponse{Direct: direct, Epoch: ses.currentEpoch()})
}

// settlePartialLocal commits a part of the last answer that this broker handed to ses. It answers false when there is none.
func (ar *ackRouter) settlePartialLocal(ctx context.Context, ses *session, part core.PartialCommit) ([]byte, error) {
	if part.IsWhole() {
		return nil, fmt.Errorf("%w commit: it names no positions", topology.ErrInvalid)
	}
	id, peer, remote, err := ar.locate(ctx, ses, core.Ack{Kind: core.AckLast}, false)
	switch {
	case err != nil:
		return nil, err
	case remote && id == "":
		return nil, errNotReceived
	case remote:
		if _, err = ar.peers.commit(ctx, peer, ses, id, part); errors.Is(err, core.ErrStalePoll) {
			ses.forgetRelayed(id)
			return []byte("false"), nil
		}
	case !ses.hasDirectResponse():
		return []byte("false"), nil
	default:
		_, err = ar.commits.commit(ctx, ses, core.Ack{Kind: core.AckLast}, part)
	}
	return []byte("true"), err
}

// settleLocal commits the last answer that this broker handed to ses, if that has reached the consumer for certain.
func (ar *ackRouter) settleLocal(ctx context.Context, ses *session, durable bool) error {
	id, peer, remote, err := ar.locate(ctx, ses, core.Ack{Kind: core.AckLast}, !durable)
	switch {
	case err != nil:
		return err
	case remote && id != "" && durable:
		_, err := ar.peers.commit(ctx, peer, ses, id, core.PartialCommit{})
		if err == nil || errors.Is(err, core.ErrStalePoll) {
			ses.forgetRelayed(id)
		}
		return ignoreConflict(err)
	case remote && id != "":
		ar.peers.ack(ctx, peer, ses, id, nil)
		return nil
	case remote && durable:
		return errNotReceived
	case remote:
		return nil
	}
	if !durable && ar.directPollWindow(ses, ar.cfg.Now()) > 0 {
		return nil // its next poll here settles
	}
	g := ses.group
	g.mu.Lock()
	if err := ses.awaitReceived(ctx); err != nil {
		g.mu.Unlock()
		return err
	}
	a := ses.latest
	mine := a != nil && a.received(nil)
	if a != nil && !mine && durable && !a.proxied && !a.stale {
		g.mu.Unlock()
		return errNotReceived
	}
	if mine && !durable {
		ar.assigner.reassignUnacked(ses)
		if ses.latest == a && !ses.closed {
			_, _ = ar.commits.commitResponses(ses, a, offsets.ByPoll)
		}
	}
	g.mu.Unlock()
	if mine && durable {
		_, err := ar.commits.commit(ctx, ses, core.Ack{Kind: core.AckLast}, core.PartialCommit{})
		return ignoreConflict(err)
	}
	return nil
}

// releaseDropped gives back the last answer of ses, if it is that one.
func (ar *ackRouter) releaseDropped(ses *session, id string) {
	g := ses.group
	g.mu.Lock()
	defer g.mu.Unlock()
	if a := ses.latest; a != nil && a.id == id {
		ses.abandon(a)
	}
}

// observeParallelPoll notes that the consumer asks another broker, and tells whether it asks this one at the same time as a rule. One that sends a request
// after the other is never seen to wait for an answer here then.
func (ar *ackRouter) observeParallelPoll(ses *session) bool {
	ses.group.mu.Lock()
	defer ses.group.mu.Unlock()
	if ses.awaiting > 0 {
		ses.lastParallelPoll = ar.cfg.Now()
	}
	return ses.pollsInParallel(ar.cfg.Now())
}

// directPollWindow is how much longer the consumer counts as one that polls this broker itself; 0 or less when it does not. since is
// when it began to ask another one: where it has polled this one after that, it does both at the same time.
func (ar *ackRouter) directPollWindow(ses *session, since time.Time) time.Duration {
	g := ses.group
	g.mu.Lock()
	defer g.mu.Unlock()
	now := ar.cfg.Now()
	switch {
	case ses.polling > 0:
		return directPollGrace
	case ses.pollsInParallel(now):
		return ses.lastDirectPoll.Add(directPollGrace).Sub(now) // above 0
	case ses.latest == nil || ses.latest.proxied:
		return 0 // nothing can be taken back
	case ses.lastDirectPoll.After(since):
		return max(directPollGrace, ar.cfg.MaxWait)
	}
	return ses.lastDirectPoll.Add(directPollGrace).Sub(now)
}
