package replication

import (
	"fmt"
	"slices"
	"time"

	"github.com/google/uuid"
	"github.com/skeinmq/skein/internal/token"
	"github.com/skeinmq/skein/internal/topology"
)

// Core is the replication of one broker: see the package. It is not safe for concurrent use.
type Core struct {
	cfg     CoreConfig
	now     time.Time // of the Step under way
	out     []Effect  // of the Step under way
	gens    map[topology.GenerationID]*gen
	order   []*gen                           // the same, sorted by start and version
	past    map[token.Token]topology.Version // highest version of a start that was closed here
	early   map[topology.GenerationID]bool   // not open yet, and to be sealed from the first moment: it was before a restart
	conns   map[uint64]*conn
	layouts map[uuid.UUID]topology.Layout // of topics, as persisted or about to be

	readUntil map[topology.Ordinal]time.Time // until when each peer is assumed to serve reads (P14)

	succession succession // of the decision that was applied last
	swept      time.Time  // when idle logs were last retired
	ticked     time.Time  // of the previous Tick

	forgot  time.Time // when logs of deleted topics were looked for
	version int       // grows when generations come, go or are sealed
	lastID  uint64
	todo    []Event                              // what ownership asked for and is not begun
	busy    uint64                               // ID of the Survey or Cut that the head of todo waits for; 0: none
	uncut   map[topology.LogID]topology.Decision // logs that could not be cut: the decision to try again
	cutting []uuid.UUID                          // decisions that ownership has not heard of as cut
	retry   time.Time                            // when to cut them again
	cuts    uint64                               // ID of the Cut that tries again; 0: none
	recut   topology.Decision                    // of that Cut

	full  bool // the own disk has no room for produce
	store storeQueue
	reads map[uint64]*reading
	fetch map[uint64]FetchAsked
	flush map[uint64]*gen

	marks    []Mark // of the Advance of this Step
	marking  Advance
	sends    arena[Send]
	acks     arena[Ack]
	appends  arena[AppendChunks]
	beats    arena[Heartbeat]
	beatAcks arena[HeartbeatAck]
	resolves arena[Resolve]
	released []*round // to be freed when this Step ends
	rounds   []*round // to be used again
	frames   []*frame // to be used again
}

// conn is a data connection. One that was dialed is led over.
type conn struct {
	id     uint64
	peer   topology.Ordinal
	dialed bool
	flying int64 // bytes sent and not answered
}

// role is what a broker does in a generation.
type role int

const (
	roleNone     role = iota // its disk or run is not named: it takes no part
	roleLeader               // it is the run that leads
	roleFollower             // it votes and acknowledges
)

// gen is an open or sealed generation.
type gen struct {
	g    topology.Generation
	id   topology.GenerationID
	role role
	logs map[topology.LogID]*glog // the active logs (P10)
	list []*glog                  // the same, in the order in which they came

	begins   []topology.LogEnd // where its stretches begin, sorted; never changed
	idle     []topology.LogEnd // sorted, never changed in place; an active log overrides its entry
	unplaced bool              // the survey found logs whose range is unknown

	unchecked []topology.LogEnd // committed ends below which records may be missing (P6)
	checks    int               // counts the changes of unchecked

	sealed    bool
	seals     []topology.Ballot // asked for and not answered
	ballot    topology.Ballot   // the highest that sealed
	flushing  uint64            // ID of the Flush that a seal waits for
	flushed   bool              // nothing was stored since a flush for the seal
	storing   int               // rounds and messages with chunks in the store queue
	opened    time.Time
	pollsFrom time.Time
	usesTerms bool // the leader has requested a lease term, so nothing else grants the lease (P8)

	// A leader's.
	followers []*follower
	stopped   bool  // an own write failed: no further offset is given (P5)
	held      int64 // bytes of rounds that are not done
	rounds    []*round
	appended  time.Time // of the latest round
	changed   []*glog   // whose marks were not told to all
	committed bool      // a high watermark has moved in this Step
	lost      time.Time // when LostMajority was told
	lease     *Lease
	awaited   time.Time     // when a follower last reported that it has not opened the generation yet
	slowness  time.Duration // time spent slow, less the time since spent healthy

	// A follower's.
	heard        time.Time // when the leader was last heard
	silent       bool      // Silent was told
	grantedUntil time.Time // when all its grants have expired (P8)
}

// glog is the stretch of a log in a generation.
type glog struct {
	g        *gen
	log      topology.LogID
	layout   topology.Layout
	begin    topology.Offset
	start    topology.Offset // of the log (P9)
	next     topology.Offset // leader: given next. follower: what the next chunk must begin with
	queued   topology.Offset // end of what the store was given
	durable  topology.Offset // own durable end
	hw       topology.Offset
	dropped  bool // the topic was deleted
	internal bool // positions and topics: may use the room that produce must leave
	stale    bool // an older stretch is held, and no decision says where it ended: nothing is appended
	changed  bool // is in g.changed
	used     bool // since the last sweep
	listed   bool // has an entry in g.idle
	pinned   bool // stays active, because the store may hold records above durable

	pending []*chunk   // leader: neither resolved nor stored, by offset
	at      []progress // leader: of each follower
}

// progress is how far a follower is with a log.
type progress struct {
	acked   topology.Offset // durable there, contiguous
	sent    topology.Offset // sent up to here
	told    topology.Offset // high watermark it was told
	toldAt  topology.Offset // start it was told
	resent  uint64          // refusals of messages before this Seq are old
	behind  bool            // is in follower.behind
	blocked time.Time       // nothing is sent before
	pause   time.Duration   // how long that was the last time, if it could not store what it was sent then
}

// NewCore is a broker that has heard of no generation.
func NewCore(cfg CoreConfig) *Core {
	cfg.setDefaults()
	return &Core{
		cfg:     cfg,
		gens:    map[topology.GenerationID]*gen{},
		past:    map[token.Token]topology.Version{},
		early:   map[topology.GenerationID]bool{},
		conns:   map[uint64]*conn{},
		layouts: cfg.Layouts,
		uncut:   map[topology.LogID]topology.Decision{},
		reads:   map[uint64]*reading{},
		fetch:   map[uint64]FetchAsked{},
		flush:   map[uint64]*gen{},

		readUntil: map[topology.Ordinal]time.Time{},
	}
}

// Step applies one event and returns what to do, in order. now is a clock that runs through suspends and never goes back.
// The result, and what its effects point to, is used again by the next Step, except for what the store is given.
func (c *Core) Step(now time.Time, ev Event) []Effect {
	c.begin(now)
	switch ev := ev.(type) {
	case Tick:
		c.tick()
	case Opened, SealAsked, FetchAsked, Applied:
		if s, ok := ev.(SealAsked); ok { // what comes before it in todo may take long
			if c.sealFrom(s.Gen.ID()) {
				c.sealAsked(s)
				break
			}
		}
		if o, ok := ev.(Opened); ok {
			o.asked = now
			ev = o
		}
		c.todo = append(c.todo, ev)
		c.work()
	case *Round:
		c.round(ev)
	case Probe:
		c.probe(ev)
	case ServesReads:
		c.readUntil[ev.Peer] = now.Add(servesReadsFor)
	case Overdue:
		c.stopDeferring(c.gens[ev.Gen])
	case Stored:
		c.stored(ev)
	case Surveyed:
		c.surveyed(ev)
	case CutDone:
		c.cutDone(ev)
	case Flushed:
		c.flushedAll(ev)
	case *PiecesFetched:
		c.piecesFetched(ev)
	case *ChunksRead:
		c.chunksRead(ev)
	case Connected:
		c.connected(ev)
	case Disconnected:
		c.disconnected(ev)
	case *Received:
		c.received(ev)
	case StartMoved:
		c.startMoved(ev)
	case RoomChanged:
		c.full = ev.Full
	case Filled:
		c.filled(ev.Held)
	default:
		panic(fmt.Sprintf("replication: unknown event type %T", ev))
	}
	c.commit()
	c.flushMarks()
	c.announceCommits()
	c.freeReleased()
	return c.out
}

func (c *Core) begin(now time.Time) {
	c.now = now
	clear(c.out)
	c.out = c.out[:0]
	c.marks = c.marks[:0]
	c.sends.reset()
	c.acks.reset()
	c.appends.reset()
	c.beats.reset()
	c.beatAcks.reset()
	c.resolves.reset()
}

func (c *Core) emit(e Effect) { c.out = append(c.out, e) }

func (c *Core) nextID() uint64 {
	c.lastID++
	return c.lastID
}

// send gives a message to a connection.
func (c *Core) send(to *conn, m Message) *Send {
	s := c.sends.take()
	s.To, s.Conn, s.Msg, s.Refs = to.peer, to.id, m, s.Refs[:0]
	c.emit(s)
	return s
}

// mark moves the high watermark of the own store.
func (c *Core) mark(l *glog) {
	if l.stale {
		return
	}
	c.marks = append(c.marks, Mark{Log: l.log, HighWatermark: l.hw})
}

// flushMarks tells what mark gathered. Readers see records before their producer is answered: Resolve comes after.
func (c *Core) flushMarks() {
	if len(c.uncut) > 0 { // what such a log holds above the decided end is not readable: others stand there now
		c.marks = slices.DeleteFunc(c.marks, func(m Mark) bool { _, uncut := c.uncut[m.Log]; return uncut })
	}
	if len(c.marks) > 0 {
		c.marking.Marks = c.marks
		c.emit(&c.marking)
	}
	for i := range c.resolves.n {
		c.emit(c.resolves.all[i])
	}
}

// arena lends values that are all free again at the next Step.
type arena[T any] struct {
	all []*T
	n   int
}

func (a *arena[T]) reset() { a.n = 0 }

func (a *arena[T]) take() *T {
	if a.n == len(a.all) {
		a.all = append(a.all, new(T))
	}
	a.n++
	return a.all[a.n-1]
}

// add puts a generation among those that are open.
func (c *Core) add(g topology.Generation, begins []topology.LogEnd) *gen {
	begins = topology.EndsIn(begins, g.Range)
	n := &gen{
		g: g, id: g.ID(), logs: map[topology.LogID]*glog{}, idle: begins, unchecked: begins,
		begins: begins, opened: c.now, heard: c.now, grantedUntil: grantExpiry(c.cfg.Started, c.cfg.Lease), lease: &Lease{},
	}
	if r, ok := g.Replica(c.cfg.Self); ok && r.Disk == c.cfg.Disk {
		n.role = roleFollower
		if g.Leader == c.cfg.Self && g.Run == c.cfg.Run {
			n.role = roleLeader
		}
	}
	if n.role == roleLeader {
		for _, r := range g.Replicas {
			if r.Ordinal != c.cfg.Self {
				n.followers = append(n.followers, &follower{g: n, at: len(n.followers), ordinal: r.Ordinal, disk: r.Disk})
			}
		}
	}
	c.gens[n.id] = n
	c.version++
	i, _ := slices.BinarySearchFunc(c.order, n.id, func(g *gen, id topology.GenerationID) int { return compareIDs(g.id, id) })
	c.order = slices.Insert(c.order, i, n)
	return n
}

// drop forgets a generation that is closed.
func (c *Core) drop(g *gen) {
	g.lease.revoke()
	delete(c.gens, g.id)
	c.version++
	c.order = slices.DeleteFunc(c.order, func(o *gen) bool { return o == g })
}

func compareIDs(a, b topology.GenerationID) int {
	if a.Start != b.Start {
		if a.Start < b.Start {
			return -1
		}
		return 1
	}
	return int(int64(a.Version) - int64(b.Version))
}

// addLog adds the stretch of a log, of which nothing is held yet.
func (c *Core) addLog(g *gen, log topology.LogID, layout topology.Layout, begin topology.Offset) *glog {
	l := &glog{g: g, used: true, log: log, layout: layout, begin: begin, next: begin, queued: begin, durable: begin, hw: begin}
	if g.role == roleLeader {
		l.at = make([]progress, len(g.followers))
		for i := range l.at {
			l.at[i] = progress{acked: begin, sent: begin, told: begin}
		}
	}
	g.logs[log] = l
	g.list = append(g.list, l)
	return l
}

// layoutOf returns the layout of a topic, or 0 if it is unknown.
func (c *Core) layoutOf(topic uuid.UUID) topology.Layout {
	if n := c.layouts[topic]; n > 0 {
		return n
	}
	return c.cfg.Topics.Layout(topic)
}

// learnLayout records the layout of a topic and persists it with the next Store.
func (c *Core) learnLayout(topic uuid.UUID, n topology.Layout) {
	if c.layouts[topic] != n {
		c.layouts[topic] = n
		c.store.topics = append(c.store.topics, TopicLayout{Topic: topic, Layout: n})
	}
}

// inRange reports whether a log belongs to the range of g.
func (g *gen) inRange(log topology.LogID, layout topology.Layout) bool {
	return layout.Places(log.Partition) && g.g.Contains(layout.Token(log.Partition))
}
