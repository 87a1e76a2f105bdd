package node

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/skeinmq/skein/internal/base/wait"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/token"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/data"
	"github.com/skeinmq/skein/internal/replication/statelog"
	"github.com/skeinmq/skein/internal/transactions/txnlog"
)

func (n *node) makeTxnLogs() error {
	n.txnLogs = txnlog.New(txnlog.Config{
		Config: statelog.Config{
			Self: n.members.Self(), Cluster: cluster{n}, Appender: n.coalescer, FeatureLevel: n.featureLevel, Logger: n.component("txnlog"),
		},
		Store: &txnStore{consumedLogs: consumedLogs{ledLogs{n.store, n}}}, Topics: n.catalogue, Markers: n.coalescer, Registry: n.txnRegistry,
		LogicalStart: evictedLogs{n}.Start, MaxOpen: n.cfg.MaxProducers, Registerer: n.registry,
	})
	n.handleCalls(n.txnLogs.Calls())
	return nil
}

func (n *node) txnRegistry() core.TxnRegistry { return n.transactions }

// txnStore implements txnlog.Store.
type txnStore struct {
	consumedLogs

	syncMu   sync.Mutex
	syncedAt time.Time // when the last successful Sync began to flush
}

func (s *txnStore) Begin(log topology.LogID, at token.Token, gen topology.Version) (topology.Offset, bool) {
	return s.n.replica.BeginIn(log, at, gen)
}

func (s *txnStore) Horizon(log topology.LogID) topology.Offset { return s.Compaction(log).Horizon }

// Sync flushes the whole store, so the calls that wait for one flush share the next.
func (s *txnStore) Sync(ctx context.Context, log topology.LogID, end topology.Offset) error {
	if s.n.cfg.FlushAlways {
		return nil
	}
	// Two followers form a quorum, so the leader's own write may be unfinished.
	for deadline := time.Now().Add(time.Second); s.n.store.Info(log).End < end; {
		if time.Now().After(deadline) || !wait.Sleep(ctx, 5*time.Millisecond) {
			return fmt.Errorf("%w: offset %d of %s is not stored here yet", topology.ErrUnavailable, end-1, log)
		}
	}
	storedAt := time.Now()
	s.syncMu.Lock()
	defer s.syncMu.Unlock()
	if s.syncedAt.After(storedAt) {
		return nil
	}
	began := time.Now()
	if err := s.n.store.Checkpoint(); err != nil {
		return err
	}
	s.syncedAt = began
	return nil
}

func (s *txnStore) ReadCommitted(ctx context.Context, log topology.LogID, from, to topology.Offset, maxBytes int, buf []byte) ([]data.Batch, topology.Offset, []byte, error) {
	res, buf, localErr := s.ReadTo(log, from, to, maxBytes, buf)
	if batches := contiguous(res.Batches, from); localErr == nil && len(batches) > 0 {
		return batches, 0, buf, nil
	}
	res, buf, err := producerLogs{s.ledLogs}.ReadRemote(ctx, log, from, to, maxBytes, buf)
	if err == nil && len(res.Batches)+len(res.Damaged) == 0 {
		err = errors.Join(fmt.Errorf("%w: no live broker has offset %d of %s", topology.ErrUnavailable, from, log), localErr)
	}
	return res.Batches, res.Next, buf, err
}

// contiguous returns the leading batches that cover the offsets from one on without a gap.
func contiguous(batches []data.Batch, from topology.Offset) []data.Batch {
	for i, b := range batches {
		if b.Header.BaseOffset > from {
			return batches[:i]
		}
		from = b.Header.Next()
	}
	return batches
}
