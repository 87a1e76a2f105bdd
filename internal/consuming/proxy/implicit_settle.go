package proxy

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
	"github.com/skeinmq/skein/internal/consuming/leader"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/interbroker/call"
)

// In implicit mode, any broker may have the response that a commit or nack without an ack refers to.
// The broker that receives the request therefore has its peers settle theirs too (settle.go).

// settleImplicit applies a peer's request to this broker's last response to ses.
func (ar *Acks) settleImplicit(ctx context.Context, ses *RoutedSession, r settleRequest) (call.Raw, error) {
	if ses.Explicit.Load() { // the sender missed the change of mode
		info := ses.Describe(ar.cfg.Now())
		return json.Marshal(settleResponse{Epoch: info.Epoch, Explicit: &info})
	}
	if r.Nack != nil {
		if ses.isOvertaken() {
			return []byte("false"), nil
		}
		done, err := ar.nackLastLocal(ctx, ses, *r.Nack)
		return strconv.AppendBool(nil, done && err == nil), IgnoreConflict(err)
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
	if IgnoreConflict(err) != nil {
		return nil, err
	} else if err != nil && !errors.Is(err, core.ErrStalePoll) {
		ses.LacksLast.Store(true) // the records were revoked, or their leader has forgotten them
	}
	return json.Marshal(settleResponse{
		Direct:       direct,
		Epoch:        ses.CurrentEpoch(),
		Rejected:     rejected,
		LacksLast:    !ses.knowsLast(),
		PeersSettled: peersSettled,
		Rotation:     ses.CurrentRotation(),
	})
}

// settleLocal commits this broker's last response to ses if the client is known to have it.
func (ar *Acks) settleLocal(ctx context.Context, ses *RoutedSession, durable bool) (rejected []string, _ error) {
	id, peer, remote, err := ar.locate(ctx, ses, core.Ack{Kind: core.AckLast}, !durable)
	switch {
	case err != nil:
		return nil, err
	case remote && id != "" && durable:
		rejected, err := ar.peers.Commit(ctx, peer, ses, id, core.PartialCommit{})
		if err == nil || errors.Is(err, core.ErrStalePoll) {
			ses.forgetRelayed(id)
		}
		return rejected, err
	case remote && id != "":
		ar.peers.ack(ctx, peer, ses, id, nil)
		return nil, nil
	case remote && durable:
		return nil, leader.ErrNotReceived
	case remote:
		return nil, nil
	}
	if !durable && ar.directPollWindow(ses, ar.cfg.Now()) > 0 {
		return nil, nil // the next direct poll commits it
	}
	return ar.commits.SettleLatest(ctx, ses.LocalSession, durable)
}

// settlePartial commits part of a consumer's last response at the peer that delivered it.
func (ar *Acks) settlePartial(ctx context.Context, ses *RoutedSession, part core.PartialCommit) error {
	r := settleRequest{Key: ses.Key(), Epoch: ses.CurrentEpoch(), Durable: true, Part: &part}
	ctx, cancel := context.WithTimeout(ctx, ar.cfg.AppendTimeout)
	defer cancel()
	var failed error
	for _, peer := range slices.Concat(ar.cfg.Cluster.LiveByHealth()) {
		reply, err := ar.settleCall.At(ctx, peer, r)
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
func (ar *Acks) settlePartialLocal(ctx context.Context, ses *RoutedSession, part core.PartialCommit) ([]byte, error) {
	if part.IsWhole() {
		return nil, fmt.Errorf("%w commit: no positions given", topology.ErrInvalid)
	}
	id, peer, remote, err := ar.locate(ctx, ses, core.Ack{Kind: core.AckLast}, false)
	switch {
	case err != nil:
		return nil, err
	case remote && id == "":
		return nil, leader.ErrNotReceived
	case remote:
		_, err = ar.peers.Commit(ctx, peer, ses, id, part)
		if errors.Is(err, core.ErrStalePoll) {
			ses.forgetRelayed(id)
			return []byte("false"), nil
		}
	case !ses.hasDirectResponse():
		return []byte("false"), nil
	default:
		_, err = ar.commits.Commit(ctx, ses.LocalSession, core.Ack{Kind: core.AckLast}, part)
	}
	return strconv.AppendBool(nil, err == nil), IgnoreConflict(err)
}

// nackLast nacks the consumer's last response, whichever broker delivered it. A broker that missed
// a later poll takes its own response for the last one, so the first match does not end the search:
// every candidate is nacked. Peers skip those that they know to be superseded or overtaken.
func (ar *Acks) nackLast(ctx context.Context, ses *RoutedSession, n core.NackRequest) error {
	done, err := ar.nackLastLocal(ctx, ses, n)
	found := done && !ses.isOvertaken()
	if err != nil {
		return err
	}
	if found && ses.hasLastPerBroker(ar.cfg.Now()) {
		return nil
	}
	r := settleRequest{Key: ses.Key(), Epoch: ses.CurrentEpoch(), Nack: &n}
	var failed error
	for _, res := range ar.settleCall.AtEach(ctx, ar.cfg.Cluster.Peers.Live(), r) {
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
func (ar *Acks) nackLastLocal(ctx context.Context, ses *RoutedSession, n core.NackRequest) (done bool, err error) {
	id, peer, remote, err := ar.locate(ctx, ses, core.Ack{Kind: core.AckLast}, false)
	switch {
	case err != nil:
		return false, err
	case remote && id == "":
		return false, core.ErrUnknownPoll // receipt is unconfirmed
	case remote:
		n.Ack = id
		err := ar.peers.Nack(ctx, peer, ses, n)
		if errors.Is(err, core.ErrStalePoll) { // it polled through other brokers since
			ses.forgetRelayed(id)
			return false, nil
		}
		return err == nil, err
	case !ses.hasDirectResponse():
		return false, nil
	}
	err = ar.commits.Nack(ctx, ses.LocalSession, n)
	return err == nil, err
}
