package consuming

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strconv"

	"github.com/skeinmq/skein/internal/consuming/clusterview"
	"github.com/skeinmq/skein/internal/consuming/deliveries"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/interbroker/call"
)

// In implicit mode, any broker may hold the response that a commit or nack without an ack refers to.
// The broker that receives the request therefore has its peers settle theirs too (peer_settle.go).

// settleImplicit applies a peer's request to this broker's last response to ses.
func (ar *ackRouter) settleImplicit(ctx context.Context, ses *session, r settleRequest) (call.Raw, error) {
	if ses.explicit.Load() { // the sender missed the change of mode
		info := ses.info(ar.cfg.Now())
		return json.Marshal(settleResponse{Epoch: info.Epoch, Explicit: &info})
	}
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
	return ar.commits.settleLatest(ctx, ses, durable)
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
	return deliveries.ErrNothingOpen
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

// nackLast nacks the consumer's last response, whichever broker delivered it. A broker that missed
// a later poll takes its own response for the last one, so the first match does not end the search:
// every candidate is nacked. Peers skip those that they know to be superseded or overtaken.
func (ar *ackRouter) nackLast(ctx context.Context, ses *session, n core.NackRequest) error {
	done, err := ar.nackLastLocal(ctx, ses, n)
	found := done && !ses.isOvertaken()
	if err != nil || found && ses.hasLastPerBroker(ar.cfg.Now()) {
		return err
	}
	r := settleRequest{consumerKey: ses.key(), Epoch: ses.currentEpoch(), Nack: &n}
	var failed error
	for _, res := range ar.calls.settle.AtEach(ctx, ar.cluster.Peers.Live(), r) {
		if res.Err != nil && !errors.Is(failed, topology.ErrOutcomeUnknown) {
			failed = fmt.Errorf("nack: %w", peerFailure(res.Broker, res.Err))
		}
		found = found || string(res.Value) == "true"
	}
	switch {
	case found:
		return nil
	case done:
		return clusterview.PartlyDone(failed)
	}
	return cmp.Or(failed, core.ErrUnknownPoll)
}

// nackLastLocal nacks the whole last response if this broker delivered or relayed it.
func (ar *ackRouter) nackLastLocal(ctx context.Context, ses *session, n core.NackRequest) (done bool, err error) {
	id, peer, remote, err := ar.locate(ctx, ses, core.Ack{Kind: core.AckLast}, false)
	switch {
	case err != nil:
		return false, err
	case remote && id == "":
		return false, core.ErrUnknownPoll // receipt is unconfirmed
	case remote:
		n.Ack = id
		err := ar.peers.nack(ctx, peer, ses, n)
		if errors.Is(err, core.ErrStalePoll) { // it polled through other brokers since
			ses.forgetRelayed(id)
			return false, nil
		}
		return err == nil, err
	case !ses.hasDirectResponse():
		return false, nil
	}
	err = ar.commits.nack(ctx, ses, n)
	return err == nil, err
}
