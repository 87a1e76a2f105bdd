package consuming

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/rs/zerolog"

	"github.com/skeinmq/skein/internal/base/wait"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/token"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/data"
)

// clusterView reports leadership and sends calls to peers.
type clusterView struct {
	cfg *Config
	log zerolog.Logger
}

// noPeer marks a request that came directly from a client.
const noPeer topology.Ordinal = -1

// peerOf returns the broker that forwarded the request, or noPeer.
func peerOf(ctx context.Context) topology.Ordinal {
	if via := core.CallerFrom(ctx).Via; via != nil {
		return *via
	}
	return noPeer
}

// fromPeer reports whether another broker forwarded the request.
func fromPeer(ctx context.Context) bool { return core.CallerFrom(ctx).Via != nil }

func (cv *clusterView) self() topology.Ordinal {
	return cv.cfg.Cluster.Self
}

// leads reports whether this broker leads p, and therefore owns its committed offsets.
func (cv *clusterView) leads(t topology.Topic, p topology.Partition) bool {
	_, err := cv.cfg.Leadership.Lead(t.PartitionToken(p))
	return err == nil
}

func (cv *clusterView) leadsAll(t topology.Topic) bool {
	for p := range topology.Partition(t.Partitions) {
		if !cv.leads(t, p) {
			return false
		}
	}
	return true
}

// ErrLeaseRenewing is the error of Lease.Serve when the lease has lapsed although the leader heard
// from a quorum recently (P8). The version that Serve returns with it is valid.
var ErrLeaseRenewing = fmt.Errorf("%w: the leader is renewing its lease", topology.ErrUnavailable)

// lease returns the generation version of the range that contains start, or an error unless this
// broker may serve groups on it now (P8).
func (cv *clusterView) lease(start token.Token) (topology.Version, error) {
	return cv.cfg.Cluster.Lease.Serve(start)
}

// holdsLease reports whether this broker's state for p is authoritative.
func (cv *clusterView) holdsLease(t *topology.Topic, p topology.Partition) bool {
	_, err := cv.lease(t.PartitionToken(p))
	return err == nil
}

var errNotConfirmed = fmt.Errorf("%w: this broker does not lead the partition, or its leader has just changed", topology.ErrUnavailable)

// confirmed runs read while this broker leads p and knows of every write that was acknowledged before
// since. Any report that an offset does not exist yet must rest on such a read (P12).
//
// What a broker knows of a log's end holds for one generation only. If that ends before read returns,
// the result is topology.ErrUnavailable, even if this broker leads the next one too.
func (cv *clusterView) confirmed(ctx context.Context, t *topology.Topic, p topology.Partition, since time.Time, read func() error) error {
	start := t.PartitionToken(p)
	before, err := cv.cfg.Leadership.Lead(start)
	if err != nil {
		return errNotConfirmed
	}
	if err := cv.cfg.Cluster.Quorum.Confirm(ctx, start, since); err != nil {
		return err
	}
	readErr := read()
	if after, err := cv.cfg.Leadership.Lead(start); err != nil || after != before {
		return errNotConfirmed
	}
	return readErr
}

// confirmedInfo returns the bounds of p as read by a confirmed leader.
func (cv *clusterView) confirmedInfo(ctx context.Context, t *topology.Topic, p topology.Partition, since time.Time) (info data.LogInfo, _ error) {
	err := cv.confirmed(ctx, t, p, since, func() error {
		info = cv.cfg.Logs.Info(t.Log(p))
		return nil
	})
	return info, err
}

// logStart returns a start of p that reflects every acknowledged deletion of records (P12).
func (cv *clusterView) logStart(ctx context.Context, t *topology.Topic, p topology.Partition) (start topology.Offset, err error) {
	if !cv.holdsLease(t, p) {
		start, err = cv.cfg.Cluster.Quorum.LogStart(ctx, t.Log(p), t.PartitionToken(p))
	}
	return max(start, cv.cfg.Logs.Info(t.Log(p)).Start), err
}

// isUp reports whether o is this broker or a live peer.
func (cv *clusterView) isUp(o topology.Ordinal) bool {
	return o == cv.cfg.Cluster.Self || slices.Contains(cv.cfg.Cluster.Peers.Live(), o)
}

// isQuorum reports whether others and this broker form a majority of all replica brokers.
func (cv *clusterView) isQuorum(others []topology.Ordinal) bool {
	all := cv.cfg.Cluster.Leaders.Replicas()
	n := 0
	for _, o := range all {
		if o == cv.cfg.Cluster.Self || slices.Contains(others, o) {
			n++
		}
	}
	return 2*n > len(all) || len(all) == 0
}

// errNoQuorum means that too few brokers responded to rule out a newer registration.
var errNoQuorum = fmt.Errorf("%w: a majority of brokers did not respond", topology.ErrUnavailable)

// checkLeadersUp fails unless every partition has a live leader, so that all offsets are reachable.
func (cv *clusterView) checkLeadersUp() error {
	live := cv.cfg.Cluster.Peers.Live()
	for _, t := range cv.cfg.Topics.List() {
		for p := range topology.Partition(t.Partitions) {
			leader, err := cv.cfg.Cluster.Leaders.Leader(t.PartitionToken(p))
			if err == nil && leader != cv.cfg.Cluster.Self && !slices.Contains(live, leader) {
				err = fmt.Errorf("leader (broker %d) is down: %w", leader, topology.ErrUnavailable)
			}
			if err != nil {
				return fmt.Errorf("committed offsets for %s/%d: %w", t.Name, p, err)
			}
		}
	}
	return nil
}

// isFullyUp reports whether all replicas are up and all partitions have a leader.
func (cv *clusterView) isFullyUp() bool {
	return cv.coversReplicas(cv.cfg.Cluster.Peers.Live()) && cv.checkLeadersUp() == nil
}

// coversReplicas reports whether peers and this broker include every replica.
func (cv *clusterView) coversReplicas(peers []topology.Ordinal) bool {
	c := cv.cfg.Cluster
	return !slices.ContainsFunc(c.Leaders.Replicas(), func(o topology.Ordinal) bool {
		return o != c.Self && !slices.Contains(peers, o)
	})
}

// peerCall sends one kind of message to a peer.
type peerCall func(ctx context.Context, to topology.Ordinal, body []byte) ([]byte, error)

// call returns the sender of a named call.
func (cv *clusterView) call(name string) peerCall {
	return func(ctx context.Context, to topology.Ordinal, body []byte) ([]byte, error) {
		return cv.cfg.Cluster.Peers.Call(ctx, to, name, body)
	}
}

// broadcast calls all live peers concurrently and passes their responses to take, one at a time.
func (cv *clusterView) broadcast(ctx context.Context, send peerCall, v any, take func(peer topology.Ordinal, reply []byte, err error)) {
	multicast(ctx, cv.cfg.Cluster.Peers.Live(), send, v, take)
}

func multicast(ctx context.Context, peers []topology.Ordinal, send peerCall, v any, take func(peer topology.Ordinal, reply []byte, err error)) {
	body, err := json.Marshal(v)
	if err != nil {
		panic(fmt.Sprintf("consuming: %T is not JSON: %v", v, err)) // plain structs
	}
	var (
		wg sync.WaitGroup
		mu sync.Mutex
	)
	for _, peer := range peers {
		wg.Go(func() {
			reply, err := send(ctx, peer, body)
			mu.Lock()
			defer mu.Unlock()
			take(peer, reply, err)
		})
	}
	wg.Wait()
}

// notifyAll broadcasts v and waits briefly for the responses, even if ctx is canceled. Periodic
// gossip makes up for lost messages.
func (cv *clusterView) notifyAll(ctx context.Context, send peerCall, v any, onResponse func([]byte)) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), cv.cfg.PeerTimeout)
	defer cancel()
	cv.broadcast(ctx, send, v, func(peer topology.Ordinal, response []byte, err error) {
		if err != nil {
			cv.log.Debug().Err(err).Int("peer", int(peer)).Type("call", v).Msg("failed to notify peer")
		} else if onResponse != nil {
			onResponse(response)
		}
	})
}

// retryDelay is the pause between the attempts of retry.
const retryDelay = 50 * time.Millisecond

// retry calls fn until it succeeds or fails for good, for up to RetryTimeout.
func (cv *clusterView) retry(ctx context.Context, fn func() error) error {
	for until := cv.cfg.Now().Add(cv.cfg.RetryTimeout); ; {
		err := fn()
		if err == nil || !isRetryable(err) || !cv.cfg.Now().Before(until) || !wait.Sleep(ctx, retryDelay) {
			return err
		}
	}
}

// isRetryable reports whether an idempotent operation should be retried after err. That includes
// unknown outcomes.
func isRetryable(err error) bool {
	for _, final := range []error{topology.ErrInvalid, topology.ErrConflict, topology.ErrUnknownTopic, topology.ErrUnknownGroup} {
		if errors.Is(err, final) {
			return false
		}
	}
	return true
}
