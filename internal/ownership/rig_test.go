// Scenario ids such as F3 refer to docs/internals/design.md.

package ownership

import (
	"bytes"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/google/uuid"
	"github.com/skeinmq/skein/internal/core/placement"
	"github.com/skeinmq/skein/internal/core/token"
	"github.com/skeinmq/skein/internal/core/topology"
)

// rig is one machine with stable storage, driven by hand. Broker o has disk diskOf(o) and run runOf(o).
type rig struct {
	imports []uuid.UUID

	t      *testing.T
	self   topology.Ordinal
	size   int
	epoch  int64
	disk   uuid.UUID
	former []uuid.UUID
	run    uuid.UUID
	above  topology.Version
	kept   map[string][]byte
	m      *Machine
	now    time.Time
	id     uint64

	states    map[topology.GenerationID][]topology.LogState // told when sealed
	leaseLeft time.Duration
	wasLeader bool
	holdSeal  bool // Seal is not answered
	seals     []Seal
	out       []Effect // all effects so far
	calls     []Call   // not answered yet
	replies   map[uint64]any
}

func named(kind byte, o topology.Ordinal) uuid.UUID {
	return uuid.UUID{0: kind, 6: 0x40, 8: 0x80, 15: byte(o) + 1}
}
func diskOf(o topology.Ordinal) uuid.UUID { return named(0xd1, o) }
func runOf(o topology.Ordinal) uuid.UUID  { return named(0x40, o) }

var clusterID = named(0xc1, 0)

func ballot(round uint64, o topology.Ordinal) topology.Ballot {
	return topology.Ballot{Round: round, Ordinal: o, Run: runOf(o)}
}

func infoOf(o topology.Ordinal, size int) topology.BrokerInfo {
	return topology.BrokerInfo{Ordinal: o, Disk: diskOf(o), Run: runOf(o), Start: 1, Size: size, Epoch: 1, Cluster: clusterID}
}

// genesisOf is a first decision of n brokers, with one range each. Above three brokers, that is a
// cluster on the ring placement, which has yet to reach the balanced placement.
func genesisOf(n int) topology.Decision {
	d := topology.Decision{Closes: []topology.GenerationID{topology.Genesis}, Ballot: ballot(1, 0), Tx: named(0x71, 0), Cluster: clusterID, Ends: []topology.LogEnd{}}
	for i, r := range token.Ranges(n) {
		g := topology.Generation{Range: r, Version: 1, Leader: topology.Ordinal(token.Ring(n)[i]), Followers: []topology.Ordinal{}, Parents: []topology.GenerationID{}, Tx: d.Tx, ClusterSize: n}
		g.Run = runOf(g.Leader)
		for _, o := range placement.Ring(n).Ranges[i].Replicas {
			g.Replicas = append(g.Replicas, topology.Replica{Ordinal: o, Disk: diskOf(o)})
			if o != g.Leader {
				g.Followers = append(g.Followers, o)
			}
		}
		d.Next = append(d.Next, g)
	}
	return d
}

// after is a decision that closes g; leader leads what follows.
func after(g topology.Generation, b topology.Ballot, leader topology.Ordinal, ends ...topology.LogEnd) topology.Decision {
	next := g
	next.Version, next.Leader, next.Run, next.Parents = g.Version+1, leader, runOf(leader), []topology.GenerationID{g.ID()}
	next.Tx = uuid.NewSHA1(uuid.Nil, fmt.Append(nil, g.ID(), b, leader, ends))
	next.Replicas, next.Followers = []topology.Replica{{Ordinal: leader, Disk: diskOf(leader)}}, nil
	for _, r := range g.Replicas {
		if r.Ordinal != leader {
			next.Replicas = append(next.Replicas, r)
			next.Followers = append(next.Followers, r.Ordinal)
		}
	}
	return topology.Decision{Closes: next.Parents, Next: []topology.Generation{next}, Ends: ends, Ballot: b, Tx: next.Tx, Cluster: clusterID}
}

func newRig(t *testing.T, self topology.Ordinal, size int) *rig {
	r := &rig{
		t: t, self: self, size: size, epoch: 1, disk: diskOf(self), run: runOf(self), kept: map[string][]byte{}, now: epoch0,
		states: map[topology.GenerationID][]topology.LogState{}, leaseLeft: 400 * time.Millisecond, replies: map[uint64]any{},
	}
	r.start()
	return r
}

// member is a rig that knows the genesis of size brokers.
func member(t *testing.T, self topology.Ordinal, size int) *rig {
	r := newRig(t, self, size)
	r.ask(0, topology.Commit{Decision: genesisOf(size)})
	return r
}

// start begins another life from what was persisted.
func (r *rig) start() {
	st, err := Load(r)
	if err != nil {
		r.t.Fatal(err)
	}
	r.m = NewMachine(Config{
		Self: r.self, Disk: r.disk, Former: r.former, Run: r.run, Start: 1, Size: r.size, Epoch: r.epoch, Above: r.above,
		Rand:      rand.New(rand.NewPCG(1, 2)),
		Importing: func() []uuid.UUID { return r.imports },
	}, st)
	r.calls, r.out, r.seals = nil, nil, nil
	r.step(Tick{})
}

func (r *rig) Get(key []byte) ([]byte, error) { return r.kept[string(key)], nil }
func (r *rig) Scan(prefix []byte, fn func(key, value []byte) error) error {
	for _, k := range slices.Sorted(maps.Keys(r.kept)) {
		if strings.HasPrefix(k, string(prefix)) {
			if err := fn([]byte(k), r.kept[k]); err != nil {
				return err
			}
		}
	}
	return nil
}
func (r *rig) Update(bool, func(func(key, value []byte), func(key []byte))) error { return nil }

func (r *rig) step(ev Event) []Effect {
	effects := r.m.Step(r.now, ev)
	r.out = append(r.out, effects...)
	for _, e := range effects {
		switch e := e.(type) {
		case Persist:
			for _, k := range e.Dels {
				delete(r.kept, string(k))
			}
			for _, kv := range e.Puts {
				if len(kv.Value) > 100<<10 {
					r.t.Fatalf("a value of %d bytes is persisted", len(kv.Value))
				}
				r.kept[string(kv.Key)] = bytes.Clone(kv.Value)
			}
		case Call:
			r.calls = append(r.calls, e)
		case Reply:
			r.replies[e.ID] = wire(e.Resp)
		case Seal:
			r.seals = append(r.seals, e)
			if !r.holdSeal {
				r.sealed(e)
			}
		}
	}
	return effects
}

func (r *rig) sealed(e Seal) {
	r.step(Sealed{Gen: e.Gen.ID(), Ballot: e.Ballot, States: r.states[e.Gen.ID()], LeaseLeft: r.leaseLeft, WasLeader: r.wasLeader})
}

// ask is a request of another broker and its answer, nil when it is not answered yet.
func (r *rig) ask(from topology.Ordinal, req any) any {
	r.id++
	id := r.id
	r.step(Request{ID: id, From: from, Req: wire(req)})
	return r.replies[id]
}

func (r *rig) promise(from topology.Ordinal, g topology.Generation, b topology.Ballot) topology.Promise {
	p, ok := r.ask(from, topology.Propose{Closing: []topology.Generation{g}, Ballot: b, Size: r.size, Epoch: r.epoch}).(topology.Promise)
	if !ok {
		r.t.Fatalf("no answer to the proposal of %v", b)
	}
	return p
}

func (r *rig) accept(from topology.Ordinal, g topology.Generation, d topology.Decision) topology.Accepted {
	return r.ask(from, topology.Accept{Closing: []topology.Generation{g}, Decision: d}).(topology.Accepted)
}

// see makes other brokers known as up.
func (r *rig) see(peers ...topology.Ordinal) {
	for _, o := range peers {
		r.step(PeerSeen{infoOf(o, r.size)})
	}
}

// pass lets time pass with ticks.
func (r *rig) pass(d time.Duration) {
	for end := r.now.Add(d); r.now.Before(end); {
		r.now = r.now.Add(10 * time.Millisecond)
		r.step(Tick{})
	}
}

// call takes the next call of a type to a broker; false when there is none.
func call[Req any](r *rig, to topology.Ordinal) (Call, Req, bool) {
	for i, c := range r.calls {
		if req, ok := c.Req.(Req); ok && c.To == to {
			r.calls = slices.Delete(r.calls, i, i+1)
			return c, req, true
		}
	}
	var none Req
	return Call{}, none, false
}

// must is call for one that has to be there.
func must[Req any](r *rig, to topology.Ordinal) (Call, Req) {
	r.t.Helper()
	c, req, ok := call[Req](r, to)
	if !ok {
		r.t.Fatalf("no %T to broker %d among %v", req, to, r.calls)
	}
	return c, req
}

func (r *rig) answer(c Call, resp any) {
	r.step(Response{Call: c.ID, From: c.To, Req: c.Req, Resp: wire(resp)})
}

func (r *rig) gen(i int) topology.Generation { return *r.m.history.Open()[i] }

// find is the index of the first effect of a type from an index on; -1 when there is none.
func find[E Effect](effects []Effect) int {
	return slices.IndexFunc(effects, func(e Effect) bool { _, ok := e.(E); return ok })
}

func logAt(p topology.Partition) topology.LogID { return topology.LogID{Topic: topic, Partition: p} }
