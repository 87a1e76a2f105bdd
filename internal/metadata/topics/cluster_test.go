package topics_test

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/google/uuid"
	"pgregory.net/rapid"

	"github.com/skeinmq/skein/internal/base/integration"
	"github.com/skeinmq/skein/internal/core/recordbatch"
	"github.com/skeinmq/skein/internal/core/token"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/data"
	"github.com/skeinmq/skein/internal/metadata/topics"
)

// cluster is three catalogues, each with its own disk, that share one replicated topic log.
type cluster struct {
	unconfirmed bool   // under mu: the leader reaches no quorum
	onConfirm   func() // runs at the start of the next Confirm

	t       testing.TB
	log     *disk // what is on a majority
	brokers []*broker

	// followed makes the log readable on all brokers. Otherwise only gossip reaches non-leaders.
	followed bool

	mu      sync.Mutex
	leader  topology.Ordinal // of all partitions; -1: nobody
	version topology.Version
	begins  map[topology.LogID]topology.Offset
	down    map[topology.Ordinal]bool
	stuck   map[string]bool // calls that block until their context ends
	// fault decides the fate of each call.
	fault func(to topology.Ordinal, name string) fault
	calls int
}

type fault int

const (
	fine      fault = iota
	dropped         // it does not arrive
	lostReply       // it is executed, but the response is lost
	twice           // it is executed twice
)

// broker is one catalogue's connection to the cluster.
type broker struct {
	c        *cluster
	self     topology.Ordinal
	d        *disk
	cat      *topics.Catalogue
	complete bool
	hw       map[topology.LogID]topology.Offset // high watermarks that are known here, where they are held back
}

func newCluster(t testing.TB, change ...func(*topics.Config)) *cluster {
	c := &cluster{t: t, log: newDisk(), version: 1, begins: map[topology.LogID]topology.Offset{}, down: map[topology.Ordinal]bool{}}
	for i := range 3 {
		b := &broker{c: c, self: topology.Ordinal(i), d: newDisk(), complete: true}
		c.brokers = append(c.brokers, b)
		b.open(change...)
	}
	return c
}

func (b *broker) open(change ...func(*topics.Config)) {
	cfg := b.d.config()
	cfg.Log, cfg.Appender, cfg.Peers, cfg.Leadership = b, b, b, b
	cfg.HoldTimeout = 2 * time.Second
	for _, fn := range change {
		fn(&cfg)
	}
	cat, err := topics.New(cfg)
	if err != nil {
		b.c.t.Fatal(err)
	}
	if err := cat.Load(context.Background()); err != nil {
		b.c.t.Fatal(err)
	}
	b.cat = cat
}

// lead moves all partitions to another leader.
func (c *cluster) lead(to topology.Ordinal) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.leader = to
	c.version++
	for p := range topology.Partition(12) {
		log := topology.TopicsTopic.Log(p)
		c.begins[log] = c.log.Info(log).HighWatermark
	}
}

func (c *cluster) set(fn func()) {
	c.mu.Lock()
	defer c.mu.Unlock()
	fn()
}

// run runs all catalogues until the test calls stop.
func (c *cluster) run() (stop func()) {
	ctx, cancel := context.WithCancel(context.Background())
	var wg sync.WaitGroup
	for _, b := range c.brokers {
		wg.Go(func() {
			if err := b.cat.Run(ctx); err != nil {
				c.t.Error(err)
			}
		})
	}
	return func() { cancel(); wg.Wait() }
}

// Lead implements topics.Leadership.
func (b *broker) Lead(token.Token) (topology.Version, error) {
	b.c.mu.Lock()
	defer b.c.mu.Unlock()
	switch b.c.leader {
	case b.self:
		return b.c.version, nil
	case -1:
		return 0, topology.ErrUnavailable
	}
	return 0, topology.ErrNotLeader
}

// Confirm implements topics.Leadership.
func (b *broker) Confirm(context.Context, token.Token, time.Time) error {
	var hook func()
	if b.c.set(func() { hook, b.c.onConfirm = b.c.onConfirm, nil }); hook != nil {
		hook()
	}
	b.c.mu.Lock()
	defer b.c.mu.Unlock()
	if b.c.unconfirmed {
		return topology.ErrUnavailable
	}
	return nil
}

// Leader implements topics.Leadership.
func (b *broker) Leader(token.Token) (topology.Ordinal, error) {
	b.c.mu.Lock()
	defer b.c.mu.Unlock()
	if b.c.leader < 0 {
		return 0, topology.ErrUnavailable
	}
	return b.c.leader, nil
}

// Begin implements topics.Leadership.
func (b *broker) Begin(log topology.LogID, _ token.Token) (topology.Offset, bool) {
	b.c.mu.Lock()
	defer b.c.mu.Unlock()
	return b.c.begins[log], b.complete
}

// Live implements topics.Peers.
func (b *broker) Live() []topology.Ordinal {
	b.c.mu.Lock()
	defer b.c.mu.Unlock()
	var list []topology.Ordinal
	for _, o := range b.c.brokers {
		if o != b && !b.c.down[o.self] && !b.c.down[b.self] {
			list = append(list, o.self)
		}
	}
	return list
}

// Call implements topics.Peers.
func (b *broker) Call(ctx context.Context, to topology.Ordinal, name string, body []byte) ([]byte, error) {
	b.c.mu.Lock()
	b.c.calls++
	f := fine
	if b.c.fault != nil {
		f = b.c.fault(to, name)
	}
	if b.c.down[to] || b.c.down[b.self] {
		f = dropped
	}
	stuck := b.c.stuck[name]
	b.c.mu.Unlock()
	if stuck {
		<-ctx.Done()
		return nil, ctx.Err()
	}
	if f == dropped {
		return nil, errors.New("connection refused")
	}
	h := b.c.brokers[to].cat.Calls()[name]
	if f == twice {
		_, _ = h(ctx, b.self, body)
	}
	response, err := h(ctx, b.self, slices.Clone(body))
	if f == lostReply {
		return nil, errors.New("connection reset")
	}
	return response, err
}

// Info implements topics.Log.
func (b *broker) Info(log topology.LogID) data.LogInfo {
	if _, err := b.Lead(token.Min); err != nil && !b.c.followed {
		return data.LogInfo{}
	}
	info := b.c.log.Info(log)
	if hw, ok := b.hw[log]; ok {
		info.HighWatermark = min(hw, info.HighWatermark)
	}
	return info
}

// Read implements topics.Log.
func (b *broker) Read(log topology.LogID, from topology.Offset, maxBytes int, buf []byte) (data.ReadResult, []byte, error) {
	return b.c.log.Read(log, from, maxBytes, buf)
}

// SetStart implements topics.Log.
func (b *broker) SetStart(log topology.LogID, start topology.Offset) error {
	return b.c.log.SetStart(log, start)
}

// Append implements topics.Appender. It succeeds only on the leader.
func (b *broker) Append(ctx context.Context, log topology.LogID, start token.Token, records []recordbatch.Record) (topology.Offset, error) {
	if _, err := b.Lead(start); err != nil {
		return 0, err
	}
	return b.c.log.Append(ctx, log, start, records)
}

func (c *cluster) wantAll(name string, id uuid.UUID) {
	c.t.Helper()
	for _, b := range c.brokers {
		if got, ok := b.cat.Lookup(name); !ok || got.ID != id {
			c.t.Errorf("broker %d has %q as %s, want %s", b.self, name, got.ID, id)
		}
	}
}

// T1: the name's leader executes a change sent to any broker, and all live brokers know it before the
// response.
func TestChangesThroughAnyBroker(t *testing.T) {
	c := newCluster(t)
	for i, b := range c.brokers {
		name := fmt.Sprint("t", i)
		made, created, err := b.cat.Create(bg(t), name, 3, topology.TopicConfig{})
		if err != nil || !created {
			t.Fatalf("create through broker %d: %v, created %v", i, err, created)
		}
		c.wantAll(name, made.ID)
		var patch topology.TopicPatch
		if err := json.Unmarshal([]byte(`{"retentionMs":1000,"segmentBytes":null}`), &patch); err != nil {
			t.Fatal(err)
		}
		if _, err := b.cat.Update(bg(t), name, patch); err != nil {
			t.Fatal(err)
		}
		for _, o := range c.brokers {
			if got, _ := o.cat.Lookup(name); got.Config.RetentionMS == nil || *got.Config.RetentionMS != 1000 {
				t.Errorf("broker %d has the settings %+v", o.self, got.Config)
			}
		}
		if _, _, err := b.cat.Create(bg(t), name, 6, topology.TopicConfig{}); !errors.Is(err, topology.ErrConflict) {
			t.Errorf("creation with other settings (T2): %v", err)
		}
		if err := b.cat.Delete(bg(t), name); err != nil {
			t.Fatal(err)
		}
		for _, o := range c.brokers {
			if _, ok := o.cat.Lookup(name); ok {
				t.Errorf("broker %d still has %q", o.self, name)
			}
			if got := o.cat.Known(made.ID); got != topics.Deleted {
				t.Errorf("broker %d knows the deleted id as %d", o.self, got)
			}
			if got := o.cat.Known(topology.PositionsTopic(made.ID)); got != topics.Deleted {
				t.Errorf("broker %d knows the positions of the deleted id as %d", o.self, got)
			}
		}
	}
}

// T2: a broker that missed the broadcast asks the name's leader before it creates or rejects a topic.
// Concurrent creations yield one topic.
func TestEnsureAsksTheLeader(t *testing.T) {
	c := newCluster(t)
	c.fault = func(_ topology.Ordinal, name string) fault {
		if name == "topics/learn" {
			return dropped
		}
		return fine
	}
	var wg sync.WaitGroup
	ids := make([]uuid.UUID, 30)
	for i := range ids {
		wg.Go(func() {
			got, err := c.brokers[i%3].cat.Ensure(bg(t), "a")
			if err != nil {
				t.Error(err)
			}
			ids[i] = got.ID
		})
	}
	wg.Wait()
	for _, id := range ids {
		if id != ids[0] {
			t.Fatalf("two topics of one name: %s and %s", ids[0], id)
		}
	}
	off := newCluster(t, func(cfg *topics.Config) { cfg.AutoCreate = false })
	if _, err := off.brokers[1].cat.Ensure(bg(t), "b"); !errors.Is(err, topology.ErrUnknownTopic) {
		t.Errorf("without auto-create: %v", err)
	}
	off.fault = c.fault
	made, _, err := off.brokers[0].cat.Create(bg(t), "b", 3, topology.TopicConfig{})
	if err != nil {
		t.Fatal(err)
	}
	if _, ok := off.brokers[1].cat.Lookup("b"); ok {
		t.Fatal("broker 1 knows the topic although the broadcast was dropped")
	}
	if got, err := off.brokers[1].cat.Ensure(bg(t), "b"); err != nil || got.ID != made.ID {
		t.Errorf("broker 1 did not ask: %v %v", got, err)
	}
	if got, err := off.brokers[2].cat.Find(bg(t), "b"); err != nil || got.ID != made.ID {
		t.Errorf("broker 2 did not ask: %v %v", got, err)
	}
}

// T3, F11: a broker that missed a deletion and a re-creation learns both from digests. It drops the
// data of the old ID, and its stale entry cannot revive the topic.
func TestBrokerThatMissedADeletion(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t)
		defer c.run()()
		old, err := c.brokers[1].cat.Ensure(bg(t), "a")
		if err != nil {
			t.Fatal(err)
		}
		for _, b := range c.brokers {
			b.d.produce(old.ID)
		}
		c.set(func() { c.down[2] = true })
		if err := c.brokers[1].cat.Delete(bg(t), "a"); err != nil {
			t.Fatal(err)
		}
		fresh, err := c.brokers[0].cat.Ensure(bg(t), "a")
		if err != nil {
			t.Fatal(err)
		}
		if got, _ := c.brokers[2].cat.Lookup("a"); got.ID != old.ID {
			t.Fatalf("broker 2 has %s, want the old id", got.ID)
		}
		c.set(func() { c.down[2] = false })
		time.Sleep(6 * time.Second)
		synctest.Wait()
		c.wantAll("a", fresh.ID)
		for _, b := range c.brokers {
			if n := len(b.d.Topics()); n != 0 {
				t.Errorf("broker %d keeps data of a deleted topic", b.self)
			}
			if got := b.cat.Known(old.ID); got != topics.Deleted {
				t.Errorf("broker %d knows the old id as %d", b.self, got)
			}
		}
		// The old entry comes once more.
		body, _ := json.Marshal([]topology.Topic{old})
		for _, b := range c.brokers {
			if _, err := b.cat.Calls()["topics/learn"](bg(t), 2, body); err != nil {
				t.Fatal(err)
			}
		}
		c.wantAll("a", fresh.ID)
		// And it stays so over a restart.
		c.brokers[2].open()
		c.wantAll("a", fresh.ID)
	})
}

// T3: a broker that missed a deletion learns of it from a peer. Renew returns the name's current
// topic; if there is none, the next request creates it.
func TestRenew(t *testing.T) {
	for _, again := range []bool{true, false} {
		c := newCluster(t)
		old, err := c.brokers[1].cat.Ensure(bg(t), "a")
		if err != nil {
			t.Fatal(err)
		}
		if got, err := c.brokers[2].cat.Renew(bg(t), &old); err != nil || got.ID != old.ID {
			t.Errorf("it lives, and renewed it is %v %v", got, err)
		}
		c.set(func() { c.down[2] = true })
		if err := c.brokers[1].cat.Delete(bg(t), "a"); err != nil {
			t.Fatal(err)
		}
		var fresh topology.Topic
		if again {
			if fresh, err = c.brokers[0].cat.Ensure(bg(t), "a"); err != nil {
				t.Fatal(err)
			}
		}
		c.set(func() { c.down[2] = false })
		got, err := c.brokers[2].cat.Renew(bg(t), &old)
		if got.ID != fresh.ID || errors.Is(err, topology.ErrUnknownTopic) == again {
			t.Errorf("re-created: %v, and renewed it is %v %v", again, got, err)
		}
		if made, err := c.brokers[2].cat.Ensure(bg(t), "a"); err != nil || made.ID == old.ID {
			t.Errorf("re-created: %v, and the next request gets %v %v", again, made, err)
		}
	}
}

// T1: digests repair missed broadcasts, and equal views exchange no entries.
func TestDigestsRepair(t *testing.T) {
	integration.Simulation(t)
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t)
		defer c.run()()
		c.set(func() {
			c.fault = func(_ topology.Ordinal, name string) fault {
				if name == "topics/learn" {
					return dropped
				}
				return fine
			}
		})
		ids := map[string]uuid.UUID{}
		for i := range 1500 {
			name := fmt.Sprint("t", i)
			made, err := c.brokers[0].cat.Ensure(bg(t), name)
			if err != nil {
				t.Fatal(err)
			}
			ids[name] = made.ID
		}
		for i := range 100 {
			name := fmt.Sprint("t", i)
			if err := c.brokers[0].cat.Delete(bg(t), name); err != nil {
				t.Fatal(err)
			}
			delete(ids, name)
		}
		time.Sleep(11 * time.Second)
		synctest.Wait()
		for _, b := range c.brokers {
			if n := len(b.cat.List()); n != len(ids) {
				t.Errorf("broker %d has %d topics, want %d", b.self, n, len(ids))
			}
		}
		var bytes int
		c.set(func() {
			c.fault = func(topology.Ordinal, string) fault { bytes++; return fine }
		})
		time.Sleep(10 * time.Second)
		synctest.Wait()
		c.set(func() {
			if bytes > 6 { // one request from each of two brokers and period
				t.Errorf("%d calls between brokers that know the same", bytes)
			}
		})
	})
}

// A change takes effect once if its response is lost or its request is duplicated.
func TestLostAndRepeatedResponses(t *testing.T) {
	for name, f := range map[string]fault{"the response is lost": lostReply, "it comes twice": twice} {
		t.Run(name, func(t *testing.T) {
			c := newCluster(t)
			n := 0
			c.fault = func(_ topology.Ordinal, name string) fault {
				if name == "topics/change" {
					if n++; n%2 == 1 {
						return f
					}
				}
				return fine
			}
			made, _, err := c.brokers[1].cat.Create(bg(t), "a", 3, topology.TopicConfig{})
			if err != nil {
				t.Fatal(err)
			}
			c.wantAll("a", made.ID)
			if f == twice {
				n = 1 // a duplicated deletion would report an unknown topic
			}
			if err := c.brokers[1].cat.Delete(bg(t), "a"); err != nil {
				t.Errorf("deletion: %v", err)
			}
			if c.log.appends != 2 {
				t.Errorf("%d records were written, want 2", c.log.appends)
			}
		})
	}
}

// T1: a new leader waits for the log up to the start of its generation, and replays it before any
// change. Otherwise it could create an existing name again.
func TestNewLeaderReadsFirst(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t)
		defer c.run()()
		c.fault = func(_ topology.Ordinal, name string) fault {
			if name == "topics/learn" || name == "topics/digest" {
				return dropped
			}
			return fine
		}
		made, err := c.brokers[0].cat.Ensure(bg(t), "a")
		if err != nil {
			t.Fatal(err)
		}
		c.brokers[1].complete = false
		c.lead(1)
		c.brokers[1].cat.LeadershipChanged()
		synctest.Wait()
		if _, err := c.brokers[1].cat.Ensure(bg(t), "a"); !errors.Is(err, topology.ErrUnavailable) {
			t.Errorf("a leader that lacks a part of its log: %v", err)
		}
		if _, err := c.brokers[2].cat.Ensure(bg(t), "a"); !errors.Is(err, topology.ErrUnavailable) {
			t.Errorf("through another broker: %v", err)
		}
		c.set(func() { c.brokers[1].complete = true })
		c.brokers[1].cat.LeadershipChanged()
		synctest.Wait()
		if got, ok := c.brokers[1].cat.Lookup("a"); !ok || got.ID != made.ID {
			t.Errorf("the new leader has %v before it is asked", got)
		}
		if got, err := c.brokers[2].cat.Ensure(bg(t), "a"); err != nil || got.ID != made.ID {
			t.Errorf("%v %v, want %s", got, err, made.ID)
		}
		if c.log.appends != 1 {
			t.Errorf("%d records, want 1", c.log.appends)
		}
		// A broker that is not the leader any more makes no change itself.
		if _, err := c.brokers[0].cat.Calls()["topics/change"](bg(t), 1, []byte(`{"op":"create","name":"b"}`)); !errors.Is(err, topology.ErrNotLeader) {
			t.Errorf("the old leader: %v", err)
		}
	})
}

// Without a leader, changes wait for a bounded time and resume when one is elected.
func TestChangesWaitForALeader(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t)
		c.lead(-1)
		began := time.Now()
		if _, _, err := c.brokers[1].cat.Create(bg(t), "a", 3, topology.TopicConfig{}); !errors.Is(err, topology.ErrUnavailable) {
			t.Errorf("without a leader: %v", err)
		}
		if took := time.Since(began); took > 2*time.Second || took < time.Second {
			t.Errorf("it waited %s", took)
		}
		done := make(chan error)
		go func() {
			_, _, err := c.brokers[1].cat.Create(bg(t), "a", 3, topology.TopicConfig{})
			done <- err
		}()
		time.Sleep(time.Second)
		c.lead(2)
		if err := <-done; err != nil {
			t.Errorf("with a leader at last: %v", err)
		}
	})
}

// T3: an unknown ID is requested from the peers at most once a second.
func TestLearnAnID(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t)
		defer c.run()()
		c.set(func() { c.down[2] = true })
		made, err := c.brokers[0].cat.Ensure(bg(t), "a")
		if err != nil {
			t.Fatal(err)
		}
		c.set(func() { c.down[2], c.calls = false, 0 })
		for range 50 {
			c.brokers[2].cat.Learn(uuid.New())
			c.brokers[2].cat.Learn(made.ID)
			synctest.Wait()
		}
		if got := c.brokers[2].cat.Known(made.ID); got != topics.Known {
			t.Errorf("the id is known as %d", got)
		}
		id := uuid.New()
		c.set(func() { c.calls = 0 })
		for range 50 {
			c.brokers[2].cat.Learn(id)
			synctest.Wait()
		}
		c.set(func() {
			if c.calls > 2 {
				t.Errorf("%d calls for one id at once", c.calls)
			}
		})
		if err := c.brokers[2].cat.Fetch(bg(t), id, ""); !errors.Is(err, topology.ErrUnknownTopic) {
			t.Errorf("an id that nobody knows: %v", err)
		}
	})
}

// T3: records wait for their topic to be known, so a stalled digest must not delay the request.
func TestLearnDoesNotWaitForDigests(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t)
		defer c.run()()
		c.set(func() { c.down[2] = true })
		made, err := c.brokers[0].cat.Ensure(bg(t), "a")
		if err != nil {
			t.Fatal(err)
		}
		c.set(func() {
			c.down[2] = false
			c.stuck = map[string]bool{"topics/digest": true} // the peer hangs
		})
		c.brokers[2].cat.PeerUp()
		synctest.Wait()
		began := time.Now()
		c.brokers[2].cat.Learn(made.ID)
		for c.brokers[2].cat.Known(made.ID) != topics.Known && time.Since(began) < 10*time.Second {
			time.Sleep(10 * time.Millisecond)
		}
		if d := time.Since(began); d > 100*time.Millisecond {
			t.Errorf("the topic was known after %s", d)
		}
	})
}

// T3: the entries of a topic's history yield the same view in any order, and when repeated.
func TestLearningCommutes(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		c := newCluster(testing.TB(nil))
		// A history as a leader makes it.
		type entry struct {
			topology.Topic
			Next topology.Offset `json:"next"`
		}
		var history []entry
		var live *entry
		for i := range rapid.IntRange(1, 12).Draw(t, "records") {
			e := entry{Topic: topology.Topic{Name: "a", ID: uuid.New(), Partitions: 3, State: topology.TopicActive, Updated: time.UnixMilli(int64(i)).UTC()}, Next: topology.Offset(i + 1)}
			if live != nil {
				e.ID = live.ID
				if rapid.Bool().Draw(t, "delete") {
					e.State = topology.TopicDeleted
				}
			}
			history = append(history, e)
			if live = &e; e.State == topology.TopicDeleted {
				live = nil
			}
		}
		delivered := append(slices.Clone(history), history...)
		for i, e := range rapid.Permutation(delivered).Draw(t, "order") {
			body, _ := json.Marshal([]entry{e})
			if _, err := c.brokers[i%2].cat.Calls()["topics/learn"](context.Background(), 2, body); err != nil {
				t.Fatal(err)
			}
		}
		for _, b := range c.brokers[:2] { // the other half
			for _, e := range rapid.Permutation(history).Draw(t, "order") {
				body, _ := json.Marshal([]entry{e})
				_, _ = b.cat.Calls()["topics/learn"](context.Background(), 2, body)
			}
			got, ok := b.cat.Lookup("a")
			if ok != (live != nil) || ok && (got.ID != live.ID || !got.Updated.Equal(live.Updated)) {
				t.Fatalf("broker %d has %v %v, want %v", b.self, ok, got, live)
			}
			for _, e := range history {
				want := topics.Deleted
				if live != nil && e.ID == live.ID {
					want = topics.Known
				}
				if got := b.cat.Known(e.ID); got != want {
					t.Fatalf("broker %d knows %s as %d, want %d", b.self, e.ID, got, want)
				}
			}
		}
	})
}

// Calls from peers are validated.
func FuzzCalls(f *testing.F) {
	f.Add("topics/learn", []byte(`[{"name":"a","id":"3c5b8a52-0d1c-5a0e-8f57-0b6c8f2f9a02","partitions":3,"state":"active","next":7}]`))
	f.Add("topics/learn", []byte(`[{"name":"a","next":-7}]`))
	f.Add("topics/digest", []byte(`[{"partition":3,"hash":"17","after":-1}]`))
	f.Add("topics/digest", []byte(`[{"partition":-3}]`))
	f.Add("topics/change", []byte(`{"op":"create","name":"a","partitions":3,"config":{"retentionMs":1},"patch":{"segmentMs":null}}`))
	f.Add("topics/find", []byte(`3c5b8a52-0d1c-5a0e-8f57-0b6c8f2f9a02`))
	f.Fuzz(func(t *testing.T, name string, body []byte) {
		c := newCluster(t)
		h := c.brokers[0].cat.Calls()[name]
		if h == nil {
			return
		}
		_, _ = h(t.Context(), 1, body)
		for _, topic := range c.brokers[0].cat.List() {
			if err := topology.CheckTopicName(topic.Name, true); err != nil {
				t.Error(err)
			}
		}
	})
}

// Digests also find a missed change that precedes known ones in the same partition.
func TestDigestsFindEarlierChanges(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t)
		defer c.run()()
		ids := map[string]uuid.UUID{}
		for i := range 60 {
			c.set(func() { c.down[2] = i%3 == 0 })
			name := fmt.Sprint("t", i)
			made, err := c.brokers[0].cat.Ensure(bg(t), name)
			if err != nil {
				t.Fatal(err)
			}
			ids[name] = made.ID
		}
		if n := len(c.brokers[2].cat.List()); n != 40 {
			t.Fatalf("broker 2 has %d topics, want 40", n)
		}
		c.set(func() { c.down[2] = false })
		c.brokers[2].cat.PeerUp()
		synctest.Wait()
		for name, id := range ids {
			c.wantAll(name, id)
		}
	})
}

func TestFollowersApplyTheLogBeforeTheyLead(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t)
		c.followed, c.fault = true, func(topology.Ordinal, string) fault { return dropped }
		defer c.run()()
		made, err := c.brokers[0].cat.Ensure(bg(t), "a")
		if err != nil {
			t.Fatal(err)
		}
		time.Sleep(time.Minute)
		c.wantAll("a", made.ID)
	})
}

// P12: a leader without a quorum does not know which topics exist.
func TestP12UnconfirmedLeaderReportsNoAbsence(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t)
		c.unconfirmed = true
		for _, b := range c.brokers[:2] {
			_, err := b.cat.Find(bg(t), "a")
			for _, err := range []error{err, b.cat.Delete(bg(t), "a")} {
				if !errors.Is(err, topology.ErrUnavailable) || errors.Is(err, topology.ErrUnknownTopic) {
					t.Errorf("broker %d: %v, want ErrUnavailable", b.self, err)
				}
			}
		}
	})
}

// P12: a result is decided again if its broker loses and regains the range before the confirmation.
func TestP12RegainedLeadershipConfirmsNoStaleTopic(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t)
		deleted, _, err := c.brokers[0].cat.Create(bg(t), "a", 3, topology.TopicConfig{})
		if err != nil {
			t.Fatal(err)
		}
		c.onConfirm = func() {
			c.set(func() { c.down[0] = true })
			c.lead(1)
			if err := c.brokers[1].cat.Delete(bg(t), "a"); err != nil {
				t.Fatal(err)
			}
			c.set(func() { c.down[0] = false })
			c.lead(0)
		}
		got, created, err := c.brokers[0].cat.Create(bg(t), "a", 3, topology.TopicConfig{})
		if err != nil || !created || got.ID == deleted.ID {
			t.Errorf("Create = %s, created %v, %v; want a topic other than %s", got.ID, created, err, deleted.ID)
		}
	})
}

func TestListIsNotTrustedBeforeItHasCaughtUp(t *testing.T) {
	for _, asked := range []topology.Ordinal{1, 2} { // the new leader, and a broker that asks it
		synctest.Test(t, func(t *testing.T) {
			c := newCluster(t)
			c.fault = func(_ topology.Ordinal, name string) fault { return map[string]fault{"topics/learn": dropped}[name] }
			if _, err := c.brokers[0].cat.Ensure(bg(t), "a"); err != nil {
				t.Fatal(err)
			}
			cat := c.brokers[asked].cat
			c.down[0], c.brokers[1].complete = true, false
			for _, leader := range []topology.Ordinal{-1, 1} {
				if c.lead(leader); !errors.Is(cat.CatchUp(bg(t)), topology.ErrUnavailable) {
					t.Errorf("broker %d vouches for %v with leader %d", asked, cat.List(), leader)
				}
			}
			c.brokers[1].complete = true
			if err := cat.CatchUp(bg(t)); err != nil || len(cat.List()) != 1 {
				t.Errorf("broker %d lists %v: %v", asked, cat.List(), err)
			}
			if c.lead(-1); cat.CatchUp(bg(t)) != nil {
				t.Errorf("broker %d needs a leader although it has caught up", asked)
			}
		})
	}
}

// Lost implements topics.Log.
func (b *broker) Lost(log topology.LogID, at topology.Offset) (topology.Offset, bool) {
	return b.d.Lost(log, at)
}
