package reads

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/skeinmq/skein/internal/base/wait"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/interbroker/call"
	"github.com/skeinmq/skein/internal/replication"
)

const (
	logStartRetry = 20 * time.Millisecond
	// logStartGrace is how long a majority waits for the other live replicas, which also serve reads.
	logStartGrace = 500 * time.Millisecond
)

// Starts advances log starts on a majority of the replicas, and reads them from one (P9).
type Starts struct {
	cfg            *Config
	grants         *readGrants
	local          LocalStarts
	store          call.Call[replication.StartRequest, call.None]
	first, logical call.Call[topology.LogID, topology.Offset]
}

// NewStarts returns a Starts that makes deletions wait for the given leases.
func NewStarts(cfg *Config, leases *Leases, local LocalStarts) *Starts {
	return &Starts{
		cfg: cfg, grants: &leases.grants, local: local,
		store: call.New(cfg.Calls, "logs/start", func(_ context.Context, req replication.StartRequest) (call.None, error) {
			return call.None{}, cfg.Replication.StoreStart(req)
		}),
		first: call.New(cfg.Calls, "logs/first", func(_ context.Context, log topology.LogID) (topology.Offset, error) {
			return local.AssumedStart(log), nil
		}),
		logical: call.New(cfg.Calls, "logs/logical-start", func(_ context.Context, log topology.LogID) (topology.Offset, error) {
			return local.StoredStartsEnd(log), nil
		}),
	}
}

// Advance raises the local start of a partition that this broker leads. The followers store the
// start first, so that this broker never reports one that its successor could lack.
func (s *Starts) Advance(ctx context.Context, t *topology.Topic, p topology.Partition, start topology.Offset) error {
	route, ok := s.cfg.Ownership.Route(t.PartitionToken(p))
	if !ok || !route.Here {
		return topology.ErrNotLeader
	}
	req := replication.StartRequest{Gen: route.Generation.ID(), Log: t.Log(p), Start: start}
	confirmed, err := s.storeOnFollowers(ctx, &route.Generation, req)
	if err != nil {
		return err
	}
	if err := s.retry(ctx, req.Gen, func() error { return s.cfg.Replication.StoreStart(req) }); err != nil {
		return err
	}
	return s.awaitReadLeases(ctx, &route.Generation, confirmed, req)
}

// awaitReadLeases returns once the followers that have not confirmed req cannot serve the deleted
// records any more (P14).
func (s *Starts) awaitReadLeases(ctx context.Context, g *topology.Generation, confirmed []topology.Ordinal, req replication.StartRequest) error {
	s.grants.retain(s.cfg.leads)
	now := s.cfg.Now()
	var left time.Duration
	for _, r := range g.Replicas {
		if r.Ordinal == g.Leader || slices.Contains(confirmed, r.Ordinal) {
			continue
		}
		if expires := s.grants.addStart(r.Ordinal, req, now); !s.cfg.Peers.IsHostStopped(r.Ordinal) {
			left = max(left, expires.Sub(now))
		}
	}
	if left > 0 && !wait.Sleep(ctx, left+left/10) { // the follower's clock may be slower
		return fmt.Errorf("%w: %w", topology.ErrOutcomeUnknown, ctx.Err())
	}
	return nil
}

// storeOnFollowers returns the followers that confirm, if they form a majority with this broker.
func (s *Starts) storeOnFollowers(ctx context.Context, g *topology.Generation, req replication.StartRequest) (confirmed []topology.Ordinal, _ error) {
	var calls sync.WaitGroup
	defer calls.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	results, asked := make(chan call.Result[call.None], len(g.Replicas)), 0
	for _, r := range g.Replicas {
		if _, up := s.cfg.Peers.Peer(r.Ordinal); !up || r.Ordinal == g.Leader {
			continue
		}
		asked++
		calls.Go(func() {
			results <- call.Result[call.None]{Broker: r.Ordinal, Err: s.retry(ctx, req.Gen, func() error {
				_, err := s.store.At(ctx, r.Ordinal, req)
				return err
			})}
		})
	}
	missing, failure := len(g.Replicas)/2, topology.ErrUnavailable
	for range asked {
		r := <-results
		if r.Err != nil {
			failure = r.Err
			continue
		}
		confirmed = append(confirmed, r.Broker)
		if missing--; missing == 0 {
			time.AfterFunc(logStartGrace, cancel)
		}
	}
	if missing > 0 {
		return nil, fmt.Errorf("store the log start on a majority: %w", failure)
	}
	return confirmed, nil
}

// retry calls store until it succeeds, ctx ends or this broker stops leading gen.
func (s *Starts) retry(ctx context.Context, gen topology.GenerationID, store func() error) error {
	for {
		err := store()
		if err == nil {
			return nil
		}
		if !s.cfg.leads(gen) {
			return topology.ErrNotLeader
		}
		if !wait.Sleep(ctx, logStartRetry) {
			return fmt.Errorf("%w: %w", topology.ErrOutcomeUnknown, err)
		}
	}
}
