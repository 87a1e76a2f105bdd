package consuming

import (
	"context"
	"errors"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"github.com/skeinmq/skein/internal/consuming/fetch"
	"github.com/skeinmq/skein/internal/consuming/read"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
)

// forwarder sends the requests of consumers to peers, with deadlines and bounded memory.
type forwarder struct {
	*env

	sequence atomic.Int64 // of the last proxied poll
}

// peerResult is a peer's response to a poll.
type peerResult struct {
	core.PollResult
	mem *fetch.Reservation // covers the payload
}

// release frees the memory reserved for the payload.
func (a *peerResult) release() { a.mem.Release() }

// poll polls a peer for ses, releasing the responses there that the client has not prefetched.
func (fw *forwarder) poll(ctx context.Context, peer topology.Ordinal, ses *session, q *pollQuery) (peerResult, error) {
	ses.parked.replaceReport(peer, nil)
	r := q.PollRequest
	r.Ack = core.Ack{Kind: core.AckNone, Prefetched: prefetchedFrom(q.Ack, peer)}
	a, err := fw.pollOnce(ctx, peer, ses, r)
	if errors.Is(err, core.ErrPeerConflict) {
		fw.introduce(ctx, peer, ses)
		return fw.pollOnce(ctx, peer, ses, r)
	}
	return a, err
}

// pollOnce sends r to a peer. The caller must release a response that has records.
func (fw *forwarder) pollOnce(ctx context.Context, peer topology.Ordinal, ses *session, r core.PollRequest) (a peerResult, err error) {
	r.Consumer = core.Consumer{ID: ses.id}
	a.mem, err = fw.reads.WithBudget(ctx, &r.FetchLimits, func(ctx context.Context, reserve func(int) error) (_ int, err error) {
		r.Sequence = fw.nextSequence()
		a.PollResult, err = fw.cfg.Forwarder.Poll(ctx, peer, r, reserve)
		return a.Len(), err
	})
	return a, err
}

// ack commits response id at peer, as a poll there would. On failure the records are redelivered.
func (fw *forwarder) ack(ctx context.Context, peer topology.Ordinal, ses *session, id string, ahead []string) core.AckResult {
	ses.parked.invalidate(peer) // the ack releases later responses
	ctx, cancel := context.WithTimeout(ctx, read.ForwardGrace)
	defer cancel()
	a, err := fw.cfg.Forwarder.Poll(ctx, peer, core.PollRequest{
		Consumer: core.Consumer{ID: ses.id}, Ack: core.Ack{Kind: core.AckID, ID: id, Prefetched: ahead}, AckOnly: true, Sequence: fw.nextSequence(),
	}, nil)
	if err != nil || a.Ack == "" {
		fw.log.Debug().Err(err).Int("peer", int(peer)).Str("consumer", ses.id).Msg("failed to forward ack")
		return core.AckUnknown
	}
	return a.Ack
}

// commit forwards a commit to peer. The poll id may be empty if part names offsets.
func (fw *forwarder) commit(ctx context.Context, peer topology.Ordinal, ses *session, id string, part core.PartialCommit) (rejected []string, err error) {
	if fw.isReplaced(peer, ses) {
		return nil, errResponseGone
	}
	ctx, cancel := context.WithTimeout(ctx, fw.cfg.AppendTimeout+read.ForwardGrace)
	defer cancel()
	r := core.CommitRequest{Consumer: core.Consumer{ID: ses.id}, Part: part}
	if id != "" {
		r.Ack = core.Ack{Kind: core.AckID, ID: id}
	}
	return fw.cfg.Forwarder.Commit(ctx, peer, r)
}

func (fw *forwarder) nack(ctx context.Context, peer topology.Ordinal, ses *session, n core.NackRequest) error {
	if fw.isReplaced(peer, ses) {
		return errResponseGone
	}
	ctx, cancel := context.WithTimeout(ctx, fw.cfg.AppendTimeout+read.ForwardGrace)
	defer cancel()
	return fw.cfg.Forwarder.Nack(ctx, peer, core.Consumer{ID: ses.id}, n)
}

// leadersFor returns the live peers that lead partitions assigned to ses. missing reports a
// partition without a live leader.
func (fw *forwarder) leadersFor(ses *session) (peers []topology.Ordinal, missing bool) {
	if fw.cluster.IsSoleReplica() { // saves each poll a pass over its partitions
		return nil, false
	}
	live := fw.cfg.Cluster.Peers.Live()
	for _, start := range ses.ownedTokens() {
		leader, err := fw.cfg.Cluster.Leaders.Leader(start)
		switch {
		case err != nil:
			missing = true
		case leader == fw.cfg.Cluster.Self || slices.Contains(peers, leader):
		case slices.Contains(live, leader):
			peers = append(peers, leader)
		default:
			missing = true
		}
	}
	slices.Sort(peers)
	return peers, missing
}

// isReplaced reports whether peer is down and other brokers lead all partitions of ses. Its responses
// are then void, and a retry cannot succeed.
func (fw *forwarder) isReplaced(peer topology.Ordinal, ses *session) bool {
	if slices.Contains(fw.cfg.Cluster.Peers.Live(), peer) {
		return false
	}
	_, missing := fw.leadersFor(ses)
	return !missing
}

// introduce registers ses with a peer that does not know it.
func (fw *forwarder) introduce(ctx context.Context, peer topology.Ordinal, ses *session) {
	_, _ = fw.calls.register.At(ctx, peer, ses.info(fw.cfg.Now())) // the next poll reports any failure
}

// dropReportDelay is how long a dropped response is left to the consumer's next poll, which releases
// it without a further call.
const dropReportDelay = 500 * time.Millisecond

// reportDropped asks a peer to release a response that was not relayed. A poll through another
// broker would otherwise wait for its ack, and so would the next owner of its partitions.
func (fw *forwarder) reportDropped(ses *session, id string) {
	g := ses.group
	g.mu.Lock()
	alone := len(ses.sequences) == 0 // no peer has proxied a poll, so expect the next one here
	g.mu.Unlock()
	peer, ok := brokerOf(id)
	if !ok {
		return
	}
	report := func() { // on failure, the next poll releases it
		_, _ = fw.calls.settle.WithTimeout(fw.cluster.PeerTimeout).At(context.Background(), peer, settleRequest{consumerKey: ses.key(), Dropped: id})
	}
	if alone {
		ses.parked.replaceReport(peer, time.AfterFunc(dropReportDelay, report))
	} else {
		go report()
	}
}

// nextSequence numbers a proxied poll. It is based on the clock, so it increases across restarts.
func (fw *forwarder) nextSequence() int64 {
	for {
		last := fw.sequence.Load()
		next := max(last+1, fw.cfg.Now().UnixNano())
		if fw.sequence.CompareAndSwap(last, next) {
			return next
		}
	}
}

// prefetchedFrom returns the id in a.Prefetched that peer issued, as a list of at most one.
func prefetchedFrom(a core.Ack, peer topology.Ordinal) []string {
	for i, id := range a.Prefetched {
		if of, ok := brokerOf(id); ok && of == peer {
			return a.Prefetched[i : i+1]
		}
	}
	return nil
}

// brokerOf returns the broker that issued a poll id or event id.
func brokerOf(id string) (topology.Ordinal, bool) {
	ordinal, _, found := strings.Cut(id, ".")
	n, err := strconv.ParseUint(ordinal, 10, 31)
	return topology.Ordinal(n), found && err == nil
}
