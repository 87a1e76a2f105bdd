package replication

import (
	"bytes"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/google/uuid"

	"github.com/skeinmq/skein/internal/core/recordbatch"
	"github.com/skeinmq/skein/internal/core/token"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/data"
	"github.com/skeinmq/skein/internal/replication/wire"
)

// cluster is a few Cores with in-memory connections and stores. Only the test makes them act.
type cluster struct {
	t        testing.TB
	now      time.Time
	brokers  []*broker
	lastConn uint64
	lastCall uint64
	queue    []envelope
	seed     uint64
	trace    []string
}

// envelope is a message in flight.
type envelope struct {
	to   *broker
	conn uint64 // of the receiver
	msg  wire.Message
}

type broker struct {
	c       *cluster
	ordinal topology.Ordinal
	disk    uuid.UUID
	run     uuid.UUID
	core    *Core
	logs    map[topology.LogID]*memLog
	topics  map[uuid.UUID]TopicState
	peers   map[uint64]peerEnd // by local connection

	stores  []*Store       // waiting to be carried out
	stalled bool           // the disk
	later   []func() Event // other queued disk operations

	rounds   map[uint64]*outcome
	sealed   []Sealed
	fetched  []Fetched
	silent   []Silent
	notes    []Effect // LostMajority, CannotWrite, Behind, LogsTruncated, Learn
	cuts     int
	fails    map[topology.LogID]error // the error of the next appends to a log
	cutFails map[topology.LogID]bool
	flushErr error
	reads    int
	flushes  int
	sent     int
}

type peerEnd struct {
	to   *broker
	conn uint64
}

// memLog is a log in memory.
type memLog struct {
	start   topology.Offset
	hw      topology.Offset
	batches []memBatch
}

type memBatch struct {
	base, next topology.Offset
	version    topology.Version
	bytes      []byte
}

func (l *memLog) end() topology.Offset {
	if n := len(l.batches); n > 0 {
		return l.batches[n-1].next
	}
	return 0
}

func (l *memLog) version() topology.Version {
	if n := len(l.batches); n > 0 {
		return l.batches[n-1].version
	}
	return 0
}

// contiguous returns how far the log extends from begin without a gap.
func (l *memLog) contiguous(begin topology.Offset) topology.Offset {
	end := begin
	for _, ch := range l.batches {
		if ch.base == end {
			end = ch.next
		}
	}
	return end
}

type outcome struct {
	log   topology.LogID
	bases []topology.Offset
	errs  []error
	tags  []string
	done  int // how often it was resolved
}

const testPartitions = 3

// testTopic is the topic of the tests. Its partition 0 lies on the range of all tests.
var testTopic = uuid.MustParse("11111111-1111-4111-8111-111111111111")

func testLog(p int) topology.LogID {
	return topology.LogID{Topic: testTopic, Partition: topology.Partition(p)}
}

func newCluster(t testing.TB, n int, tune ...func(*CoreConfig)) *cluster {
	c := &cluster{t: t, now: time.Unix(1000, 0)}
	for o := range n {
		b := &broker{
			c: c, ordinal: topology.Ordinal(o), disk: uuid.UUID{0xd, byte(o)}, logs: map[topology.LogID]*memLog{},
			topics: map[uuid.UUID]TopicState{testTopic: TopicKnown}, rounds: map[uint64]*outcome{},
			fails: map[topology.LogID]error{}, cutFails: map[topology.LogID]bool{},
		}
		c.brokers = append(c.brokers, b)
		b.start(1, tune...)
	}
	return c
}

// start begins a new incarnation, which keeps only the disk.
func (b *broker) start(run byte, tune ...func(*CoreConfig)) {
	b.run = uuid.UUID{0xf, byte(b.ordinal), run}
	cfg := CoreConfig{Self: b.ordinal, Disk: b.disk, Incarnation: b.run, Topics: b, Window: 1 << 20}
	for _, f := range tune {
		f(&cfg)
	}
	b.core = NewCore(cfg)
	b.peers = map[uint64]peerEnd{}
	b.stores, b.later = nil, nil
}

func (b *broker) Known(topic uuid.UUID) TopicState { return b.topics[topic] }

func (b *broker) Deleted(topic uuid.UUID) bool { return b.Known(topic) == TopicDeleted }

func (b *broker) Layout(topic uuid.UUID) topology.Layout {
	if b.topics[topic] == TopicUnknown {
		return 0
	}
	return testPartitions
}

func (b *broker) log(id topology.LogID) *memLog {
	if b.logs[id] == nil {
		b.logs[id] = &memLog{}
	}
	return b.logs[id]
}

// generation returns version v of the whole ring, with all other brokers as followers.
func (c *cluster) generation(v topology.Version, leader int) topology.Generation {
	l := c.brokers[leader]
	g := topology.Generation{
		Range: token.Range{Start: token.Min, End: token.Min}, Version: v, Leader: l.ordinal, Run: l.run,
		Replicas: []topology.Replica{{Ordinal: l.ordinal, Disk: l.disk}}, ClusterSize: len(c.brokers),
	}
	for _, b := range c.brokers {
		if b != l {
			g.Followers = append(g.Followers, b.ordinal)
			g.Replicas = append(g.Replicas, topology.Replica{Ordinal: b.ordinal, Disk: b.disk})
		}
	}
	return g
}

// connectAll connects all brokers with all others, both ways.
func (c *cluster) connectAll() {
	for _, a := range c.brokers {
		for _, b := range c.brokers {
			if a != b {
				c.connect(a, b)
			}
		}
	}
}

// connect has a dial b.
func (c *cluster) connect(a, b *broker) {
	c.lastConn += 2
	at, bt := c.lastConn-1, c.lastConn
	a.peers[at], b.peers[bt] = peerEnd{b, bt}, peerEnd{a, at}
	a.step(Connected{Peer: b.ordinal, Conn: at, Dialed: true})
	b.step(Connected{Peer: a.ordinal, Conn: bt})
}

// disconnect closes the connections between two brokers and drops their messages.
func (c *cluster) disconnect(a, b *broker) {
	for _, pair := range [][2]*broker{{a, b}, {b, a}} {
		var gone []uint64
		for id, p := range pair[0].peers {
			if p.to == pair[1] {
				gone = append(gone, id)
			}
		}
		slices.Sort(gone)
		for _, id := range gone {
			delete(pair[0].peers, id)
			c.queue = slices.DeleteFunc(c.queue, func(e envelope) bool { return e.to == pair[0] && e.conn == id })
			pair[0].step(Disconnected{Conn: id})
		}
	}
}

// open opens a generation everywhere and lets all settle.
func (c *cluster) open(g topology.Generation, begins ...topology.LogEnd) {
	for _, b := range c.brokers {
		b.step(Opened{Gen: g, Begins: begins})
	}
	c.run()
}

func (b *broker) step(ev Event) {
	effects := b.core.Step(b.c.now, ev)
	if err := b.core.CheckInvariants(); err != nil {
		b.c.t.Fatalf("after %T: %v", ev, err)
	}
	for _, e := range effects {
		b.carryOut(e)
	}
}

func (b *broker) carryOut(e Effect) {
	switch e := e.(type) {
	case *Store:
		b.stores = append(b.stores, e)
		if len(b.stores) > 1 {
			b.c.t.Fatal("two Stores at a time")
		}
	case *Send:
		b.sent++
		if p, ok := b.peers[e.Conn]; ok {
			msg, err := wire.Decode(e.Msg.Kind(), encode(nil, e.Msg))
			if err != nil {
				b.c.t.Fatal(err)
			}
			b.c.queue = append(b.c.queue, envelope{to: p.to, conn: p.conn, msg: msg})
		}
	case *Resolve:
		o := b.rounds[e.ID]
		o.bases, o.errs = slices.Clone(e.Bases), slices.Clone(e.Errs)
		if o.done++; o.done > 1 {
			b.c.t.Fatalf("round %d was resolved twice", e.ID)
		}
	case *Advance:
		for _, m := range e.Marks {
			l := b.log(m.Log)
			l.hw = max(l.hw, m.HighWatermark)
			if m.Start > l.start && m.Start <= l.end() {
				l.start = m.Start
				l.batches = slices.DeleteFunc(l.batches, func(ch memBatch) bool { return ch.next <= m.Start })
			}
		}
	case *Survey:
		b.later = append(b.later, func() Event { return Surveyed{ID: e.ID, Logs: b.survey(e.Gen, e.Begins)} })
	case *Truncate:
		b.later = append(b.later, func() Event { return Truncated{ID: e.ID, Failed: b.cut(&e.Decision)} })
	case *Flush:
		b.flushes++
		b.later = append(b.later, func() Event { return Flushed{ID: e.ID, Err: b.flushErr} })
	case *FetchPieces:
		b.later = append(b.later, func() Event { return b.fetch(e) })
	case *Read:
		b.reads++
		b.later = append(b.later, func() Event { return b.read(e) })
	case *Sealed:
		b.sealed = append(b.sealed, *e)
	case *Fetched:
		b.fetched = append(b.fetched, *e)
	case *Silent:
		b.silent = append(b.silent, *e)
	default:
		b.notes = append(b.notes, e)
	}
}

func (b *broker) survey(g topology.Generation, begins []topology.LogEnd) []LocalLog {
	var held []LocalLog
	for p := range testPartitions {
		id := testLog(p)
		l := b.logs[id]
		if l == nil || l.end() == 0 {
			continue
		}
		h := LocalLog{Log: id, Layout: testPartitions, Start: l.start, End: l.end(), Last: l.end(), HighWatermark: l.hw, Version: l.version()}
		if h.Version == g.Version {
			begin := topology.Offset(0)
			for _, e := range begins {
				if e.Log == id {
					begin = e.End
				}
			}
			h.End = l.contiguous(begin)
		}
		held = append(held, h)
	}
	return held
}

func (b *broker) cut(d *topology.Decision) (failed []topology.LogID) {
	b.cuts++
	for p := range testPartitions {
		id := testLog(p)
		l := b.log(id)
		end, _ := d.Ended(id)
		if l.version() > d.Closes[0].Version || l.end() <= end.End {
			continue
		}
		if b.cutFails[id] {
			failed = append(failed, id)
			continue
		}
		if end.End < l.hw {
			b.c.t.Fatalf("seed %d: broker %d: %v is cut to %d, below its high watermark %d\n%s", b.c.seed, b.ordinal, id, end.End, l.hw, b.c.history())
		}
		l.batches = slices.DeleteFunc(l.batches, func(ch memBatch) bool { return ch.base >= end.End })
	}
	return failed
}

func (b *broker) fetch(e *FetchPieces) Event {
	r := &PiecesFetched{ID: e.ID}
	for _, p := range e.Pieces {
		l := b.log(p.Log)
		for _, ch := range b.c.brokers[p.Source].log(p.Log).batches {
			if ch.base >= p.From && ch.next <= p.To && !slices.ContainsFunc(l.batches, func(o memBatch) bool { return o.base == ch.base }) {
				l.batches = append(l.batches, ch)
			}
		}
		slices.SortFunc(l.batches, func(a, b memBatch) int { return int(a.base - b.base) })
	}
	for _, begin := range e.Begins {
		l := b.log(begin.Log)
		r.Logs = append(r.Logs, LocalLog{Log: begin.Log, Layout: testPartitions, End: l.contiguous(begin.End), Version: e.Gen.Version})
	}
	return r
}

func (b *broker) read(e *Read) Event {
	l := b.log(e.Log)
	r := &BatchesRead{ID: e.ID, Start: l.start}
	if e.From < l.start || e.From > l.end() {
		r.Err = &data.OutOfRange{Start: l.start, End: l.end()}
		return r
	}
	size := 0
	for _, ch := range l.batches {
		if ch.next > e.From && ch.next <= e.To && (size == 0 || size+len(ch.bytes) <= e.Max) {
			r.Batches = append(r.Batches, ReadBatch{Base: ch.base, Next: ch.next, Batch: ch.bytes})
			size += len(ch.bytes)
		}
	}
	return r
}

// store carries out a Store, as data.Store does.
func (b *broker) store() {
	e := b.stores[0]
	b.stores = nil
	fails := map[topology.LogID]error{}
	for _, a := range e.Appends {
		l := b.log(a.Log)
		h, err := recordbatch.Check(a.Batch)
		switch {
		case err != nil:
			a.Err = err
		case fails[a.Log] != nil:
			a.Err = fails[a.Log]
		case b.fails[a.Log] != nil:
			a.Err = b.fails[a.Log]
			fails[a.Log] = a.Err
		case a.Base < l.end():
			b.c.t.Fatalf("seed %d: broker %d appends to %v at %d, its end is %d\n%s", b.c.seed, b.ordinal, a.Log, a.Base, l.end(), b.c.history())
		default:
			a.Err = nil
			l.batches = append(l.batches, memBatch{a.Base, h.Next(), a.Version, bytes.Clone(a.Batch)})
		}
	}
	clear(b.fails)
	b.step(Stored{ID: e.ID})
}

// busy carries out one queued disk operation, and reports whether there was one.
func (b *broker) busy() bool {
	if b.stalled {
		return false
	}
	if len(b.later) > 0 {
		f := b.later[0]
		b.later = b.later[1:]
		b.step(f())
		return true
	}
	if len(b.stores) > 0 {
		b.store()
		return true
	}
	return false
}

// deliver delivers the message at i, unless an older one of its connection waits.
func (c *cluster) deliver(i int) {
	e := c.queue[i]
	c.queue = slices.Delete(c.queue, i, i+1)
	c.trace = append(c.trace, fmt.Sprintf("to %d: %T %+v", e.to.ordinal, e.msg, brief(e.msg)))
	e.to.step(&Received{Conn: e.conn, Msg: e.msg})
}

func brief(m wire.Message) any {
	if a, ok := m.(*wire.Append); ok {
		s := fmt.Sprintf("v%d seq %d", a.Gen.Version, a.Seq)
		for _, ch := range a.Entries {
			s += fmt.Sprintf(" p%d@%d", ch.Log.Partition, ch.Base)
		}
		return s
	}
	return m
}

func (c *cluster) history() string {
	s := ""
	for _, l := range c.trace[max(0, len(c.trace)-60):] {
		s += l + "\n"
	}
	return s
}

// run delivers messages and lets disks work until nothing is left to do.
func (c *cluster) run() {
	for range 100_000 {
		if len(c.queue) > 0 {
			c.deliver(0)
			continue
		}
		idle := true
		for _, b := range c.brokers {
			if b.busy() {
				idle = false
			}
		}
		if idle {
			return
		}
	}
	c.t.Fatalf("no end\n%s", c.history())
}

// tick lets time pass in steps of 25 ms.
func (c *cluster) tick(d time.Duration) {
	for end := c.now.Add(d); c.now.Before(end); {
		c.now = c.now.Add(25 * time.Millisecond)
		for _, b := range c.brokers {
			b.step(Tick{})
		}
		c.run()
	}
}

// append gives the leader a group commit with a batch of one record for each partition in ps.
func (c *cluster) append(leader int, v topology.Version, ps ...int) *outcome {
	return c.appendTagged(leader, v, "", ps...)
}

func (c *cluster) appendTagged(leader int, v topology.Version, tag string, ps ...int) *outcome {
	b := c.brokers[leader]
	c.lastCall++
	o := &outcome{}
	b.rounds[c.lastCall] = o
	var batches []*data.Append
	for _, p := range ps {
		t := fmt.Sprintf("%s%d;", tag, c.lastCall)
		o.log = testLog(p)
		o.tags = append(o.tags, t)
		batches = append(batches, &data.Append{Log: testLog(p), Batch: testBatch(t, 1)})
	}
	b.step(&GroupCommit{ID: c.lastCall, Gen: topology.GenerationID{Start: token.Min, Version: v}, Batches: batches})
	return o
}

func testBatch(tag string, n int) []byte {
	var b recordbatch.Builder
	b.Reset(1)
	for range n {
		b.Append(&recordbatch.Record{Value: []byte(tag)})
	}
	return b.Seal(nil)
}

// tagOf returns the value that testBatch wrote.
func tagOf(t testing.TB, batch []byte) string {
	var d recordbatch.Decoder
	rs, err := d.Decode(batch)
	if err != nil {
		t.Fatal(err)
	}
	return string(rs[0].Value)
}

// ok fails unless all batches are committed.
func (o *outcome) ok(t testing.TB) {
	t.Helper()
	if o.done == 0 {
		t.Fatal("the fate of the round is not known")
	}
	for _, err := range o.errs {
		if err != nil {
			t.Fatal(err)
		}
	}
}

// open fails if the group commit is resolved.
func (o *outcome) open(t testing.TB) {
	t.Helper()
	if o.done > 0 {
		t.Fatalf("the round is resolved: %v", o.errs)
	}
}

func (o *outcome) is(t testing.TB, want error) {
	t.Helper()
	if o.done == 0 {
		t.Fatal("the fate of the round is not known")
	}
	for _, err := range o.errs {
		if !errors.Is(err, want) {
			t.Fatalf("%v, want %v", err, want)
		}
	}
}

// decide closes version v and opens v+1 by the rules of ownership: the voters promise, the highest
// ends win, and records above the highest high watermark are copied to a second voter.
func (c *cluster) decide(v topology.Version, round uint64, leader int, voters ...int) topology.Decision {
	g := c.brokers[voters[0]].core.gens.byID[topology.GenerationID{Start: token.Min, Version: v}].desc
	ballot := topology.Ballot{Round: round, Ordinal: topology.Ordinal(leader)}
	ends := map[topology.LogID]topology.LogEnd{}
	hws := map[topology.LogID]topology.Offset{}
	holder := map[topology.LogID]topology.Ordinal{}
	states := map[int]Sealed{}
	for _, o := range voters {
		b := c.brokers[o]
		n := len(b.sealed)
		b.step(SealRequested{Gen: g, Ballot: ballot})
		c.run()
		if len(b.sealed) == n {
			c.t.Fatalf("seed %d: broker %d does not answer the seal\n%s", c.seed, o, c.history())
		}
		s := b.sealed[len(b.sealed)-1]
		if s.Err != nil {
			c.t.Fatal(s.Err)
		}
		states[o] = s
		for _, st := range s.States {
			hws[st.Log] = max(hws[st.Log], st.HighWatermark)
			if e, ok := ends[st.Log]; !ok || st.End > e.End {
				ends[st.Log] = topology.LogEnd{Log: st.Log, Layout: st.Layout, End: st.End}
				holder[st.Log] = b.ordinal
			}
		}
	}
	d := topology.Decision{Closes: []topology.GenerationID{g.ID()}, Next: []topology.Generation{c.generation(v+1, leader)}, Ballot: ballot}
	for _, e := range ends {
		d.Ends = append(d.Ends, e)
	}
	slices.SortFunc(d.Ends, func(a, b topology.LogEnd) int { return topology.CompareLogs(a.Log, b.Log) })
	c.copyTail(g, ballot, d, hws, holder, voters)
	return d
}

// copyTail makes the records above the highest high watermark durable on a second voter (O2).
func (c *cluster) copyTail(g topology.Generation, ballot topology.Ballot, d topology.Decision, hws map[topology.LogID]topology.Offset, holder map[topology.LogID]topology.Ordinal, voters []int) {
	for _, o := range voters {
		b := c.brokers[o]
		var pieces []topology.Piece
		for _, e := range d.Ends {
			if e.End > hws[e.Log] && holder[e.Log] != b.ordinal {
				pieces = append(pieces, topology.Piece{Log: e.Log, Layout: testPartitions, From: hws[e.Log], To: e.End, Source: holder[e.Log]})
			}
		}
		if len(pieces) > 0 {
			b.step(FetchRequested{Gen: g, Ballot: ballot, Pieces: pieces})
			c.run()
			if f := b.fetched[len(b.fetched)-1]; f.Err != nil {
				c.t.Fatal(f.Err)
			}
		}
	}
}

// apply applies a decision on a broker and opens its successors.
func (b *broker) apply(d topology.Decision) {
	b.step(Applied{Decision: d})
	b.step(Opened{Gen: d.Next[0], Begins: d.Ends})
}

// applyAll is apply for all brokers.
func (c *cluster) applyAll(d topology.Decision) {
	for _, b := range c.brokers {
		b.apply(d)
	}
	c.run()
}

// note finds a recorded effect of type T.
func note[T Effect](b *broker) (T, bool) {
	for _, e := range b.notes {
		if n, ok := e.(T); ok {
			return n, true
		}
	}
	var none T
	return none, false
}

// same fails if two brokers have different records below their high watermarks.
func (c *cluster) same(a, b *broker) {
	c.t.Helper()
	for p := range testPartitions {
		x, y := a.log(testLog(p)), b.log(testLog(p))
		below := min(x.hw, y.hw)
		for _, ch := range x.batches {
			for _, o := range y.batches {
				if ch.base == o.base && ch.next <= below && !bytes.Equal(ch.bytes, o.bytes) {
					c.t.Fatalf("seed %d: partition %d differs at %d between brokers %d and %d\n%s", c.seed, p, ch.base, a.ordinal, b.ordinal, c.history())
				}
			}
		}
	}
}

func newRand(seed uint64) *rand.Rand { return rand.New(rand.NewPCG(seed, 1)) }

var errDisk = errors.New("the disk is broken")

// three returns a cluster of three in which broker 0 leads version 1.
func three(t testing.TB, tune ...func(*CoreConfig)) *cluster {
	c := newCluster(t, 3, tune...)
	c.connectAll()
	c.open(c.generation(1, 0))
	return c
}

// encode appends the payload of m to b, as the transport sends it in parts.
func encode(b []byte, m wire.Message) []byte {
	b = wire.AppendHead(b, m)
	if m, ok := m.(*wire.Append); ok {
		for i := range m.Entries {
			b = append(b, m.Entries[i].Batch...)
		}
	}
	return b
}
