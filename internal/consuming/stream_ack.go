package consuming

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"golang.org/x/sync/errgroup"

	"github.com/skeinmq/skein/internal/consuming/leader"
	"github.com/skeinmq/skein/internal/consuming/proxy"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
)

// A group stream commits only what its client acknowledges:
//
//  1. The stream polls every broker with ack=none and keeps all written responses open (package deliveries).
//     It stops polling a broker whose share of the ackWindow is full.
//  2. The client passes an event id as the ack of a commit. Like a poll id, the event id starts with
//     a broker ordinal, so any broker routes the commit to the one that serves the stream.
//  3. That broker turns the event and all earlier ones into ordinary commits at the source brokers,
//     which check that the consumer still has the records.
//  4. A new connection has a new window. Its first polls release all open responses, so it resumes
//     at the committed offsets. Last-Event-ID is ignored: it proves receipt, not processing.
//
// Self-contained event ids were rejected: they would grow with the partition count, and the stream
// would not learn when to send more.

var (
	errUnknownEvent = fmt.Errorf("%w: ack names no event of this consumer's current stream; unacknowledged records are redelivered", topology.ErrConflict)
	errEventsMoved  = fmt.Errorf("%w: a partition changed its consumer or leader, so its records may be redelivered; other partitions are unaffected", topology.ErrConflict)
)

// commitAcked commits all acknowledged events. After a transient error they stay in the window.
func (g *groupStream) commitAcked(ctx context.Context) error {
	select {
	case g.window.committing <- struct{}{}:
		defer func() { <-g.window.committing }()
	case <-ctx.Done():
		return ctx.Err()
	}
	var sources errgroup.Group
	for source, runs := range g.window.committable() {
		sources.Go(func() error {
			complete, err := g.commitRuns(ctx, source, runs)
			if err == nil {
				g.window.remove(source, runs[len(runs)-1].last, !complete)
			}
			return err
		})
	}
	return sources.Wait()
}

// commitRuns commits runs at their source and reports whether it accepted all of them.
func (g *groupStream) commitRuns(ctx context.Context, source topology.Ordinal, runs []eventRun) (complete bool, _ error) {
	// One commit covers all fully acknowledged responses, unless the source has merged them with
	// later ones.
	complete = true
	for i, r := range slices.Backward(runs) {
		if !r.endsPoll {
			continue
		}
		if err := g.commitPoll(ctx, source, r.pollID, core.PartialCommit{}); !errors.Is(err, core.ErrStalePoll) {
			if err != nil && !isRevoked(err) {
				return false, err
			}
			runs = runs[i+1:]
			complete = err == nil
		}
		break
	}
	// A partial commit is all or nothing, so each partition gets its own.
	seen := map[topology.Partition]bool{}
	for _, r := range slices.Backward(runs) {
		at := core.PartitionOffset{Topic: g.st.Topic.Name, Partition: r.partition, Offset: r.offset}
		part := core.PartialCommit{Records: []core.PartitionOffset{at}}
		if !r.retry {
			if seen[r.partition] {
				continue
			}
			seen[r.partition], at.Offset = true, r.offsetOf(r.last+1)
			// Records is empty, not nil: redelivered records below the offset stay open.
			part = core.PartialCommit{Offsets: []core.PartitionOffset{at}, Records: []core.PartitionOffset{}}
		}
		if err := g.commitPoll(ctx, source, r.pollID, part); isRevoked(err) {
			complete = false
		} else if err != nil {
			return false, err
		}
	}
	return complete, nil
}

// isRevoked reports whether a commit or nack failed because the consumer no longer has the
// records, so that a retry cannot succeed. An offset is invalid once the group has moved past it.
func isRevoked(err error) bool {
	return err != nil && (proxy.IgnoreConflict(err) == nil || errors.Is(err, topology.ErrInvalid) || errors.Is(err, core.ErrNotRegistered))
}

// commitPoll commits all or part of a response of source. It fails if any partition is rejected.
func (g *groupStream) commitPoll(ctx context.Context, source topology.Ordinal, pollID string, part core.PartialCommit) (err error) {
	s, ses := g.s, g.session()
	var rejected []string
	switch {
	case source == s.cluster.Self:
		rejected, err = s.leader.Committer.Commit(ctx, ses.LocalSession, core.Ack{Kind: core.AckID, ID: pollID}, part)
	case !s.cluster.IsUp(source):
		return core.ErrRevoked
	default:
		rejected, err = s.proxy.Peers.Commit(ctx, source, ses, pollID, part)
	}
	if err == nil && len(rejected) > 0 {
		return core.ErrRevoked
	}
	return err
}

// streamOfEvent returns the stream of ses that sent an event id, and the number of the event.
func (s *Streamer) streamOfEvent(ses *leader.LocalSession, id string) (*groupStream, int64, error) {
	s.mu.RLock()
	g := s.groupStreams[streamKey(ses.Owner, ses.Group.Name, ses.ID)]
	s.mu.RUnlock()
	if g != nil {
		if event, ok := g.window.event(id); ok {
			return g, event, nil
		}
	}
	return nil, 0, errUnknownEvent
}

// AckEvent durably commits an event and all earlier events of its stream.
func (s *Streamer) AckEvent(ctx context.Context, ses *leader.LocalSession, id string, part core.PartialCommit) error {
	if !part.IsWhole() {
		return fmt.Errorf("%w commit: an event id cannot be combined with a body", topology.ErrInvalid)
	}
	g, event, err := s.streamOfEvent(ses, id)
	if err != nil {
		return err
	}
	first := g.window.ack(event)
	if err := g.commitAcked(ctx); err != nil {
		return err
	}
	if g.window.rejectedSince(first) {
		return errEventsMoved
	}
	return nil
}

// NackEvent nacks the record of a single event. If all earlier events are acknowledged, the event
// also leaves the window; otherwise it leaves with the next ack that covers it.
func (s *Streamer) NackEvent(ctx context.Context, ses *leader.LocalSession, n core.NackRequest) error {
	if len(n.Records) > 0 {
		return fmt.Errorf("%w nack: an event id cannot be combined with records", topology.ErrInvalid)
	}
	g, event, err := s.streamOfEvent(ses, n.Ack)
	if err != nil {
		return err
	}
	source, run, oldest, ok := g.window.unacked(event)
	if !ok {
		return fmt.Errorf("%w: event %s is already acknowledged or nacked", topology.ErrConflict, n.Ack)
	}
	n.Ack = run.pollID
	n.Records = []core.NackRecord{{Topic: g.st.Topic.Name, Partition: run.partition, Offset: run.offsetOf(event)}}
	if source == s.cluster.Self {
		err = s.leader.Committer.Nack(ctx, ses, n)
	} else {
		err = s.proxy.Peers.Nack(ctx, source, proxy.SessionOf(ses.Session), n)
	}
	if isRevoked(err) {
		err = errEventsMoved
	} else if err != nil {
		return err
	}
	if oldest {
		if err != nil {
			g.window.remove(source, event, true)
		}
		g.window.ack(event)
		_ = g.commitAcked(ctx) // the nack has its result, and the stream retries the commit
	}
	return err
}
