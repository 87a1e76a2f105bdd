// Package keyorder holds back the records that a topic got after a growth, until their reader has
// finished the earlier records of the same keys (T9). Consumer groups and queues each have a Gate.
//
// A partition's leader enforces the rule, but the earlier records are in partitions that other
// brokers may lead:
//
//  1. The leader asks Limit how far it may deliver a partition to a reader.
//  2. If the reader has reached that limit, Limit starts a round. One round serves all partitions of
//     the topic that this broker leads.
//  3. The round confirms this broker's view of the topic, because a new leader may have records
//     beyond a boundary that it has not heard of.
//  4. It asks the leaders of the other partitions what the reader has finished, and raises the limits.
//  5. It wakes the readers that were held back: at once if a limit rose, and otherwise after a
//     pause. A reader that still wants the records then starts the next round.
//
// Invariants:
//
//   - A limit rises only on a report from a partition's leader. Without one, the reader waits.
//   - A limit holds for one generation, one list of boundaries and one revision of the reader.
//
// Nothing is stored, so no seek, restore or failover can leave a stale permission behind. The leaders
// of the earlier partitions could notify those that wait instead, but each would need a table of
// subscribers that survives its failover.
package keyorder

import (
	"context"
	"fmt"
	"maps"
	"math"
	"sync"
	"time"

	"github.com/google/uuid"

	"github.com/skeinmq/skein/internal/base/wait"
	"github.com/skeinmq/skein/internal/core/token"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/interbroker/call"
)

// NoLimit is the limit of a partition that waits for no other.
const NoLimit = topology.Offset(math.MaxInt64)

const (
	// roundPause follows a round that has raised no limit.
	roundPause = 200 * time.Millisecond
	// firstRoundWait is how long Limit waits for a limit that is not known yet.
	firstRoundWait = 500 * time.Millisecond
	// readerLifetime is how long a reader's limits outlast their last use.
	readerLifetime = 10 * time.Minute
)

// ErrUnknown means that a partition's limit is not known yet. Config.Wake follows.
var ErrUnknown = fmt.Errorf("%w: the leader is still checking which records keep their keys in order", topology.ErrUnavailable)

// Reader is a consumer group or a queue.
type Reader struct {
	Name string `json:"name"`
	// Revision is that of a queue's definition. A group has none.
	Revision int64 `json:"revision,omitempty"`
}

// Topics is the topic catalog.
type Topics interface {
	ByID(id uuid.UUID) (topology.Topic, bool)
	// Current returns once the local view of the topic is at least as new as the call.
	Current(ctx context.Context, name string) (topology.Topic, error)
}

// Config configures a Gate. All fields are required.
type Config struct {
	Topics Topics
	// Lead returns the generation in which this broker leads the range of start.
	Lead func(start token.Token) (topology.Version, error)
	// Ask runs a query at the leaders, which respond with Report.
	Ask func(ctx context.Context, want call.Want, q Query) call.Gathered[[]topology.PartitionEnd]
	// HasFinished reports whether a reader has durably finished some records of a partition that this
	// broker leads. It returns false if it cannot tell.
	HasFinished func(ctx context.Context, r Reader, t *topology.Topic, records topology.PartitionEnd) bool
	// Wake makes a reader that was held back call Limit again.
	Wake func(log topology.LogID, reader string)
}

// Gate knows how far readers may go in the partitions that this broker leads. It is safe for
// concurrent use.
type Gate struct {
	cfg    Config
	ctx    context.Context // of the rounds
	stop   context.CancelFunc
	rounds sync.WaitGroup

	mu     sync.Mutex // not held during I/O or Config.Wake
	topics map[uuid.UUID]*topicState
	swept  time.Time
}

type topicState struct {
	readers map[string]*readerState // under Gate.mu

	confirming wait.Mutex
	// confirmed has the generations in which the view of the topic was confirmed, under confirming.
	confirmed map[topology.Partition]topology.Version
}

// readerState is guarded by Gate.mu.
type readerState struct {
	topic    *topicState
	revision int64 // the highest that a partition has named
	resets   int   // a round that began before the last reset has no effect
	limits   map[topology.Partition]limit
	holds    map[uuid.UUID]time.Time // the deadline of each seek in progress
	used     time.Time

	round        chan struct{} // closed when the round in progress ends; nil without one
	heldBack     map[topology.Partition]struct{}
	unknownSince time.Time // when the latest wait for an unknown limit began; zero once a round sets them
}

// limit is the first offset of a partition that a reader must not get yet.
type limit struct {
	scope
	offset topology.Offset
}

// scope is the state of a partition for which a limit holds.
type scope struct {
	generation topology.Version
	grownTo    int // the partition count after the newest boundary, or 0
}

// New returns a Gate, which must be closed.
func New(cfg Config) *Gate {
	g := &Gate{cfg: cfg, topics: map[uuid.UUID]*topicState{}}
	g.ctx, g.stop = context.WithCancel(context.Background())
	return g
}

// Close ends the rounds and waits for them.
func (g *Gate) Close() {
	g.mu.Lock()
	g.stop()
	g.mu.Unlock()
	g.rounds.Wait()
}

// Limit returns the first offset of a log that r must not get yet. The result covers only the records
// that were written before the call. If it is not above from, Config.Wake follows.
//
// Errors: ErrUnknown, and those of Config.Lead.
func (g *Gate) Limit(ctx context.Context, r Reader, log topology.LogID, from topology.Offset) (topology.Offset, error) {
	t, _ := g.cfg.Topics.ByID(log.Topic)
	if !t.Config.KeepsKeyOrder() {
		return NoLimit, nil
	}
	offset, pending, err := g.lookUp(r, log, from)
	if pending == nil {
		return offset, err
	}

	// A reader that is past all boundaries must not find a partition empty after a change of leader.
	ctx, cancel := context.WithDeadline(ctx, pending.deadline)
	defer cancel()
	for pending != nil {
		select {
		case <-pending.ended:
			offset, pending, err = g.lookUp(r, log, from)
		case <-ctx.Done():
			return 0, err
		}
	}
	return offset, err
}

// pendingLimit is the wait for a limit that is not known.
type pendingLimit struct {
	ended    <-chan struct{} // by the round in progress
	deadline time.Time
}

// lookUp is Limit without a wait. With ErrUnknown, it says whether a wait may help.
func (g *Gate) lookUp(r Reader, log topology.LogID, from topology.Offset) (topology.Offset, *pendingLimit, error) {
	t, exists := g.cfg.Topics.ByID(log.Topic)
	if !exists {
		return NoLimit, nil, nil
	}
	generation, err := g.cfg.Lead(t.PartitionToken(log.Partition))
	if err != nil {
		return 0, nil, err
	}
	current := scope{generation: generation, grownTo: grownTo(&t)}

	g.mu.Lock()
	defer g.mu.Unlock()
	state := g.reader(t.ID, r.Name)
	if r.Revision > state.revision {
		state.revision = r.Revision
		state.reset()
	}
	known, found := state.limits[log.Partition]
	isKnown := found && known.scope == current
	if isKnown && from < known.offset {
		return known.offset, nil, nil
	}

	state.heldBack[log.Partition] = struct{}{}
	if state.round == nil {
		g.startRound(t.ID, Reader{Name: r.Name, Revision: state.revision}, state)
	}
	if isKnown {
		return known.offset, nil, nil
	}

	// All partitions share one deadline, or a poll would wait once for each.
	now := time.Now()
	if now.Sub(state.unknownSince) > 2*firstRoundWait {
		state.unknownSince = now
	}
	deadline := state.unknownSince.Add(firstRoundWait)
	if state.round == nil || !now.Before(deadline) {
		return 0, nil, ErrUnknown
	}
	return 0, &pendingLimit{ended: state.round, deadline: deadline}, ErrUnknown
}

func grownTo(t *topology.Topic) int {
	boundaries := t.Boundaries()
	if len(boundaries) == 0 {
		return 0
	}
	return boundaries[len(boundaries)-1].To
}

// Forget drops the limits of a reader, whose offsets may have moved back.
func (g *Gate) Forget(topic uuid.UUID, reader string) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if t := g.topics[topic]; t != nil && t.readers[reader] != nil {
		t.readers[reader].reset()
	}
}

// reader returns the state of a reader, which it creates if necessary. The caller holds mu.
func (g *Gate) reader(topic uuid.UUID, name string) *readerState {
	now := time.Now()
	if now.Sub(g.swept) > readerLifetime {
		g.sweep(now)
	}
	t := g.topics[topic]
	if t == nil {
		t = &topicState{readers: map[string]*readerState{}, confirmed: map[topology.Partition]topology.Version{}}
		g.topics[topic] = t
	}
	state := t.readers[name]
	if state == nil {
		state = &readerState{
			topic:    t,
			limits:   map[topology.Partition]limit{},
			holds:    map[uuid.UUID]time.Time{},
			heldBack: map[topology.Partition]struct{}{},
		}
		t.readers[name] = state
	}
	state.used = now
	return state
}

// sweep drops the idle readers. The caller holds mu.
func (g *Gate) sweep(now time.Time) {
	g.swept = now
	for id, t := range g.topics {
		maps.DeleteFunc(t.readers, func(_ string, state *readerState) bool { return now.Sub(state.used) > readerLifetime })
		if len(t.readers) == 0 {
			delete(g.topics, id)
		}
	}
}

func (state *readerState) reset() {
	state.resets++
	clear(state.limits)
}
