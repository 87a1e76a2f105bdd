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

	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/token"
	"github.com/skeinmq/skein/internal/topology"
	"github.com/skeinmq/skein/internal/wait"
)

// clusterView reports leadership and sends calls to peers.
type clusterView struct {
	cfg *Config
	log zerolog.Logger
}

// noPeer stands for a request that no other broker has sent.
const noPeer topology.Ordinal = -1

// peerOf is the broker that has sent a request on, or noPeer.
func peerOf(ctx context.Context) topology.Ordinal {
	if via := core.CallerFrom(ctx).Via; via != nil {
		return *via
	}
	return noPeer
}

// fromPeer tells whether a request was sent on by another broker.
func fromPeer(ctx context.Context) bool { return core.CallerFrom(ctx).Via != nil }

// self is the ordinal of this broker; 0 for one alone.
func (cv *clusterView) self() topology.Ordinal {
	return cv.cfg.Cluster.Self
}

// leads tells whether this broker leads a partition, and so knows the positions on it.
func (cv *clusterView) leads(t topology.Topic, p topology.Partition) bool {
	_, err := cv.cfg.Leadership.Lead(t.PartitionToken(p))
	return err == nil
}

// leadsAll tells whether nobody has to be asked about a topic.
func (cv *clusterView) leadsAll(t topology.Topic) bool {
	for p := range topology.Partition(t.Partitions) {
		if !cv.leads(t, p) {
			return false
		}
	}
	return true
}

// lease is the version under which this broker leads the range that contains start, if members of groups may be served
// now (P8).
func (cv *clusterView) lease(start token.Token) (topology.Version, error) {
	return cv.cfg.Cluster.Lease.Serve(start)
}

// holdsLease tells whether what this broker knows of p is all there is.
func (cv *clusterView) holdsLease(t *topology.Topic, p topology.Partition) bool {
	_, err := cv.lease(t.PartitionToken(p))
	return err == nil
}

// isUp tells whether a broker is this one, or up.
func (cv *clusterView) isUp(o topology.Ordinal) bool {
	return o == cv.cfg.Cluster.Self || slices.Contains(cv.cfg.Cluster.Peers.Live(), o)
}

// isQuorum tells whether these brokers and this one are most of those that are a replica of something.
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

// errNoQuorum means that too few brokers have answered to know whether a consumer has registered again since.
var errNoQuorum = fmt.Errorf("%w: most of the other brokers do not answer", topology.ErrUnavailable)

// checkLeadersUp is an error unless each partition is led by this broker or one that is up: the positions on others would stay.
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

// broadcast calls all brokers that are up, and hands their answers to take, one at a time.
func (cv *clusterView) broadcast(ctx context.Context, send peerCall, v any, take func(peer topology.Ordinal, reply []byte, err error)) {
	body, err := json.Marshal(v)
	if err != nil {
		panic(fmt.Sprintf("consuming: %T is not JSON: %v", v, err)) // plain structs
	}
	var (
		wg sync.WaitGroup
		mu sync.Mutex
	)
	for _, peer := range cv.cfg.Cluster.Peers.Live() {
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

// retryDelay is how long a seek waits before it asks again who leads a partition.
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

// isRetryable tells whether a seek that failed with err may succeed soon. What it does is the same however often it is done, so
// an unknown outcome is a reason to try again too.
func isRetryable(err error) bool {
	for _, final := range []error{topology.ErrInvalid, topology.ErrConflict, topology.ErrUnknownTopic, topology.ErrUnknownGroup} {
		if errors.Is(err, final) {
			return false
		}
	}
	return true
}
