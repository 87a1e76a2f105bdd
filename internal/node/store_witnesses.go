package node

import (
	"bytes"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/skeinmq/skein/internal/archive/objectstore"
	"github.com/skeinmq/skein/internal/base/wait"
	"github.com/skeinmq/skein/internal/core/topology"
)

// storeProbeCall has an empty request. The response is the sender's probe object, as the receiver
// reads it from its own store.
const storeProbeCall = "archive/probe"

const (
	probeInterval    = 250 * time.Millisecond
	maxProbeInterval = 10 * time.Second // after failures
)

// storeWitnesses finds the peers that use the same object store as this broker (A4). Eviction removes
// all replicas of a record, so a store that only the leader can reach must not justify it.
//
// The broker writes random bytes to the store and has its peers read them. Comparing archive-url was
// rejected, because equal file URLs can name a different directory on each machine. A witness stays
// one until this broker restarts, since only that can change its store.
type storeWitnesses struct {
	n      *node
	needed atomic.Bool // this broker has led a tiered log

	mu      sync.Mutex
	results map[topology.Ordinal]error // of each peer's last probe; nil for a witness
}

func newStoreWitnesses(n *node) *storeWitnesses {
	w := &storeWitnesses{n: n, results: map[topology.Ordinal]error{}}
	n.gossip.HandleCall(storeProbeCall, func(ctx context.Context, from topology.Ordinal, _ []byte) ([]byte, error) {
		if n.objects == nil {
			return nil, errors.New("it has no archive-url")
		}
		ctx, cancel := context.WithTimeout(ctx, storeCheckTimeout)
		defer cancel()
		return n.objects.Get(ctx, w.key(from), 0, objectstore.ToEnd)
	})
	return w
}

func (w *storeWitnesses) key(writer topology.Ordinal) string {
	return fmt.Sprintf("checks/%s-%d", w.n.owner.ClusterID(), writer)
}

// confirm reports whether a majority of a log's replicas share this broker's store. If not, the error
// has the failed probes, and is nil while there are none.
func (w *storeWitnesses) confirm(log topology.LogID) (shared bool, err error) {
	route, _ := w.n.owner.Route(w.n.catalogue.Layout(log.Topic).Token(log.Partition))
	missing := topology.Majority(len(route.Generation.Replicas))
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, r := range route.Generation.Replicas {
		if result, probed := w.results[r.Ordinal]; r.Ordinal == w.n.members.Self() || probed && result == nil {
			missing--
		} else if probed {
			err = errors.Join(err, fmt.Errorf("eviction needs a shared object store, and broker %d has not read this broker's probe: %w", r.Ordinal, result))
		}
	}
	if missing > 0 {
		return false, err
	}
	return true, nil
}

// run probes the live peers that are not witnesses yet, until ctx ends.
func (w *storeWitnesses) run(ctx context.Context) error {
	if w.n.objects == nil {
		<-ctx.Done()
		return nil
	}
	for delay := probeInterval; wait.Sleep(ctx, delay); {
		if !w.needed.Load() {
			continue
		}
		peers := cluster{w.n}.Live()
		w.mu.Lock()
		peers = slices.DeleteFunc(peers, func(o topology.Ordinal) bool {
			result, probed := w.results[o]
			return probed && result == nil
		})
		w.mu.Unlock()
		if len(peers) == 0 {
			delay = probeInterval
			continue
		}
		w.probe(ctx, peers)
		delay = min(2*delay, maxProbeInterval)
	}
	return nil
}

func (w *storeWitnesses) probe(ctx context.Context, peers []topology.Ordinal) {
	ctx, cancel := context.WithTimeout(ctx, storeCheckTimeout)
	defer cancel()
	key, content := w.key(w.n.members.Self()), []byte(rand.Text())
	written := w.n.objects.Put(ctx, key, content)
	var calls sync.WaitGroup
	for _, peer := range peers {
		calls.Go(func() {
			err := written
			if err == nil {
				var read []byte
				if read, err = w.n.gossip.Call(ctx, peer, storeProbeCall, nil); err == nil && !bytes.Equal(read, content) {
					err = errors.New("its store has other bytes")
				}
			}
			w.mu.Lock()
			defer w.mu.Unlock()
			w.results[peer] = err
		})
	}
	calls.Wait()
	_ = w.n.objects.Delete(ctx, key) // the next probe replaces a leftover
}
