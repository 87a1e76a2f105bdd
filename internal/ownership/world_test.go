package ownership

import (
	"bytes"
	"container/heap"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/google/uuid"
	"github.com/skeinmq/skein/internal/core/placement"
	"github.com/skeinmq/skein/internal/core/topology"
)

// world is a cluster of machines with a network, disks and a model of replication, all driven by one seed. Everything
// that was ever decided or acknowledged is checked as it happens.
type world struct {
	t     *testing.T
	seed  uint64
	rand  *rand.Rand
	now   time.Time
	queue events
	seq   int
	nodes []*node
	cut   map[[2]int]bool // links that carry nothing, each way

	target *placement.Placement // cached by naturalRanges

	drop, dup   float64       // of messages
	maxDelay    time.Duration // of a message
	returnDelay time.Duration
	crashMid    float64 // a broker crashes before an effect
	size        int     // N that is wanted
	epoch       int64   // of size
	decided     map[topology.GenerationID]uuid.UUID
	made        map[topology.GenerationID]*topology.Decision // what made each generation, with ends
	final       map[string]int                               // record at a log and offset, below a decided end
	acked       []ackedRecord
	nextRecord  int
	copies      int // pieces fetched
	trace       []string
	onStep      func(*node, Event, []Effect) // optional; runs before the effects are executed
}

type ackedRecord struct {
	gen    topology.GenerationID
	log    topology.LogID
	offset topology.Offset
	record int
}

// occurrence is something that happens at a time.
type occurrence struct {
	at  time.Time
	seq int
	fn  func()
}

type events []occurrence

func (e events) Len() int { return len(e) }
func (e events) Less(i, j int) bool {
	return e[i].at.Before(e[j].at) || e[i].at.Equal(e[j].at) && e[i].seq < e[j].seq
}
func (e events) Swap(i, j int) { e[i], e[j] = e[j], e[i] }
func (e *events) Push(x any)   { *e = append(*e, x.(occurrence)) }
func (e *events) Pop() any {
	x := (*e)[len(*e)-1]
	*e = (*e)[:len(*e)-1]
	return x
}

// node is one broker: what survives a crash, and what does not.
type node struct {
	w       *world
	ordinal int
	kept    map[string][]byte // stable storage
	disk    uuid.UUID
	start   uint64
	store   *store
	epoch   int64
	size    int // N as its settings say

	run     uuid.UUID
	m       *Machine // nil when it is down
	life    int      // counts starts: what belongs to an earlier one is void
	roles   map[topology.GenerationID]*role
	calls   map[uint64]*bool
	asks    map[uint64]func(resp any)
	seen    map[int]uuid.UUID // run of each peer that is up, as its detector says
	apart   map[int]time.Time // since when a link is cut
	mute    map[int]time.Time // leader of role unreachable since
	ask     uint64
	fatal   error
	refused []error
	effects []Effect // of the last Step, for tests that look at them
}

var epoch0 = time.Unix(1_700_000_000, 0)

func newWorld(t *testing.T, seed uint64, n int) *world {
	w := &world{
		t: t, seed: seed, rand: rand.New(rand.NewPCG(seed, 7)), now: epoch0, cut: map[[2]int]bool{},
		maxDelay: 5 * time.Millisecond, size: n, epoch: 1, decided: map[topology.GenerationID]uuid.UUID{}, made: map[topology.GenerationID]*topology.Decision{}, final: map[string]int{},
	}
	for i := range n {
		w.nodes = append(w.nodes, w.newNode(i))
	}
	return w
}

func (w *world) newNode(i int) *node {
	return &node{w: w, ordinal: i, kept: map[string][]byte{}, disk: w.uuid(), store: newStore(), epoch: w.epoch, size: w.size}
}

func (w *world) uuid() uuid.UUID {
	var id uuid.UUID
	for i := range id {
		id[i] = byte(w.rand.Uint32())
	}
	return id
}

func (w *world) log(format string, args ...any) {
	w.trace = append(w.trace, w.now.Sub(epoch0).String()+" "+fmt.Sprintf(format, args...))
}

func (w *world) fail(format string, args ...any) {
	w.t.Helper()
	w.t.Fatalf("seed %d: %s\n%s", w.seed, fmt.Sprintf(format, args...), strings.Join(w.trace[max(0, len(w.trace)-150):], "\n"))
}

func (w *world) after(d time.Duration, fn func()) {
	w.seq++
	heap.Push(&w.queue, occurrence{w.now.Add(d), w.seq, fn})
}

func (w *world) delay() time.Duration {
	return time.Millisecond/2 + time.Duration(w.rand.Int64N(int64(w.maxDelay)))
}

// run lets time pass.
func (w *world) run(d time.Duration) {
	w.runUntil(d, func() bool { return false })
}

// runUntil lets time pass until something holds, and tells whether it came to that.
func (w *world) runUntil(d time.Duration, done func() bool) bool {
	end := w.now.Add(d)
	for !done() {
		if len(w.queue) == 0 || w.queue[0].at.After(end) {
			w.now = end
			return done()
		}
		o := heap.Pop(&w.queue).(occurrence)
		w.now = o.at
		o.fn()
	}
	return true
}

func (w *world) startAll() {
	for _, n := range w.nodes {
		n.boot()
	}
}

func (w *world) linked(a, b int) bool { return !w.cut[[2]int{a, b}] && !w.cut[[2]int{b, a}] }

// ledger is the stable storage of a node, which keeps what was written when the write returned.
func (n *node) Get(key []byte) ([]byte, error) { return n.kept[string(key)], nil }

func (n *node) Scan(prefix []byte, fn func(key, value []byte) error) error {
	for _, k := range slices.Sorted(maps.Keys(n.kept)) {
		if strings.HasPrefix(k, string(prefix)) {
			if err := fn([]byte(k), n.kept[k]); err != nil {
				return err
			}
		}
	}
	return nil
}

func (n *node) Update(_ bool, fn func(put func(key, value []byte), del func(key []byte))) error {
	fn(func(k, v []byte) { n.kept[string(k)] = bytes.Clone(v) }, func(k []byte) { delete(n.kept, string(k)) })
	return nil
}

func (n *node) boot() {
	if n.m != nil {
		return
	}
	st, err := Load(n)
	if err != nil {
		n.w.fail("load broker %d: %v", n.ordinal, err)
	}
	n.start++
	n.life++
	n.run = n.w.uuid()
	n.roles = map[topology.GenerationID]*role{}
	n.calls = map[uint64]*bool{}
	n.asks = map[uint64]func(any){}
	n.seen = map[int]uuid.UUID{}
	n.apart = map[int]time.Time{}
	n.mute = map[int]time.Time{}
	n.fatal = nil
	n.m = NewMachine(Config{
		Self: topology.Ordinal(n.ordinal), Disk: n.disk, Run: n.run, Start: n.start, Size: n.size, Epoch: n.epoch, ReturnDelay: n.w.returnDelay,
		Rand: rand.New(rand.NewPCG(n.w.rand.Uint64(), 1)), Logs: n.store,
	}, st)
	n.w.log("broker %d starts, run %.4s, disk %.4s", n.ordinal, n.run, n.disk)
	n.beat(n.life)
}

func (n *node) crash() {
	if n.m == nil {
		return
	}
	n.w.log("broker %d crashes", n.ordinal)
	n.m = nil
	n.life++
}

// loseDisk gives the broker an empty disk.
func (n *node) loseDisk() {
	n.crash()
	n.kept, n.disk, n.store, n.start = map[string][]byte{}, n.w.uuid(), newStore(), 0
}

// beat is the clock and the failure detector.
func (n *node) beat(life int) {
	if n.life != life || n.m == nil {
		return
	}
	n.detect()
	if n.life != life {
		return
	}
	n.step(Tick{})
	n.w.after(50*time.Millisecond, func() { n.beat(life) })
}

func (n *node) detect() {
	for _, p := range n.w.nodes {
		if p == n || n.m == nil {
			continue
		}
		run, up := n.seen[p.ordinal]
		linked := n.w.linked(n.ordinal, p.ordinal)
		switch {
		case p.m != nil && linked && (!up || run != p.run):
			if p.m.started.IsZero() {
				continue
			}
			delete(n.apart, p.ordinal)
			n.seen[p.ordinal] = p.run
			n.step(PeerSeen{p.m.Self()})
		case p.m == nil && up:
			delete(n.seen, p.ordinal)
			n.step(PeerDown{topology.Ordinal(p.ordinal)})
		case !linked && up:
			if since, ok := n.apart[p.ordinal]; !ok {
				n.apart[p.ordinal] = n.w.now
			} else if n.w.now.Sub(since) >= time.Second {
				delete(n.seen, p.ordinal)
				delete(n.apart, p.ordinal)
				n.step(PeerDown{topology.Ordinal(p.ordinal)})
			}
		case linked:
			delete(n.apart, p.ordinal)
		}
	}
}

// step delivers an event and executes its effects, unless the broker crashes in between.
func (n *node) step(ev Event) {
	if n.m == nil || n.fatal != nil {
		return
	}
	life := n.life
	effects := n.m.Step(n.w.now, ev)
	n.effects = effects
	if n.w.onStep != nil {
		n.w.onStep(n, ev, effects)
	}
	for _, e := range effects {
		if n.life != life {
			return
		}
		if n.w.crashMid > 0 && n.w.rand.Float64() < n.w.crashMid {
			n.crash()
			return
		}
		n.carryOut(e)
	}
}

func (n *node) carryOut(e Effect) {
	w, life := n.w, n.life
	switch e := e.(type) {
	case Persist:
		_ = n.Update(true, func(put func(key, value []byte), del func(key []byte)) {
			for _, k := range e.Dels {
				del(k)
			}
			for _, kv := range e.Puts {
				put(kv.Key, kv.Value)
			}
		})
		n.checkPersisted()
	case Call:
		n.send(e)
	case Reply:
		if fn, ok := n.asks[e.ID]; ok {
			delete(n.asks, e.ID)
			fn(e.Resp)
		}
	case Seal:
		r := n.roles[e.Gen.ID()]
		if r == nil {
			w.fail("broker %d seals %v, which was not opened", n.ordinal, e.Gen.ID())
		}
		r.sealed = &e.Ballot
		w.after(w.delay()/2, func() {
			if n.life == life && n.roles[e.Gen.ID()] == r && *r.sealed == e.Ballot {
				n.step(Sealed{e.Gen.ID(), e.Ballot, n.states(r), 300 * time.Millisecond, r.leads(n), nil})
			}
		})
	case Fetch:
		n.fetch(e)
	case Truncate:
		w.checkDerived(n, &e.Decision)
		n.carryOut(Apply(e))
	case Apply:
		n.apply(e.Decision)
		w.after(w.delay()/2, func() {
			if n.life == life {
				n.step(LogsTruncated{[]uuid.UUID{e.Decision.Tx}})
			}
		})
	case Open:
		n.open(e)
	case LogEntry:
		if e.Level > Debug || true {
			w.log("broker %d: %s %v", n.ordinal, e.Msg, e.Fields)
		}
	case Reject:
		n.refused = append(n.refused, e.Why)
		delete(n.seen, int(e.Peer))
	case Fatal:
		if !errors.Is(e.Err, ErrSuperseded) {
			w.fail("broker %d ends: %v", n.ordinal, e.Err)
		}
		n.fatal = e.Err
	}
}

// send delivers a request and its response, both through JSON.
func (n *node) send(c Call) {
	w, life := n.w, n.life
	answered := false
	finish := func(resp any, err error) {
		if n.life == life && !answered {
			answered = true
			n.step(Response{c.ID, c.To, c.Req, resp, err})
		}
	}
	w.after(c.Timeout, func() { finish(nil, errors.New("no answer in time")) })
	if int(c.To) >= len(w.nodes) {
		return
	}
	p := w.nodes[c.To]
	times := 1
	if w.rand.Float64() < w.dup {
		times = 2
	}
	req := wire(c.Req)
	for range times {
		if w.rand.Float64() < w.drop {
			continue
		}
		w.after(w.delay(), func() {
			if p.m == nil || !w.linked(n.ordinal, p.ordinal) {
				w.after(w.delay(), func() { finish(nil, errors.New("connection refused")) })
				return
			}
			p.ask++
			p.asks[p.ask] = func(resp any) {
				resp = wire(resp)
				if w.rand.Float64() < w.drop || !w.linked(n.ordinal, p.ordinal) {
					return
				}
				w.after(w.delay(), func() { finish(resp, nil) })
			}
			p.step(Request{p.ask, topology.Ordinal(n.ordinal), req})
		})
	}
}

func wire(v any) any {
	b, err := json.Marshal(v)
	if err != nil {
		panic(err)
	}
	p := reflect.New(reflect.TypeOf(v))
	if err := json.Unmarshal(b, p.Interface()); err != nil {
		panic(err)
	}
	return p.Elem().Interface()
}

// checkPersisted checks each decision when it is first persisted: it is the only one for its
// generation (O2), it ends above every acknowledged record, and a majority holds the records below.
func (n *node) checkPersisted() {
	w := n.w
	if n.m == nil {
		return
	}
	for _, d := range n.m.Decisions() {
		ok := true
		for _, c := range d.Closes { // each register has one decision, a joint one is in both (O10)
			tx, known := w.decided[c]
			if known && tx != d.Tx {
				w.fail("generation %v is closed by %v and %v", c, tx, d.Tx)
			}
			ok = ok && known
			w.decided[c] = d.Tx
		}
		if !ok {
			for i := range d.Next {
				w.made[d.Next[i].ID()] = d
			}
			w.log("decided: %v closed by broker %d, next %s, ends %v", d.Closes, n.ordinal, nextText(d), short(d.Ends))
			for _, id := range d.Closes {
				if g := n.m.history.Generation(id); g != nil {
					w.checkDecision(n, g, d)
				}
			}
		}
	}
}

func nextText(d *topology.Decision) string {
	text := ""
	for _, g := range d.Next {
		text += fmt.Sprintf("%v among %v (%s, N=%d) ", g.ID(), append([]topology.Ordinal{g.Leader}, g.Followers...), g.Reason, g.ClusterSize)
	}
	return text
}

func short(ends []topology.LogEnd) []topology.Offset {
	var s []topology.Offset
	for _, e := range ends {
		s = append(s, e.End)
	}
	return s
}
