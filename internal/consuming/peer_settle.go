package consuming

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"time"

	"github.com/skeinmq/skein/internal/consuming/clusterview"
	"github.com/skeinmq/skein/internal/consuming/offsets"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/interbroker/call"
)

// settleRequest asks a peer to commit its last response to a consumer, if the consumer is known to
// have received it. It is sent for client requests that have no poll id.
type settleRequest struct {
	consumerKey
	Epoch   int64               `json:"life,omitempty"`    // see session.observeEpoch
	Durable bool                `json:"durable"`           // respond once the commit is on a quorum
	Part    *core.PartialCommit `json:"part,omitempty"`    // commit only this part; returns true if the peer had it
	Nack    *core.NackRequest   `json:"nack,omitempty"`    // nack instead; returns true likewise
	Release bool                `json:"back,omitempty"`    // release the open responses instead
	Dropped string              `json:"dropped,omitempty"` // poll id that was never relayed; commits nothing
}

// settleResponse is the result of a settleRequest for a whole response.
type settleResponse struct {
	Direct bool  `json:"itself,omitempty"` // the consumer also polls this broker directly
	Epoch  int64 `json:"life,omitempty"`   // latest session epoch known to this broker

	Rejected  []string    `json:"rejected,omitempty"`  // partitions that were not committed
	LacksLast bool        `json:"lacksLast,omitempty"` // see session.knowsLast
	Explicit  *memberInfo `json:"explicit,omitempty"`  // the member, if it is in explicit mode; nothing was committed

	PeersSettled bool     `json:"peersSettled,omitempty"` // session.peersSettled before a poll cleared it
	Rotation     rotation `json:"rotation,omitempty"`     // session.rotation
	NoneOpen     bool     `json:"noneOpen,omitempty"`     // a release has found no response
}

// settlement combines the settleResponses of all peers.
type settlement struct {
	direct    []topology.Ordinal // peers that the consumer also polls directly
	rejected  []string
	knowsLast bool // session.knowsLast holds at some broker, which may be this one
}

// settlePeers has all peers settle their responses to ses. Every registration reaches a majority
// (replicate), so ses has the latest epoch afterwards unless the error is errNoQuorum.
func (ar *ackRouter) settlePeers(ctx context.Context, ses *session, r settleRequest) (all settlement, failed error) {
	r.consumerKey, r.Epoch = ses.key(), ses.currentEpoch()
	timeout := ar.cluster.PeerTimeout
	if r.Durable {
		timeout = ar.cfg.AppendTimeout
	}
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	var responded []topology.Ordinal
	var explicit *memberInfo
	epoch := r.Epoch
	all.knowsLast = ses.knowsLast()
	results := ar.sendSettle(ctx, ses, r)
	for i, res := range results {
		a := settleResponse{LacksLast: len(res.Value) == 0} // empty if the peer has no session
		if res.Err == nil && len(res.Value) > 0 {
			res.Err = json.Unmarshal(res.Value, &a)
		}
		if r.Release && !a.NoneOpen {
			ses.parked.invalidate(res.Broker)
		}
		if res.Err != nil {
			results[i].Err = peerFailure(res.Broker, res.Err)
			continue
		}
		responded, epoch = append(responded, res.Broker), max(epoch, a.Epoch)
		ses.observeRotation(a.Rotation)
		explicit = cmp.Or(explicit, a.Explicit)
		all.rejected = append(all.rejected, a.Rejected...)
		all.knowsLast = all.knowsLast || !a.LacksLast
		if a.Direct {
			all.direct = append(all.direct, res.Broker)
		}
	}
	failed = clusterview.Outcome(results)
	ses.observeEpoch(epoch)
	if explicit != nil {
		failed = errors.Join(failed, ar.registrar.adopt(ctx, *explicit))
	}
	switch {
	case ar.cluster.IsQuorum(responded):
		return all, failed
	case failed == nil:
		return all, errNoQuorum
	}
	return all, fmt.Errorf("%w: %w", errNoQuorum, failed)
}

// peerFailure marks the failure of a settleRequest as transient. An unknown outcome stays unknown.
func peerFailure(peer topology.Ordinal, err error) error {
	return fmt.Errorf("broker %d: %w: %w", peer, topology.ErrUnavailable, err)
}

// settlePartial commits part of a consumer's last response at the peer that delivered it.
func (ar *ackRouter) settlePartial(ctx context.Context, ses *session, part core.PartialCommit) error {
	r := settleRequest{consumerKey: ses.key(), Epoch: ses.currentEpoch(), Durable: true, Part: &part}
	ctx, cancel := context.WithTimeout(ctx, ar.cfg.AppendTimeout)
	defer cancel()
	var failed error
	for _, peer := range slices.Concat(ar.cluster.LiveByHealth()) {
		reply, err := ar.calls.settle.At(ctx, peer, r)
		switch {
		case err != nil && !errors.Is(failed, topology.ErrOutcomeUnknown):
			failed = fmt.Errorf("commit: %w", peerFailure(peer, err))
		case string(reply) == "true":
			return nil
		}
	}
	if failed != nil {
		return failed
	}
	return errNothingUnacked
}

func (ar *ackRouter) handleSettle(ctx context.Context, r settleRequest) (call.Raw, error) {
	ses, err := ar.members.findForPeer(r.consumerKey)
	if err != nil {
		return nil, nil
	}
	ses.observeEpoch(r.Epoch)
	if r.Dropped != "" {
		ar.releaseDropped(ses, r.Dropped)
		return nil, nil
	}
	if r.Release {
		for _, peer := range ar.cluster.Peers.Live() { // the sender releases there too
			ses.parked.invalidate(peer)
		}
		hadOpen, err := ar.release(ses)
		if err != nil {
			return nil, err
		}
		return json.Marshal(settleResponse{LacksLast: true, Rotation: ses.currentRotation(), NoneOpen: !hadOpen})
	}
	if ses.explicit.Load() { // the sender missed the change of mode
		info := ses.info(ar.cfg.Now())
		return json.Marshal(settleResponse{Epoch: info.Epoch, Explicit: &info})
	}
	ctx = withImplicitAcks(ctx)
	if r.Nack != nil {
		if ses.isOvertaken() {
			return []byte("false"), nil
		}
		done, err := ar.nackLastLocal(ctx, ses, *r.Nack)
		return strconv.AppendBool(nil, done && err == nil), ignoreConflict(err)
	}
	if r.Part != nil {
		return ar.settlePartialLocal(ctx, ses, *r.Part)
	}
	peersSettled := false
	if !r.Durable {
		peersSettled = ses.peersSettled.Swap(false)
	}
	direct := !r.Durable && ar.observeParallelPoll(ses) // a commit elsewhere does not imply parallel polls
	if !r.Durable && !direct {
		ses.markOvertaken()
	}
	rejected, err := ar.settleLocal(ctx, ses, r.Durable)
	if ignoreConflict(err) != nil {
		return nil, err
	} else if err != nil && !errors.Is(err, core.ErrStalePoll) {
		ses.lacksLast.Store(true) // the records were revoked, or their leader has forgotten them
	}
	return json.Marshal(settleResponse{
		Direct:       direct,
		Epoch:        ses.currentEpoch(),
		Rejected:     rejected,
		LacksLast:    !ses.knowsLast(),
		PeersSettled: peersSettled,
		Rotation:     ses.currentRotation(),
	})
}

// settlePartialLocal commits part of this broker's last response to ses. It responds with false if
// there is none, or it was revoked.
func (ar *ackRouter) settlePartialLocal(ctx context.Context, ses *session, part core.PartialCommit) ([]byte, error) {
	if part.IsWhole() {
		return nil, fmt.Errorf("%w commit: no positions given", topology.ErrInvalid)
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
	return strconv.AppendBool(nil, err == nil), ignoreConflict(err)
}

// settleLocal commits this broker's last response to ses if the client is known to have it.
func (ar *ackRouter) settleLocal(ctx context.Context, ses *session, durable bool) (rejected []string, _ error) {
	id, peer, remote, err := ar.locate(ctx, ses, core.Ack{Kind: core.AckLast}, !durable)
	switch {
	case err != nil:
		return nil, err
	case remote && id != "" && durable:
		rejected, err := ar.peers.commit(ctx, peer, ses, id, core.PartialCommit{})
		if err == nil || errors.Is(err, core.ErrStalePoll) {
			ses.forgetRelayed(id)
		}
		return rejected, err
	case remote && id != "":
		ar.peers.ack(ctx, peer, ses, id, nil)
		return nil, nil
	case remote && durable:
		return nil, errNotReceived
	case remote:
		return nil, nil
	}
	if !durable && ar.directPollWindow(ses, ar.cfg.Now()) > 0 {
		return nil, nil // the next direct poll commits it
	}
	g := ses.group
	g.mu.Lock()
	if err := ses.awaitReceipt(ctx, &ses.latest); err != nil {
		g.mu.Unlock()
		return nil, err
	}
	a := ses.latest
	mine := a != nil && a.received(nil)
	if a != nil && !mine && durable && !a.proxied && !a.stale {
		g.mu.Unlock()
		return nil, errNotReceived
	}
	if mine && !durable {
		_, _ = ar.commits.commitResponses(ses, a, offsets.ByPoll)
	}
	g.mu.Unlock()
	if mine && durable {
		list, err := ar.commits.commit(ctx, ses, core.Ack{Kind: core.AckLast}, core.PartialCommit{})
		return partitionNames(list), err
	}
	return nil, nil
}

// releaseDropped releases the latest response of ses if it has the given poll id.
func (ar *ackRouter) releaseDropped(ses *session, id string) {
	g := ses.group
	g.mu.Lock()
	defer g.mu.Unlock()
	if a := ses.latest; a != nil && a.id == id {
		ses.abandon(a)
	}
}

// observeParallelPoll records a poll at another broker and reports whether the consumer polls
// brokers in parallel. A sequential client never has a poll waiting here at that moment.
func (ar *ackRouter) observeParallelPoll(ses *session) bool {
	ses.group.mu.Lock()
	defer ses.group.mu.Unlock()
	if ses.awaiting > 0 {
		ses.lastParallelPoll = ar.cfg.Now()
	}
	return ses.pollsInParallel(ar.cfg.Now())
}

// directPollWindow returns how much longer the consumer counts as polling this broker directly, or
// a value <= 0. since is the start of its poll at another broker; a later direct poll shows that it
// polls both in parallel.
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
		return 0 // no direct response to protect
	case ses.lastDirectPoll.After(since):
		return max(directPollGrace, ar.reads.Limits.Wait)
	}
	return ses.lastDirectPoll.Add(directPollGrace).Sub(now)
}

// errNoQuorum means that too few brokers responded to rule out a newer registration.
var errNoQuorum = fmt.Errorf("%w: a majority of brokers did not respond", topology.ErrUnavailable)
