package proxy

import (
	"context"
	"errors"
	"slices"
	"sync/atomic"
	"time"

	"github.com/skeinmq/skein/internal/consuming/fetch"
	"github.com/skeinmq/skein/internal/consuming/leader"
	"github.com/skeinmq/skein/internal/consuming/members"
	"github.com/skeinmq/skein/internal/consuming/read"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
)

// Peers sends the requests of consumers to peers, with deadlines and bounded memory.
type Peers struct {
	*env

	sequence atomic.Int64 // of the last proxied poll
}

// peerResult is a peer's response to a poll.
type peerResult struct {
	core.PollResult
	mem *fetch.Reservation // covers the payload
}

// Release frees the memory reserved for the payload.
func (r *peerResult) Release() { r.mem.Release() }

// Poll polls a peer for ses, releasing the responses there that the client has not prefetched.
func (fw *Peers) Poll(ctx context.Context, peer topology.Ordinal, ses *RoutedSession, q *leader.Query) (peerResult, error) {
	ses.parked.replaceReport(peer, nil)
	r := q.PollRequest
	r.Ack = core.Ack{Kind: core.AckNone, Prefetched: prefetchedFrom(q.Ack, peer)}
	result, err := fw.PollOnce(ctx, peer, ses, r)
	if errors.Is(err, core.ErrPeerConflict) {
		fw.registrar.Introduce(ctx, peer, ses.Session)
		return fw.PollOnce(ctx, peer, ses, r)
	}
	return result, err
}

// PollOnce sends r to a peer. The caller must release a response that has records.
func (fw *Peers) PollOnce(ctx context.Context, peer topology.Ordinal, ses *RoutedSession, r core.PollRequest) (result peerResult, err error) {
	r.Consumer = core.Consumer{ID: ses.ID}
	result.mem, err = fw.cfg.Reads.WithBudget(ctx, &r.FetchLimits, func(ctx context.Context, reserve func(int) error) (_ int, err error) {
		r.Sequence = fw.nextSequence()
		result.PollResult, err = fw.cfg.Forwarder.Poll(ctx, peer, r, reserve)
		return result.Len(), err
	})
	return result, err
}

// ack commits response id at peer, as a poll there would. On failure the records are redelivered.
func (fw *Peers) ack(ctx context.Context, peer topology.Ordinal, ses *RoutedSession, id string, ahead []string) core.AckResult {
	ses.parked.invalidate(peer) // the ack releases later responses
	ctx, cancel := context.WithTimeout(ctx, read.ForwardGrace)
	defer cancel()
	result, err := fw.cfg.Forwarder.Poll(ctx, peer, core.PollRequest{
		Consumer: core.Consumer{ID: ses.ID}, Ack: core.Ack{Kind: core.AckID, ID: id, Prefetched: ahead}, AckOnly: true, Sequence: fw.nextSequence(),
	}, nil)
	if err != nil || result.Ack == "" {
		fw.cfg.Logger.Debug().Err(err).Int("peer", int(peer)).Str("consumer", ses.ID).Msg("failed to forward ack")
		return core.AckUnknown
	}
	return result.Ack
}

// Commit forwards a commit to peer. The poll id may be empty if part names offsets.
func (fw *Peers) Commit(ctx context.Context, peer topology.Ordinal, ses *RoutedSession, id string, part core.PartialCommit) (rejected []string, err error) {
	if fw.isReplaced(peer, ses) {
		return nil, errResponseGone
	}
	ctx, cancel := context.WithTimeout(ctx, fw.cfg.AppendTimeout+read.ForwardGrace)
	defer cancel()
	r := core.CommitRequest{Consumer: core.Consumer{ID: ses.ID}, Part: part}
	if id != "" {
		r.Ack = core.Ack{Kind: core.AckID, ID: id}
	}
	return fw.cfg.Forwarder.Commit(ctx, peer, r)
}

// Nack forwards a nack to peer.
func (fw *Peers) Nack(ctx context.Context, peer topology.Ordinal, ses *RoutedSession, n core.NackRequest) error {
	if fw.isReplaced(peer, ses) {
		return errResponseGone
	}
	ctx, cancel := context.WithTimeout(ctx, fw.cfg.AppendTimeout+read.ForwardGrace)
	defer cancel()
	return fw.cfg.Forwarder.Nack(ctx, peer, core.Consumer{ID: ses.ID}, n)
}

// leadersFor returns the live peers that lead partitions assigned to ses. missing reports a
// partition without a live leader.
func (fw *Peers) leadersFor(ses *RoutedSession) (peers []topology.Ordinal, missing bool) {
	if fw.cfg.Cluster.IsSoleReplica() { // saves each poll a pass over its partitions
		return nil, false
	}
	live := fw.cfg.Cluster.Peers.Live()
	for _, start := range ses.OwnedTokens() {
		broker, err := fw.cfg.Cluster.Leaders.Leader(start)
		switch {
		case err != nil:
			missing = true
		case broker == fw.cfg.Cluster.Self || slices.Contains(peers, broker):
		case slices.Contains(live, broker):
			peers = append(peers, broker)
		default:
			missing = true
		}
	}
	slices.Sort(peers)
	return peers, missing
}

// isReplaced reports whether peer is down and other brokers lead all partitions of ses. Its responses
// are then void, and a retry cannot succeed.
func (fw *Peers) isReplaced(peer topology.Ordinal, ses *RoutedSession) bool {
	if slices.Contains(fw.cfg.Cluster.Peers.Live(), peer) {
		return false
	}
	_, missing := fw.leadersFor(ses)
	return !missing
}

// dropReportDelay is how long a dropped response is left to the consumer's next poll, which releases
// it without a further call.
const dropReportDelay = 500 * time.Millisecond

// ReportDropped asks a peer to release a response that was not relayed. A poll through another
// broker would otherwise wait for its ack, and so would the next owner of its partitions.
func (fw *Peers) ReportDropped(ses *RoutedSession, id string) {
	g := ses.Group
	g.Lock()
	alone := len(ses.Sequences) == 0 // no peer has proxied a poll, so expect the next one here
	g.Unlock()
	peer, ok := members.BrokerOf(id)
	if !ok {
		return
	}
	report := func() { // on failure, the next poll releases it
		_, _ = fw.settleCall.WithTimeout(fw.cfg.Cluster.PeerTimeout).At(context.Background(), peer, settleRequest{Key: ses.Key(), Dropped: id})
	}
	if alone {
		ses.parked.replaceReport(peer, time.AfterFunc(dropReportDelay, report))
	} else {
		go report()
	}
}

// nextSequence numbers a proxied poll. It is based on the clock, so it increases across restarts.
func (fw *Peers) nextSequence() int64 {
	for {
		last := fw.sequence.Load()
		next := max(last+1, fw.cfg.Now().UnixNano())
		if fw.sequence.CompareAndSwap(last, next) {
			return next
		}
	}
}

// prefetchedFrom returns the id in ack.Prefetched that peer issued, as a list of at most one.
func prefetchedFrom(ack core.Ack, peer topology.Ordinal) []string {
	for i, id := range ack.Prefetched {
		if of, ok := members.BrokerOf(id); ok && of == peer {
			return ack.Prefetched[i : i+1]
		}
	}
	return nil
}

// Forwarder runs core operations on a peer, which serves them from its own partitions. reserve is
// called with the size of a response before it is read, and may reject it. An unreachable peer
// yields topology.ErrUnavailable.
type Forwarder interface {
	Poll(ctx context.Context, to topology.Ordinal, r core.PollRequest, reserve func(bytes int) error) (core.PollResult, error)
	Commit(ctx context.Context, to topology.Ordinal, r core.CommitRequest) (rejected []string, err error)
	Nack(ctx context.Context, to topology.Ordinal, consumer core.Consumer, r core.NackRequest) error
}
