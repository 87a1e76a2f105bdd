package replication

import (
	"fmt"
	"time"

	"github.com/skeinmq/skein/internal/core/token"
	"github.com/skeinmq/skein/internal/core/topology"
)

// Core is the replication state of one broker. It routes each event to the part that handles it.
// A part's fields name the other parts that it uses, and those references have no cycle. Core is
// not safe for concurrent use.
type Core struct {
	cfg         CoreConfig
	step        step
	gens        generationTable
	conns       connections
	layouts     layoutCache
	untruncated untruncated
	writes      writeQueue

	commits     committer
	leader      leader
	follower    follower
	sealer      sealer
	truncator   truncator
	transitions transitions
	sweeper     sweeper
}

// NewCore returns a Core without generations.
func NewCore(config CoreConfig) *Core {
	config.setDefaults()
	c := &Core{cfg: config, conns: connections{}, untruncated: untruncated{}}
	cfg, step, gens, backoff := &c.cfg, &c.step, &c.gens, &diskBackoff{}
	c.gens = generationTable{cfg: cfg, step: step, byID: map[topology.GenerationID]*generation{}, closed: map[token.Token]topology.Version{}}
	c.layouts = layoutCache{topics: cfg.Topics, known: cfg.Layouts}
	c.writes = writeQueue{step: step, layouts: &c.layouts, maxDirectBytes: int(min(cfg.Window/2, maxGatherBytes))}
	c.commits = committer{step: step}
	c.leader = leader{
		cfg: cfg, step: step, gens: gens, conns: c.conns, layouts: &c.layouts, untruncated: c.untruncated, writes: &c.writes,
		commits: &c.commits, reads: map[uint64]*catchUpRead{}, readUntil: map[topology.Ordinal]time.Time{},
		faults: map[topology.Ordinal]*followerFault{},
	}
	c.follower = follower{cfg: cfg, step: step, gens: gens, conns: c.conns, layouts: &c.layouts, untruncated: c.untruncated, writes: &c.writes}
	c.sealer = sealer{
		cfg: cfg, step: step, gens: gens, backoff: backoff, leader: &c.leader,
		early: map[topology.GenerationID]bool{}, flushes: map[uint64]*generation{}, fetches: map[uint64]FetchRequested{},
	}
	c.truncator = truncator{step: step, gens: gens, backoff: backoff, untruncated: c.untruncated}
	c.transitions = transitions{
		cfg: cfg, step: step, gens: gens, layouts: &c.layouts, backoff: backoff,
		leader: &c.leader, follower: &c.follower, sealer: &c.sealer, truncator: &c.truncator,
	}
	c.sweeper = sweeper{cfg: cfg, step: step, gens: gens, untruncated: c.untruncated}
	return c
}

// Step applies one event and returns its effects, in order. The clock of now must include suspends
// and never go back. The next Step reuses the result and all that it points to, except a Store.
func (c *Core) Step(now time.Time, ev Event) []Effect {
	c.step.begin(now)
	switch ev := ev.(type) {
	case Tick:
		c.tick()
	case Opened, SealRequested, FetchRequested, Applied:
		c.transitions.request(ev)
	case *GroupCommit:
		c.leader.append(ev)
	case Probe:
		c.leader.probe(ev)
	case ServesReads:
		c.leader.readUntil[ev.Peer] = now.Add(servesReadsFor)
	case Overdue:
		c.leader.stopDeferring(c.gens.byID[ev.Gen])
	case Stored:
		if ev.ID == c.writes.inflightID {
			c.finishWrite()
		}
	case Surveyed:
		c.transitions.surveyed(ev)
	case Truncated:
		c.transitions.truncated(ev)
	case Flushed:
		c.sealer.flushed(ev)
	case *PiecesFetched:
		if g := c.sealer.fetched(ev); g != nil {
			c.transitions.writeDone(g)
		}
	case *BatchesRead:
		c.leader.batchesRead(ev)
	case Connected:
		cn := &conn{id: ev.Conn, peer: ev.Peer, dialed: ev.Dialed}
		if c.conns[cn.id] = cn; cn.dialed {
			c.leader.connected(cn)
		} else {
			c.follower.connected(cn)
		}
	case Disconnected:
		if cn := c.conns[ev.Conn]; cn != nil {
			delete(c.conns, ev.Conn)
			c.leader.disconnected(cn)
		}
	case *Received:
		c.received(ev)
	case StartMoved:
		c.startMoved(ev)
	case SpaceChanged:
		c.follower.space = ev
	case Filled:
		c.follower.filled(ev.Local)
	default:
		panic(fmt.Sprintf("replication: unknown event type %T", ev))
	}
	for c.writes.ready() && !c.writes.start() {
		c.finishWrite() // these items had nothing to write
	}
	c.step.flush(c.untruncated)
	c.leader.announceCommits()
	c.commits.freeReleased()
	return c.step.effects
}

func (c *Core) tick() {
	c.transitions.process()
	c.truncator.retry()
	c.sweeper.forgetDeleted()
	c.sweeper.retireIdle()
	c.transitions.announceOpening()
	for _, g := range c.gens.sorted {
		switch {
		case g.sealed:
			c.sealer.respond(g)
		case g.role == roleLeader:
			c.leader.tick(g)
		case g.role == roleFollower:
			c.follower.tick(g)
		}
	}
	c.leader.clearFaults()
	c.step.lastTick = c.step.now
}

// received routes a message by the direction of its connection.
func (c *Core) received(ev *Received) {
	switch cn := c.conns[ev.Conn]; {
	case cn == nil:
		ev.Ref.Release()
	case cn.dialed:
		c.leader.receive(cn, ev.Msg)
		ev.Ref.Release()
	default:
		c.follower.receive(cn, ev)
	}
}

// finishWrite passes the results of a Store to the leader or follower that queued each item.
func (c *Core) finishWrite() {
	for _, item := range c.writes.inflight {
		g := item.generation() // a frame is reused once it is stored
		switch item := item.(type) {
		case *groupCommit:
			c.commits.stored(item)
		case *frame:
			c.follower.stored(item)
		}
		c.transitions.writeDone(g)
	}
	c.writes.finish()
}

// GenerationState is the role and state of a Core in one generation.
type GenerationState struct {
	Gen      topology.GenerationID
	Leader   bool // this incarnation leads it
	Follower bool // this broker votes and acknowledges in it
	Sealed   bool
	Lease    bool // the leader may serve groups now (P8)
}

// Generations describes the open generations, sorted by start and version.
func (c *Core) Generations(now time.Time) []GenerationState {
	list := make([]GenerationState, 0, len(c.gens.sorted))
	for _, g := range c.gens.sorted {
		list = append(list, GenerationState{
			Gen: g.id, Leader: g.role == roleLeader, Follower: g.role == roleFollower, Sealed: g.sealed, Lease: g.lease.Valid(now),
		})
	}
	return list
}
