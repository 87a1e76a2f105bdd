package producing

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/skeinmq/skein/internal/base/integration"
	"github.com/skeinmq/skein/internal/core/recordbatch"
	"github.com/skeinmq/skein/internal/core/token"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/data"
	"github.com/skeinmq/skein/internal/producing/fixture"
	"github.com/skeinmq/skein/internal/transport/ingest"
)

// testCluster is a cluster of Coalescers over one set of logs that all see alike. It must be used in a bubble of synctest.
type testCluster struct {
	t     testing.TB
	rng   *rand.Rand
	nodes []*testBroker

	options []func(*CoalescerConfig)

	mu        sync.Mutex
	gens      []topology.Route // under mu: the latest of each range; Here is not set
	changed   chan struct{}
	logs      map[topology.LogID][]byte // under mu: batches back to back
	out       int                       // under mu: batches that are not released
	restarted bool                      // under mu: broker 1 did

	endsMu sync.Mutex                         // taken last: a Coalescer asks for ends while it is told of an append
	ends   map[topology.LogID]topology.Offset // under endsMu

	appendFault  func(to topology.Ordinal) appendFault // nil: none
	forwardFault func(from, to topology.Ordinal) forwardFault

	// Set before the first write.
	slow *slowQuorum // nil: a batch commits as soon as it has its offset
}

// appendFault is what goes wrong when a leader appends.
type appendFault int

const (
	appendFine      appendFault = iota
	appendClosed                // the generation is closed first, the next leader is elected, and nothing is in the log
	appendUnable                // rejected for now
	appendInDoubt               // stored, but no majority answers until the time is over
	appendTruncated             // with a slowQuorum: as appendClosed, and some earlier appends in flight are removed too
	appendFull                  // rejected at once, and not retried by the broker
)

// forwardFault is what goes wrong with a frame.
type forwardFault int

const (
	forwardFine       forwardFault = iota
	forwardUnsent                  // ErrNotSent
	forwardLost                    // lost on the way
	forwardUnanswered              // carried out, the answer is lost
	forwardLate                    // carried out much later than it was given up
	forwardHangs                   // never answered
	forwardOvertaken               // delayed, so that later frames arrive first
	forwardDropped                 // lost after it has left, so that later frames are sent
)

type testBroker struct {
	fixture.NoGaps
	opening  atomic.Bool // its generations are not open for replication yet
	w        *testCluster
	self     topology.Ordinal
	co       *Coalescer
	producer *Producer
	stop     func()
}

// newTestCluster makes n brokers, each of which leads its range.
func newTestCluster(t testing.TB, n int, seed uint64, options ...func(*CoalescerConfig)) *testCluster {
	w := &testCluster{t: t, options: options, rng: rand.New(rand.NewPCG(seed, 1)), changed: make(chan struct{}), logs: map[topology.LogID][]byte{}, ends: map[topology.LogID]topology.Offset{}}
	for i, r := range token.Ranges(n) {
		w.gens = append(w.gens, topology.Route{Generation: topology.Generation{Range: r, Version: 1, Leader: topology.Ordinal(token.Ring(n)[i])}})
	}
	for i := range n {
		w.nodes = append(w.nodes, w.start(topology.Ordinal(i)))
	}
	return w
}

// start makes a process of a broker.
func (w *testCluster) start(self topology.Ordinal) *testBroker {
	n := &testBroker{w: w, self: self}
	cfg := CoalescerConfig{Replicator: n, Router: n, Forwarder: n, Self: self, Size: len(w.gens), Logs: n, Linger: -1, MemoryBudget: 8 << 20}
	for _, option := range w.options {
		option(&cfg)
	}
	co, err := newTestCoalescer(cfg)
	if err != nil {
		w.t.Fatal(err)
	}
	n.co = co.Coalescer
	n.producer, err = NewProducer(ProducerConfig{Coalescer: n.co, Topics: fixture.NewTopics(fixture.TopicA)})
	if err != nil {
		w.t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan struct{})
	go func() {
		defer close(done)
		_ = co.Run(ctx)
	}()
	n.stop = sync.OnceFunc(func() { cancel(); <-done })
	return n
}

// end stops all brokers and checks that nothing is held any more.
func (w *testCluster) end() {
	for _, n := range w.nodes {
		n.stop()
	}
	time.Sleep(time.Minute) // late frames and releases
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.out != 0 {
		w.t.Errorf("%d batches were not released", w.out)
	}
	for _, n := range w.nodes {
		if used := n.co.budget.Used() + n.co.workspace.Used(); used != 0 {
			w.t.Errorf("broker %d: %d bytes of the budget are held at rest", n.self, used)
		}
		if used := n.co.leaderRecords.usedBytes() + n.co.leaderBatches.usedBytes(); used != 0 {
			w.t.Errorf("broker %d: %d bytes of the leader's pools are held at rest", n.self, used)
		}
		if left := n.co.inFlight.Load(); left != 0 {
			w.t.Errorf("broker %d: %d requests count as in flight at rest, for which rounds would linger", n.self, left)
		}
		n.co.lent.mu.Lock()
		lent := len(n.co.lent.out)
		n.co.lent.mu.Unlock()
		if lent != 0 {
			w.t.Errorf("broker %d: %d batches are lent at rest", n.self, lent)
		}
	}
}

func (w *testCluster) find(start token.Token) int {
	return slices.IndexFunc(w.gens, func(r topology.Route) bool { return r.Generation.Contains(start) })
}

// seal closes the generation of a range; open makes the next one.
func (w *testCluster) seal(i int) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.gens[i].Sealed = true
	w.change()
}

func (w *testCluster) open(i int, leader topology.Ordinal) {
	w.mu.Lock()
	defer w.mu.Unlock()
	g := &w.gens[i]
	g.Sealed = false
	g.Generation.Version++
	g.Generation.Leader = leader
	w.change()
}

func (w *testCluster) change() {
	close(w.changed)
	w.changed = make(chan struct{})
}

func (n *testBroker) Route(start token.Token) (topology.Route, bool) {
	n.w.mu.Lock()
	defer n.w.mu.Unlock()
	r := n.w.gens[n.w.find(start)]
	r.Here = r.Generation.Leader == n.self && n.w.nodes[n.self] == n
	return r, true
}

func (n *testBroker) Changed() <-chan struct{} {
	n.w.mu.Lock()
	defer n.w.mu.Unlock()
	return n.w.changed
}

// Append implements Replicator. It keeps the batches for a while, as a slow follower would make it do, and checks that
// they do not change.
func (n *testBroker) Append(ctx context.Context, gen topology.GenerationID, round []*data.Append, ordered func()) {
	w := n.w
	for _, a := range round {
		if _, err := recordbatch.Check(a.Batch); err != nil {
			w.t.Errorf("append of a batch that is no batch: %v", err)
		}
	}
	w.mu.Lock()
	fault := appendFine
	if w.appendFault != nil {
		fault = w.appendFault(n.self)
	}
	i := w.find(gen.Start)
	g := &w.gens[i]
	closes := fault == appendClosed || fault == appendTruncated
	if closes && g.Generation.ID() == gen && !g.Sealed {
		g.Sealed = true
		if fault == appendTruncated {
			w.slow.truncate(gen)
		}
		w.change()
		next := topology.Ordinal(w.rng.IntN(len(w.nodes)))
		time.AfterFunc(time.Duration(w.rng.IntN(900))*time.Millisecond, func() { w.open(i, next) })
	}
	w.out += len(round)
	if fault == appendUnable || fault == appendFull {
		err := fmt.Errorf("append: %w: the window is full", topology.ErrUnavailable)
		if fault == appendFull {
			err = fmt.Errorf("append: %w", topology.ErrDiskFull)
		}
		for _, a := range round {
			a.Err = err
			n.release(a.Batch)
		}
		w.mu.Unlock()
		return
	}
	if g.Generation.ID() != gen || g.Sealed || g.Generation.Leader != n.self {
		for _, a := range round {
			a.Err = fmt.Errorf("append: %w", topology.ErrGenerationClosed)
			n.release(a.Batch)
		}
		w.mu.Unlock()
		return
	}
	for _, a := range round {
		end := n.Info(a.Log).End
		if a.Placed && a.Base != end {
			a.Err = &topology.OffsetMismatch{Expected: a.Base, End: end}
			n.release(a.Batch)
			continue
		}
		a.Base = end
		recordbatch.SetPosition(a.Batch, a.Base, gen.Version)
		h, _ := recordbatch.ParseHeader(a.Batch)
		w.logs[a.Log] = append(w.logs[a.Log], a.Batch...)
		w.endsMu.Lock()
		w.ends[a.Log] = h.Next()
		w.endsMu.Unlock()
		for _, o := range w.nodes {
			o.co.OnAppended(a.Log, h, a.Batch)
		}
		n.release(a.Batch)
	}
	var pending *uncommitted
	if w.slow != nil {
		pending = w.slow.add(gen, round)
	}
	w.mu.Unlock()
	if ordered != nil {
		ordered()
	}
	var err error
	if pending != nil {
		err = w.slow.commit(n.self, pending)
	}
	if fault == appendInDoubt {
		<-ctx.Done()
		err = fmt.Errorf("append: %w", topology.ErrOutcomeUnknown)
	} else if pending == nil {
		time.Sleep(time.Millisecond)
	}
	for _, a := range round {
		a.Err = cmp.Or(a.Err, err)
	}
}

// release gives a batch back after a while. w.mu is held.
func (n *testBroker) release(batch []byte) {
	was := slices.Clone(batch)
	after := time.Duration(n.w.rng.IntN(2000)) * time.Millisecond
	if n.w.rng.IntN(2) == 0 {
		after = 0
	}
	time.AfterFunc(after, func() {
		if !slices.Equal(was, batch) {
			n.w.t.Error("a batch changed before it was released")
		}
		n.w.mu.Lock()
		n.w.out--
		n.w.mu.Unlock()
		n.co.Release(batch)
	})
}

// Forward implements Forwarder.
func (n *testBroker) Forward(ctx context.Context, to topology.Ordinal, frame [][]byte, release func()) ([]byte, error) {
	w := n.w
	w.mu.Lock()
	fault := forwardFine
	if w.forwardFault != nil {
		fault = w.forwardFault(n.self, to)
	}
	peer := w.nodes[to]
	w.mu.Unlock()
	var whole []byte
	for _, piece := range frame {
		whole = append(whole, piece...)
	}
	responses := make(chan []byte, 1)
	deliver := func() {
		if err := peer.co.Receive(whole, func(a []byte) { responses <- a }); err != nil {
			w.t.Errorf("receive: %v", err)
		}
	}
	switch fault {
	case forwardUnsent:
		release()
		return nil, fmt.Errorf("forward: %w", ErrNotSent)
	case forwardLost:
		time.AfterFunc(time.Second, release)
		time.Sleep(50 * time.Millisecond)
		return nil, errors.New("the connection broke")
	case forwardDropped:
		release()
		time.Sleep(50 * time.Millisecond)
		return nil, errors.New("the connection broke")
	case forwardUnanswered:
		deliver()
		release()
		time.Sleep(time.Duration(w.intN(20)) * time.Millisecond)
		return nil, errors.New("the connection broke")
	case forwardHangs:
		release()
		<-ctx.Done()
		return nil, ctx.Err()
	case forwardLate:
		time.AfterFunc(time.Duration(w.intN(3000))*time.Millisecond, func() { deliver(); release() })
		return nil, errors.New("the connection broke")
	}
	release()
	there, back := time.Millisecond, time.Duration(0)
	if w.slow != nil {
		there, back = w.slow.roundTrip/2, w.slow.roundTrip/2
	}
	if fault == forwardOvertaken {
		there *= 5
	}
	time.Sleep(there)
	deliver()
	select {
	case a := <-responses:
		time.Sleep(back)
		return a, nil
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

func (w *testCluster) intN(n int) int {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.rng.IntN(n)
}

func (n *testBroker) Info(log topology.LogID) data.LogInfo {
	n.w.endsMu.Lock()
	defer n.w.endsMu.Unlock()
	info := data.LogInfo{End: n.w.ends[log], HighWatermark: n.w.ends[log]}
	if n.w.slow != nil {
		info.HighWatermark = n.w.slow.committed[log]
	}
	return info
}

func (n *testBroker) OffsetForTime(topology.LogID, time.Time) (topology.Offset, error) { return 0, nil }

func (n *testBroker) Read(log topology.LogID, from topology.Offset, _ int, buf []byte) (data.ReadResult, []byte, error) {
	n.w.mu.Lock()
	defer n.w.mu.Unlock()
	res := data.ReadResult{Next: from}
	for b := n.w.logs[log]; len(b) > 0; {
		h, _ := recordbatch.ParseHeader(b)
		if h.Next() > from {
			res.Batches = append(res.Batches, data.Batch{Header: h, Bytes: slices.Clone(b[:h.Size()])})
			res.Next = h.Next()
		}
		b = b[h.Size():]
	}
	return res, buf, nil
}

func (n *testBroker) ReadTo(log topology.LogID, from, _ topology.Offset, maxBytes int, buf []byte) (data.ReadResult, []byte, error) {
	return n.Read(log, from, maxBytes, buf)
}

func (n *testBroker) Spans(log topology.LogID) []data.Span {
	n.w.mu.Lock()
	defer n.w.mu.Unlock()
	return fixture.Spans(n.w.logs[log])
}

func (n *testBroker) Begin(topology.LogID) (topology.Offset, bool) { return 0, !n.opening.Load() }

// values are those of a log, in order.
func (w *testCluster) values(log topology.LogID) []string {
	w.mu.Lock()
	defer w.mu.Unlock()
	var all []string
	for b := w.logs[log]; len(b) > 0; {
		h, err := recordbatch.Check(b)
		if err != nil {
			w.t.Fatal(err)
		}
		var d recordbatch.Decoder
		records, err := d.Decode(b[:h.Size()])
		if err != nil {
			w.t.Fatal(err)
		}
		for _, r := range records {
			all = append(all, string(r.Value))
		}
		b = b[h.Size():]
	}
	return all
}

// put puts one record at a broker and returns how to wait for it.
func (n *testBroker) put(p topology.Partition, value string) func() error {
	wr := &write{destination: destinationIn(&fixture.TopicA, p), requests: 1, now: n.co.now(), records: []recordbatch.Record{{Timestamp: 5, Value: []byte(value)}}}
	wr.bytes = bytesOf(wr.records)
	if err := n.co.budget.Reserve(wr.bytes); err != nil {
		return func() error { return err }
	}
	wr.held = wr.bytes
	if err := n.co.put(wr); err != nil {
		n.co.budget.Release(wr.held)
		return func() error { return err }
	}
	return func() error {
		<-wr.span.done()
		return wr.span.err()
	}
}

// Producers at all brokers write to all partitions while frames and answers are lost, come late, leaders change and
// restart: what was acknowledged is there once, what was rejected is not there, what is unknown is there at most once, and
// the records of one producer in one partition are in order (docs/internals/producing.md; F15).
func TestClusterUnderFaults(t *testing.T) {
	integration.Simulation(t)
	t.Parallel()
	for seed := range uint64(60) {
		if t.Failed() {
			return
		}
		synctest.Test(t, func(t *testing.T) { underFaults(t, seed) })
	}
}

func underFaults(t *testing.T, seed uint64) {
	w := newTestCluster(t, 3, seed)
	defer w.end()
	quiet := false
	w.appendFault = func(topology.Ordinal) appendFault {
		switch r := w.rng.IntN(60); {
		case quiet:
			return appendFine
		case r == 0:
			return appendClosed
		case r == 2:
			return appendUnable
		case r == 1 && seed%3 == 0:
			return appendInDoubt
		}
		return appendFine
	}
	w.forwardFault = func(from, to topology.Ordinal) forwardFault {
		if r := w.rng.IntN(30); !quiet && r < 5 {
			return forwardFault(r)
		}
		return forwardFine
	}
	results := w.produceEverywhere(seed, 3)
	w.mu.Lock()
	quiet = true
	w.mu.Unlock()
	time.Sleep(10 * time.Second) // late frames
	checkCluster(t, w, seed, results)
}

// produceEverywhere runs two producers at each broker, and returns the outcome of each value. A producer
// waits for one record in awaitEvery, and pipelines the others.
func (w *testCluster) produceEverywhere(seed uint64, awaitEvery int) map[string]error {
	var mu sync.Mutex
	results := map[string]error{}
	var all sync.WaitGroup
	for producer := range 6 {
		all.Go(func() {
			var waits sync.WaitGroup
			var last *testBroker
			for i := range 80 {
				w.mu.Lock()
				n := w.nodes[producer%3]
				w.mu.Unlock()
				if n != last { // a connection has ended: what it sent is resolved before the next one sends
					waits.Wait()
					last = n
				}
				p := topology.Partition((producer + i/10) % 12)
				value := fmt.Sprintf("%d/%03d", producer, i)
				wait := n.put(p, value)
				note := func() {
					err := wait()
					mu.Lock()
					defer mu.Unlock()
					results[value] = err
				}
				if i%awaitEvery == 0 {
					note()
				} else { // pipelined
					waits.Go(note)
				}
				time.Sleep(time.Duration(w.intN(30)) * time.Millisecond)
			}
			waits.Wait()
		})
	}
	if seed%4 == 1 { // a broker restarts: what it knew of producers is gone
		all.Go(func() {
			time.Sleep(700 * time.Millisecond)
			w.restart(1)
		})
	}
	all.Wait()
	return results
}

// restart replaces a broker by a new process, and elects other leaders for its ranges.
func (w *testCluster) restart(o topology.Ordinal) {
	w.mu.Lock()
	w.restarted = true
	old := w.nodes[o]
	for i := range w.gens {
		if w.gens[i].Generation.Leader == o {
			w.gens[i].Sealed = true
			time.AfterFunc(300*time.Millisecond, func() { w.open(i, (o+1)%topology.Ordinal(len(w.nodes))) })
			time.AfterFunc(900*time.Millisecond, func() { w.seal(i) })
			time.AfterFunc(1200*time.Millisecond, func() { w.open(i, o) })
		}
	}
	w.change()
	w.mu.Unlock()
	n := w.start(o)
	w.mu.Lock()
	w.nodes[o] = n
	w.mu.Unlock()
	old.stop()
}

func checkCluster(t *testing.T, w *testCluster, seed uint64, results map[string]error) {
	t.Helper()
	stored := map[string]int{}
	for p := range topology.Partition(12) {
		last := map[byte]string{}
		for _, v := range w.values(fixture.TopicA.Log(p)) {
			stored[v]++
			if w.restarted && (v[0]-'0')%3 == 1 && isUnknown(results[v]) {
				continue // nobody is left who knows that it was given up
			}
			if last[v[0]] >= v {
				t.Errorf("seed %d: partition %d: %s (%v) comes after %s (%v)", seed, p, v, results[v], last[v[0]], results[last[v[0]]])
			}
			last[v[0]] = v
		}
	}
	kinds := map[ingest.Outcome]int{}
	for _, v := range slices.Sorted(maps.Keys(results)) {
		err := results[v]
		n := stored[v]
		switch {
		case n > 1:
			t.Errorf("seed %d: %s is stored %d times (%v)", seed, v, n, err)
		case err == nil && n == 0:
			t.Errorf("seed %d: %s is acknowledged and lost", seed, v)
		case err != nil && !isUnknown(err) && n > 0:
			t.Errorf("seed %d: %s was refused and is stored: %v", seed, v, err)
		}
		kinds[ingest.OutcomeOf(err)]++
	}
	if kinds[ingest.Written] < len(results)/2 {
		t.Errorf("seed %d: outcomes %v", seed, kinds)
	}
}
