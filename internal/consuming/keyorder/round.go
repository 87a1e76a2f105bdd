package keyorder

import (
	"context"
	"slices"
	"time"

	"github.com/google/uuid"

	"github.com/skeinmq/skein/internal/base/wait"
	"github.com/skeinmq/skein/internal/core/token"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/interbroker/call"
)

// QueryTimeout limits a Query, so that a hung leader delays the reports of the others only briefly.
const QueryTimeout = time.Second

// confirmTimeout limits the wait for the leader of a topic's name.
const confirmTimeout = 5 * time.Second

// Query asks which of some records a reader has finished.
type Query struct {
	Reader  Reader                  `json:"reader"`
	Topic   uuid.UUID               `json:"topic"`
	Records []topology.PartitionEnd `json:"records"`
}

// Report responds to a Query with the finished records in some ranges that this broker serves.
func (g *Gate) Report(ctx context.Context, q Query, ranges call.Ranges) (finished []topology.PartitionEnd, _ error) {
	t, exists := g.cfg.Topics.ByID(q.Topic)
	if !exists {
		return nil, topology.ErrUnknownTopic
	}
	ctx, cancel := context.WithTimeout(ctx, QueryTimeout/2) // one slow partition must not void the report
	defer cancel()
	for _, records := range q.Records {
		isKnown := records.Partition >= 0 && int(records.Partition) < t.Partitions
		if !isKnown || !ranges.Contains(t.PartitionToken(records.Partition)) {
			continue
		}
		if g.cfg.HasFinished(ctx, q.Reader, &t, records) {
			finished = append(finished, records)
		}
	}
	return finished, nil
}

// startRound sets state.round, unless the gate is closed. The caller holds mu.
func (g *Gate) startRound(topic uuid.UUID, r Reader, state *readerState) {
	if g.ctx.Err() != nil {
		return
	}
	ended := make(chan struct{})
	state.round = ended
	resets := state.resets
	g.rounds.Go(func() {
		advanced := g.raiseLimits(topic, r, state, resets)
		if !advanced {
			wait.Sleep(g.ctx, roundPause)
		}

		g.mu.Lock()
		heldBack := state.heldBack
		state.heldBack = map[topology.Partition]struct{}{}
		state.round = nil
		g.mu.Unlock()
		close(ended)
		for p := range heldBack {
			g.cfg.Wake(topology.LogID{Topic: topic, Partition: p}, r.Name)
		}
	})
}

// candidate is a partition whose limit may rise.
type candidate struct {
	partition topology.Partition
	scope     scope
	waits     []topology.KeyWait // those that the reader has not passed
}

// raiseLimits reports whether it has found a new limit, or a higher one.
func (g *Gate) raiseLimits(topic uuid.UUID, r Reader, state *readerState, resets int) (advanced bool) {
	t, generations, err := g.confirmView(topic, state.topic)
	if err != nil {
		return false // readers get ErrUnknown
	}
	candidates := g.candidates(&t, generations, state)
	var finished map[topology.PartitionEnd]bool
	if !g.isHeld(state) {
		finished = g.askLeaders(&t, r, candidates)
	}

	g.mu.Lock()
	defer g.mu.Unlock()
	if state.resets != resets {
		return true // the next round needs no pause
	}
	for _, c := range candidates {
		raised := limit{scope: c.scope, offset: firstUnfinished(c.waits, finished)}
		before, found := state.limits[c.partition]
		if !found || before != raised {
			state.limits[c.partition] = raised
			advanced = true
		}
	}
	state.unknownSince = time.Time{}
	return advanced
}

// confirmView returns the generations of the partitions that this broker leads, and a view of the
// topic that has every boundary below their records. Boundaries that follow within a generation need
// no confirmation, because a leader appends no record beyond a boundary that it does not know (T7).
func (g *Gate) confirmView(topic uuid.UUID, state *topicState) (t topology.Topic, _ map[topology.Partition]topology.Version, _ error) {
	state.confirming.Lock()
	defer state.confirming.Unlock()
	t, exists := g.cfg.Topics.ByID(topic)
	if !exists {
		return t, nil, topology.ErrUnknownTopic
	}

	generations := map[topology.Partition]topology.Version{}
	isConfirmed := true
	for p := range topology.Partition(t.Partitions) {
		generation, err := g.cfg.Lead(t.PartitionToken(p))
		if err != nil {
			continue
		}
		generations[p] = generation
		confirmed, found := state.confirmed[p]
		if !found || confirmed != generation {
			isConfirmed = false
		}
	}
	if isConfirmed {
		return t, generations, nil
	}

	ctx, cancel := context.WithTimeout(g.ctx, confirmTimeout)
	defer cancel()
	current, err := g.cfg.Topics.Current(ctx, t.Name)
	if err != nil {
		return t, nil, err
	}
	if current.ID != topic {
		return t, nil, topology.ErrUnknownTopic
	}
	state.confirmed = generations
	return current, generations, nil
}

// candidates returns the led partitions that have a limit, or whose limit is unknown.
func (g *Gate) candidates(t *topology.Topic, generations map[topology.Partition]topology.Version, state *readerState) (list []candidate) {
	for p, generation := range generations {
		c := candidate{partition: p, scope: scope{generation: generation, grownTo: grownTo(t)}}
		g.mu.Lock()
		known := state.limits[p]
		g.mu.Unlock()
		var passed topology.Offset
		if known.scope == c.scope {
			passed = known.offset
		}
		if passed == NoLimit {
			continue
		}
		c.waits = slices.DeleteFunc(t.KeyWaits(p), func(w topology.KeyWait) bool { return w.From < passed })
		list = append(list, c)
	}
	return list
}

// askLeaders returns those of the records that the candidates wait for which the reader has finished.
// It omits the records of a leader that does not respond.
func (g *Gate) askLeaders(t *topology.Topic, r Reader, candidates []candidate) map[topology.PartitionEnd]bool {
	q := Query{Reader: r, Topic: t.ID}
	finished := map[topology.PartitionEnd]bool{}
	var tokens []token.Token
	for _, c := range candidates {
		for _, w := range c.waits {
			for _, records := range w.For {
				if _, listed := finished[records]; !listed {
					finished[records] = false
					q.Records = append(q.Records, records)
					tokens = append(tokens, t.PartitionToken(records.Partition))
				}
			}
		}
	}
	if len(q.Records) == 0 {
		return nil
	}

	holdsRecords := func(led token.Range) bool { return slices.ContainsFunc(tokens, led.Contains) }
	for _, part := range g.cfg.Ask(g.ctx, holdsRecords, q).Parts {
		for _, records := range part.Value {
			finished[records] = true
		}
	}
	return finished
}

// firstUnfinished returns the offset of the first wait that is not over.
func firstUnfinished(waits []topology.KeyWait, finished map[topology.PartitionEnd]bool) topology.Offset {
	for _, w := range waits {
		for _, records := range w.For {
			if !finished[records] {
				return w.From
			}
		}
	}
	return NoLimit
}
