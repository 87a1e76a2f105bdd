package node

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/skeinmq/skein/internal/base/wait"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/replication"
)

// logStartCall carries a replication.StartRequest and has an empty response.
const logStartCall = "logs/start"

const (
	logStartRetry = 20 * time.Millisecond
	// logStartGrace is how long a majority waits for the other live replicas, which also serve reads.
	logStartGrace = 500 * time.Millisecond
)

// logStarts implements consuming.LogStarts.
type logStarts struct{ n *node }

// AdvanceStart is advance for clients (M3).
func (s logStarts) AdvanceStart(ctx context.Context, t *topology.Topic, p topology.Partition, start topology.Offset) error {
	if err := t.CheckOpen(); err != nil {
		return err
	}
	return s.advance(ctx, t, p, start)
}

// advance raises the logical start, and then the local one (A3).
func (s logStarts) advance(ctx context.Context, t *topology.Topic, p topology.Partition, start topology.Offset) error {
	generation, err := s.n.owner.Lead(t.PartitionToken(p))
	if err != nil {
		return topology.ErrNotLeader
	}
	if err := s.n.archiver.DeleteRecords(ctx, t.Log(p), generation, start); err != nil {
		return err
	}
	return s.advanceLocal(ctx, t, p, start)
}

// advanceLocal stores the start on the followers first, so that this broker never reports a start
// that its successor could lack.
func (s logStarts) advanceLocal(ctx context.Context, t *topology.Topic, p topology.Partition, start topology.Offset) error {
	if err := topology.RequireLevel(s.n.featureLevel(), topology.Level3, "deleting records"); err != nil {
		return err
	}
	route, ok := s.n.owner.Route(t.PartitionToken(p))
	if !ok || !route.Here {
		return topology.ErrNotLeader
	}
	req := replication.StartRequest{Gen: route.Generation.ID(), Log: t.Log(p), Start: start}
	confirmed, err := s.storeOnFollowers(ctx, &route.Generation, req)
	if err != nil {
		return err
	}
	if err := s.retry(ctx, req.Gen, func() error { return s.n.replica.StoreStart(req) }); err != nil {
		return err
	}
	return s.awaitReadLeases(ctx, &route.Generation, confirmed, req)
}

// awaitReadLeases returns once the followers that have not confirmed req cannot serve the deleted
// records any more (P14).
func (s logStarts) awaitReadLeases(ctx context.Context, g *topology.Generation, confirmed []topology.Ordinal, req replication.StartRequest) error {
	s.n.readGrants.retain(cluster(s).leadsGeneration)
	now := s.n.now()
	var left time.Duration
	for _, r := range g.Replicas {
		if r.Ordinal == g.Leader || slices.Contains(confirmed, r.Ordinal) {
			continue
		}
		if expires := s.n.readGrants.addStart(r.Ordinal, req, now); !s.n.gossip.IsHostStopped(r.Ordinal) {
			left = max(left, expires.Sub(now))
		}
	}
	if left > 0 && !wait.Sleep(ctx, left+left/10) { // the follower's clock may be slower
		return fmt.Errorf("%w: %w", topology.ErrOutcomeUnknown, ctx.Err())
	}
	return nil
}

// storeOnFollowers returns the followers that confirm, if they form a majority with this broker.
func (s logStarts) storeOnFollowers(ctx context.Context, g *topology.Generation, req replication.StartRequest) (confirmed []topology.Ordinal, _ error) {
	body, err := json.Marshal(req)
	if err != nil {
		return nil, err
	}
	var calls sync.WaitGroup
	defer calls.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	type result struct {
		follower topology.Ordinal
		err      error
	}
	results, asked := make(chan result, len(g.Replicas)), 0
	for _, r := range g.Replicas {
		if r.Ordinal == g.Leader || !s.n.gossip.IsHostUp(r.Ordinal) {
			continue
		}
		asked++
		calls.Go(func() {
			results <- result{r.Ordinal, s.retry(ctx, req.Gen, func() error {
				_, err := s.n.gossip.Call(ctx, r.Ordinal, logStartCall, body)
				return err
			})}
		})
	}
	missing, failure := len(g.Replicas)/2, topology.ErrUnavailable
	for range asked {
		r := <-results
		if r.err != nil {
			failure = r.err
			continue
		}
		confirmed = append(confirmed, r.follower)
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
func (s logStarts) retry(ctx context.Context, gen topology.GenerationID, store func() error) error {
	for {
		err := store()
		if err == nil {
			return nil
		}
		if v, err := s.n.owner.Lead(gen.Start); err != nil || v != gen.Version {
			return topology.ErrNotLeader
		}
		if !wait.Sleep(ctx, logStartRetry) {
			return fmt.Errorf("%w: %w", topology.ErrOutcomeUnknown, err)
		}
	}
}

func (s logStarts) handle(_ context.Context, _ topology.Ordinal, body []byte) ([]byte, error) {
	var req replication.StartRequest
	if err := json.Unmarshal(body, &req); err != nil {
		return nil, fmt.Errorf("%w peer request: %w", topology.ErrInvalid, err)
	}
	return nil, s.n.replica.StoreStart(req)
}
