package client

import (
	"context"
	"errors"
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/skeinmq/skein/internal/base/integration"
)

func newTestClient(t testing.TB, cfg Config) *Client {
	t.Helper()
	c, err := New(cfg)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = c.Close() })
	return c
}

func newTestProducer(t testing.TB, f *produceFake, cfg ProducerConfig) *Producer {
	t.Helper()
	p, err := newTestClient(t, Config{Servers: []string{f.addr(0)}}).Producer(cfg)
	if err != nil {
		t.Fatal(err)
	}
	return p
}

func inTime(t testing.TB, d time.Duration) context.Context {
	ctx, cancel := context.WithTimeout(t.Context(), d)
	t.Cleanup(cancel)
	return ctx
}

// awaitThat waits for a condition.
func awaitThat(t testing.TB, what string, is func() bool) {
	t.Helper()
	for end := time.Now().Add(20 * time.Second); !is(); time.Sleep(2 * time.Millisecond) {
		if time.Now().After(end) {
			t.Fatalf("not so: %s", what)
		}
	}
}

func TestSendTellsWhereRecordsLie(t *testing.T) {
	f := newProduceFake(t, 3)
	f.create("orders", 12)
	p := newTestProducer(t, f, ProducerConfig{})
	at := time.UnixMilli(1700000000123)
	records := []Record{
		{Topic: "orders", Key: []byte("hello"), Value: []byte("one"), Timestamp: at},
		{Topic: "orders", Key: []byte("hello"), Value: []byte("two"), Headers: []Header{{"a", []byte("b")}, {"n", nil}}, Timestamp: at},
		{Topic: "orders", Key: []byte("x"), Timestamp: at},
	}
	receipts, err := p.Send(inTime(t, 10*time.Second), records...)
	if err != nil {
		t.Fatal(err)
	}
	want := []Receipt{
		{Topic: "orders", Partition: 3, Offset: 0, Generation: 1}, {Topic: "orders", Partition: 3, Offset: 1, Generation: 1},
		{Topic: "orders", Partition: 11, Offset: 0, Generation: 1},
	}
	if !slices.Equal(receipts, want) {
		t.Errorf("receipts %+v, want %+v", receipts, want)
	}
	stored := f.records("orders")
	for i := range stored {
		if !sameRecord(&stored[i], &records[i]) {
			t.Errorf("stored %+v, sent %+v", stored[i], records[i])
		}
	}
}

// load sends n records with the given number of keys and counts what comes of them.
type load struct {
	keys      int
	mu        sync.Mutex
	answered  map[string]int // by value
	failed    map[string]error
	lastIndex map[int32]int64 // last offset by partition
	disorder  int
}

func runLoad(t testing.TB, p *Producer, topic string, n, keys int) *load {
	t.Helper()
	l := &load{keys: keys, answered: map[string]int{}, failed: map[string]error{}, lastIndex: map[int32]int64{}}
	for i := range n {
		value := fmt.Sprintf("%d %d", i%keys, i)
		r := Record{Topic: topic, Key: []byte(fmt.Sprint("key", i%keys)), Value: []byte(value)}
		if err := p.SendAsync(t.Context(), r, func(r Receipt, err error) {
			l.mu.Lock()
			defer l.mu.Unlock()
			l.answered[value]++
			if err != nil {
				l.failed[value] = err
				return
			}
			if last, ok := l.lastIndex[r.Partition]; ok && r.Offset <= last {
				l.disorder++
			}
			l.lastIndex[r.Partition] = r.Offset
		}); err != nil {
			t.Fatal(err)
		}
	}
	return l
}

// check compares what is stored with what was answered: once, in the order of each key, and nothing else.
func (l *load) check(t testing.TB, stored []Record, n int) {
	t.Helper()
	l.mu.Lock()
	defer l.mu.Unlock()
	if len(l.answered) != n || l.disorder > 0 {
		t.Errorf("%d of %d records answered, %d callbacks out of order", len(l.answered), n, l.disorder)
	}
	for value, times := range l.answered {
		if times != 1 {
			t.Errorf("record %q was answered %d times", value, times)
		}
	}
	for value, err := range l.failed {
		t.Errorf("record %q: %v", value, err)
		break
	}
	seen := map[string]int{}
	last := map[int]int{}
	for _, r := range stored {
		var key, i int
		fmt.Sscanf(string(r.Value), "%d %d", &key, &i)
		if prev, ok := last[key]; ok && i <= prev {
			t.Errorf("key %d: record %d is stored after %d", key, i, prev)
		}
		last[key] = i
		seen[string(r.Value)]++
	}
	if len(stored) != n || len(seen) != n {
		t.Errorf("%d records stored, %d different ones, want %d", len(stored), len(seen), n)
	}
}

func TestRecordsAreStoredOnceInOrderThroughFailures(t *testing.T) {
	f := newProduceFake(t, 3)
	f.create("orders", 6)
	rng := rand.New(rand.NewPCG(1, 2))
	var moves atomic.Int32
	f.before = func(broker int, topic string, partition int) fakeAct {
		switch rng.IntN(12) {
		case 0:
			return fakeAct{lose: true}
		case 1:
			return fakeAct{refuse: 503, reason: "unavailable"}
		case 2:
			return fakeAct{refuse: 421}
		case 3:
			return fakeAct{refuse: 504}
		case 4:
			moves.Add(1)
			f.topics[topic].leaders[partition] = int32(rng.IntN(3))
		}
		return fakeAct{}
	}
	p := newTestProducer(t, f, ProducerConfig{BatchBytes: 500, MaxRequestBytes: 2000, MaxBuffered: 20000})
	const n = 5000
	l := runLoad(t, p, "orders", n, 20)
	if err := p.Flush(inTime(t, 60*time.Second)); err != nil {
		t.Fatal(err)
	}
	l.check(t, f.records("orders"), n)
	if f.most > 1 {
		t.Errorf("%d requests of one partition at a time", f.most)
	}
	if moves.Load() == 0 || f.produced[1] == 0 || f.produced[2] == 0 {
		t.Errorf("%d moves, requests by broker %v", moves.Load(), f.produced)
	}
}

func TestBrokersThatGoAndComeBack(t *testing.T) {
	f := newProduceFake(t, 3)
	f.create("orders", 6)
	p := newTestProducer(t, f, ProducerConfig{BatchBytes: 300, MaxBuffered: 5000})
	done := make(chan struct{})
	go func() {
		defer close(done)
		for i := range 6 {
			time.Sleep(30 * time.Millisecond)
			broker := 1 + i%2 // the server of the configuration stays
			f.down(broker)
			f.mu.Lock()
			for q := range f.topics["orders"].leaders {
				f.topics["orders"].leaders[q] = int32((broker + 1) % 3)
			}
			f.mu.Unlock()
			time.Sleep(30 * time.Millisecond)
			if !f.up(broker) {
				t.Error("the address is taken")
			}
		}
	}()
	const n = 3000
	l := runLoad(t, p, "orders", n, 20)
	if err := p.Flush(inTime(t, 60*time.Second)); err != nil {
		t.Fatal(err)
	}
	<-done
	l.check(t, f.records("orders"), n)
}

func TestATopicIsMadeOnFirstUse(t *testing.T) {
	f := newProduceFake(t, 3)
	p := newTestProducer(t, f, ProducerConfig{})
	l := runLoad(t, p, "fresh", 300, 10)
	if err := p.Flush(inTime(t, 10*time.Second)); err != nil {
		t.Fatal(err)
	}
	l.check(t, f.records("fresh"), 300)

	f.mu.Lock()
	f.autoCreate = 0
	f.mu.Unlock()
	if _, err := p.Send(inTime(t, 10*time.Second), Record{Topic: "none"}); !errors.Is(err, ErrUnknownTopic) || !errors.Is(err, ErrNotWritten) {
		t.Errorf("an unknown topic: %v", err)
	}
}

func TestATopicThatIsMadeAgain(t *testing.T) {
	f := newProduceFake(t, 3)
	f.create("orders", 12)
	p := newTestProducer(t, f, ProducerConfig{})
	runLoad(t, p, "orders", 100, 30)
	if err := p.Flush(inTime(t, 10*time.Second)); err != nil {
		t.Fatal(err)
	}
	f.create("orders", 3)
	// It learns of it when a partition is refused that is gone; what was for it finds its place all the same.
	if _, err := p.Send(inTime(t, 10*time.Second), Record{Topic: "orders", Key: []byte("x"), Value: []byte("first")}); err != nil {
		t.Fatal(err)
	}
	l := runLoad(t, p, "orders", 300, 30)
	if err := p.Flush(inTime(t, 10*time.Second)); err != nil {
		t.Fatal(err)
	}
	stored := f.records("orders")
	if len(stored) == 0 || !slices.ContainsFunc(stored, func(r Record) bool { return string(r.Value) == "first" && r.Partition == 2 }) {
		t.Errorf("the first is not in the partition of its key")
	}
	l.check(t, slices.DeleteFunc(stored, func(r Record) bool { return string(r.Value) == "first" }), 300)
}

// A leader may be the last to know of a topic that was made again: what it does not know yet is sent again, and to the partitions
// that there are by then.
func TestALeaderThatDoesNotKnowTheTopicYet(t *testing.T) {
	for name, partitions := range map[string]int{"as many partitions": 12, "fewer": 3, "more": 24} {
		t.Run(name, func(t *testing.T) {
			f := newProduceFake(t, 3)
			f.create("orders", 12)
			p := newTestProducer(t, f, ProducerConfig{})
			runLoad(t, p, "orders", 100, 30)
			if err := p.Flush(inTime(t, 10*time.Second)); err != nil {
				t.Fatal(err)
			}
			f.create("orders", partitions)
			refused := map[int]int{}
			f.mu.Lock()
			f.before = func(_ int, _ string, partition int) (act fakeAct) {
				if refused[partition]++; refused[partition] <= 3 {
					act.refuse = 404
				}
				return act
			}
			f.mu.Unlock()
			l := runLoad(t, p, "orders", 300, 30)
			if err := p.Flush(inTime(t, 20*time.Second)); err != nil {
				t.Fatal(err)
			}
			l.check(t, f.records("orders"), 300)
			for _, r := range f.records("orders") {
				if want := partitionOf(r.Key, partitions); r.Partition != want {
					t.Errorf("key %s lies in %d, want %d", r.Key, r.Partition, want)
				}
			}
		})
	}
}

// A topic that is deleted is made again where brokers make topics on first use.
func TestATopicThatIsDeleted(t *testing.T) {
	f := newProduceFake(t, 3)
	f.create("orders", 12)
	p := newTestProducer(t, f, ProducerConfig{})
	send := func() error {
		_, err := p.Send(inTime(t, 10*time.Second), Record{Topic: "orders", Key: []byte("x")})
		return err
	}
	if err := send(); err != nil {
		t.Fatal(err)
	}
	f.mu.Lock()
	delete(f.topics, "orders")
	f.before = func(_ int, topic string, _ int) (act fakeAct) {
		if f.topics[topic] == nil {
			act.refuse = 404
		}
		return act
	}
	f.mu.Unlock()
	if err := send(); err != nil {
		t.Errorf("it is made again: %v", err)
	}
	f.mu.Lock()
	delete(f.topics, "orders")
	f.autoCreate = 0
	f.mu.Unlock()
	if err := send(); !errors.Is(err, ErrUnknownTopic) || !errors.Is(err, ErrNotWritten) {
		t.Errorf("it is not made: %v", err)
	}
}

// A record that brokers refuse fails alone, not with those that happened to go with it.
func TestOneBadRecordFailsAlone(t *testing.T) {
	f := newProduceFake(t, 1)
	f.create("orders", 1)
	f.before = func(int, string, int) fakeAct { return fakeAct{hang: 5 * time.Millisecond} } // so that batches grow
	p := newTestProducer(t, f, ProducerConfig{BatchBytes: 200})
	var mu sync.Mutex
	outcome := map[int]error{}
	for i := range 100 {
		value := fmt.Sprint("value ", i)
		if i == 60 {
			value = "poison"
		}
		if err := p.SendAsync(t.Context(), Record{Topic: "orders", Value: []byte(value)}, func(_ Receipt, err error) {
			mu.Lock()
			defer mu.Unlock()
			outcome[i] = err
		}); err != nil {
			t.Fatal(err)
		}
	}
	if err := p.Flush(inTime(t, 20*time.Second)); err != nil {
		t.Fatal(err)
	}
	for i := range 100 {
		err, answered := outcome[i]
		if !answered || (err != nil) != (i == 60) {
			t.Errorf("record %d: answered %t, %v", i, answered, err)
		}
	}
	var refusal *Error
	if err := outcome[60]; !errors.Is(err, ErrInvalid) || !errors.Is(err, ErrNotWritten) || !errors.As(err, &refusal) || refusal.Status != 400 {
		t.Errorf("the bad one: %v", err)
	}
	if got := f.records("orders"); len(got) != 99 {
		t.Errorf("%d stored", len(got))
	}
}

func TestRecordsThatAreTooLarge(t *testing.T) {
	f := newProduceFake(t, 1)
	f.create("orders", 1)
	p := newTestProducer(t, f, ProducerConfig{})
	ctx := inTime(t, 10*time.Second)
	large := make([]byte, 1<<20+1)
	for range 2 { // the first is sent before the limit is known
		if _, err := p.Send(ctx, Record{Topic: "orders", Value: large}); !errors.Is(err, ErrTooLarge) {
			t.Errorf("too large: %v", err)
		}
	}
	if receipts, err := p.Send(ctx, Record{Topic: "orders", Value: large[:1<<20]}); err != nil {
		t.Errorf("just large enough: %v %v", receipts, err)
	}
}

func TestInvalidRecords(t *testing.T) {
	f := newProduceFake(t, 1)
	f.create("orders", 3)
	auto, manual := newTestProducer(t, f, ProducerConfig{}), newTestProducer(t, f, ProducerConfig{Manual: true})
	for name, c := range map[string]struct {
		p *Producer
		r Record
	}{
		"no topic":         {auto, Record{}},
		"a path":           {auto, Record{Topic: "a/b"}},
		"a hidden header":  {auto, Record{Topic: "orders", Headers: []Header{{"__skein.idem", nil}}}},
		"an empty header":  {auto, Record{Topic: "orders", Headers: []Header{{"", nil}}}},
		"many headers":     {auto, Record{Topic: "orders", Headers: make([]Header, 101)}},
		"no such one":      {manual, Record{Topic: "orders", Partition: 3}},
		"less than 0":      {manual, Record{Topic: "orders", Partition: -1}},
		"header not UTF-8": {auto, Record{Topic: "orders", Headers: []Header{{"\xff", nil}}}},
	} {
		if _, err := c.p.Send(inTime(t, 10*time.Second), c.r); !errors.Is(err, ErrInvalid) {
			t.Errorf("%s: %v", name, err)
		}
	}
	if r, err := manual.Send(inTime(t, 10*time.Second), Record{Topic: "orders", Partition: 2, Key: []byte("a")}); err != nil || r[0].Partition != 2 {
		t.Errorf("manual: %v %v", r, err)
	}
}

func TestSendsWaitForRoom(t *testing.T) {
	f := newProduceFake(t, 1)
	f.create("orders", 1)
	release := make(chan struct{})
	f.before = func(int, string, int) fakeAct {
		f.mu.Unlock()
		<-release
		f.mu.Lock()
		return fakeAct{}
	}
	p := newTestProducer(t, f, ProducerConfig{MaxBuffered: 1000})
	var answered atomic.Int32
	send := func(ctx context.Context) error {
		return p.SendAsync(ctx, Record{Topic: "orders", Value: make([]byte, 452)}, func(Receipt, error) { answered.Add(1) })
	}
	for range 2 {
		if err := send(t.Context()); err != nil {
			t.Fatal(err)
		}
	}
	ctx, cancel := context.WithTimeout(t.Context(), 20*time.Millisecond)
	defer cancel()
	if err := send(ctx); !errors.Is(err, context.DeadlineExceeded) {
		t.Fatalf("a third: %v", err)
	}
	waiting := make(chan error)
	go func() { waiting <- send(t.Context()) }()
	close(release)
	if err := <-waiting; err != nil {
		t.Fatal(err)
	}
	if err := p.Flush(inTime(t, 10*time.Second)); err != nil || answered.Load() != 3 {
		t.Errorf("%d answered, %v", answered.Load(), err)
	}
	if p.buffer.used != 0 {
		t.Errorf("%d bytes are still taken", p.buffer.used)
	}
}

func TestAfterTimeoutTheOutcomeIsTold(t *testing.T) {
	for name, c := range map[string]struct {
		act  fakeAct
		want error
	}{
		"never written":  {fakeAct{refuse: 503, after: "60"}, ErrNotWritten}, // so that no attempt is on its way when the time is over
		"nobody answers": {fakeAct{hang: time.Minute}, ErrOutcomeUnknown},
		"answers lost":   {fakeAct{refuse: 504}, ErrOutcomeUnknown},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				f, client := newBubbleFake(t)
				f.create("orders", 1)
				var fine atomic.Bool
				f.before = func(int, string, int) fakeAct {
					if fine.Load() {
						return fakeAct{}
					}
					return c.act
				}
				p, err := client.Producer(ProducerConfig{Timeout: 450 * time.Millisecond})
				if err != nil {
					t.Fatal(err)
				}
				ctx := inTime(t, 10*time.Second)
				_, err = p.Send(ctx, Record{Topic: "orders"})
				if !errors.Is(err, c.want) || errors.Is(err, ErrNotWritten) && errors.Is(err, ErrOutcomeUnknown) {
					t.Errorf("%v is not %v", err, c.want)
				}
				if !strings.Contains(err.Error(), "orders/0") || !strings.Contains(err.Error(), "450ms") {
					t.Errorf("%v", err)
				}
				fine.Store(true)
				if _, err := p.Send(ctx, Record{Topic: "orders"}); err != nil {
					t.Errorf("the next: %v", err)
				}
			})
		})
	}
}

// A sequence that brokers do not know is no reason to fail: the batch is sent in a new epoch.
func TestSequencesBeginAgain(t *testing.T) {
	for _, reason := range []string{reasonGap, reasonStale} {
		f := newProduceFake(t, 1)
		f.create("orders", 1)
		p := newTestProducer(t, f, ProducerConfig{})
		ctx := inTime(t, 10*time.Second)
		if _, err := p.Send(ctx, Record{Topic: "orders"}); err != nil {
			t.Fatal(err)
		}
		status := map[string]int{reasonGap: 503, reasonStale: 409}[reason]
		once := true
		f.mu.Lock()
		f.before = func(int, string, int) fakeAct {
			if once {
				once = false
				return fakeAct{refuse: status, reason: reason}
			}
			return fakeAct{}
		}
		f.mu.Unlock()
		if _, err := p.Send(ctx, Record{Topic: "orders"}); err != nil {
			t.Errorf("%s: %v", reason, err)
		}
		if n := len(f.records("orders")); n != 2 {
			t.Errorf("%s: %d records", reason, n)
		}
	}
}

func TestSequencesAndEpochsDoNotRunOut(t *testing.T) {
	for _, epoch := range []int16{0, math.MaxInt16 - 1} {
		f := newProduceFake(t, 1)
		f.create("orders", 1)
		p := newTestProducer(t, f, ProducerConfig{})
		send := func() {
			if _, err := p.Send(inTime(t, 10*time.Second), Record{Topic: "orders"}); err != nil {
				t.Fatal(err)
			}
		}
		send()
		p.mu.Lock()
		q := p.topics["orders"].queues[0]
		id := newProducerID()
		q.producer, q.epoch, q.sequence = id, epoch, maxSequence-1
		p.mu.Unlock()
		for range 4 {
			send()
		}

		p.mu.Lock()
		hasNextEpoch := q.producer == id && q.epoch == 1
		hasNextID := q.producer != id && q.epoch == 0
		isRenewed := hasNextEpoch
		if epoch > 0 {
			isRenewed = hasNextID
		}
		if stored := len(f.records("orders")); stored != 5 || q.sequence != 2 || !isRenewed {
			t.Errorf("from epoch %d: %d records, epoch %d, sequence %d", epoch, stored, q.epoch, q.sequence)
		}
		p.mu.Unlock()
	}
}

func TestProducerForgetsUnusedTopics(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f, client := newBubbleFake(t)
		p, err := client.Producer(ProducerConfig{})
		if err != nil {
			t.Fatal(err)
		}
		send := func(topic string) {
			if _, err := p.Send(t.Context(), Record{Topic: topic}); err != nil {
				t.Fatal(err)
			}
		}
		f.create("lasting", 1)
		for day := range 10 {
			topic := fmt.Sprint("day-", day)
			f.create(topic, 1)
			send(topic)
			send("lasting")
			time.Sleep(topicSweepInterval)
		}
		p.mu.Lock()
		kept := len(p.topics)
		lasting := p.topics["lasting"].queues[0].accepted
		p.mu.Unlock()
		if kept != 3 || lasting != 10 {
			t.Errorf("the producer has %d topics, and knows %d records of the lasting one; want 3 and 10", kept, lasting)
		}
		send("day-0")
		if stored := len(f.records("day-0")); stored != 2 {
			t.Errorf("a forgotten topic has %d records, want 2: its first sequence is no duplicate", stored)
		}
	})
}

func TestOnlyPinnedTopicIDsAreKeptWithoutBound(t *testing.T) {
	for _, pinned := range []bool{false, true} {
		c := &Client{cfg: Config{PinTopics: pinned}, identity: identity{topics: map[string]string{}}}
		for i := range 2 * maxObservedTopics {
			if err := c.observeTopic(fmt.Sprint("topic-", i), "id"); err != nil {
				t.Fatal(err)
			}
		}
		if keptAll := len(c.identity.topics) == 2*maxObservedTopics; keptAll != pinned {
			t.Errorf("with PinTopics %v, the client has %d ids", pinned, len(c.identity.topics))
		}
	}
}

// A broker that takes connections and does not answer holds nothing up once others say that it leads no longer.
func TestALeaderThatHangsIsLeft(t *testing.T) {
	integration.Test(t)
	t.Parallel()
	f := newProduceFake(t, 3)
	f.create("orders", 1)
	p := newTestProducer(t, f, ProducerConfig{})
	ctx := inTime(t, 20*time.Second)
	f.mu.Lock()
	f.topics["orders"].leaders[0] = 1
	f.mu.Unlock()
	if _, err := p.Send(ctx, Record{Topic: "orders"}); err != nil {
		t.Fatal(err)
	}
	f.mu.Lock()
	f.before = func(broker int, _ string, _ int) fakeAct {
		if broker == 1 {
			f.topics["orders"].leaders[0] = 2
			return fakeAct{hang: time.Minute}
		}
		return fakeAct{}
	}
	f.mu.Unlock()
	start := time.Now()
	if _, err := p.Send(ctx, Record{Topic: "orders"}); err != nil {
		t.Fatal(err)
	}
	if d := time.Since(start); d > 6*time.Second {
		t.Errorf("it took %s", d)
	}
}

func TestKeylessRecordsSpread(t *testing.T) {
	f := newProduceFake(t, 3)
	f.create("orders", 6)
	p := newTestProducer(t, f, ProducerConfig{BatchBytes: 1000})
	for range 600 {
		if err := p.SendAsync(t.Context(), Record{Topic: "orders", Value: make([]byte, 90)}, nil); err != nil {
			t.Fatal(err)
		}
	}
	if err := p.Flush(inTime(t, 10*time.Second)); err != nil {
		t.Fatal(err)
	}
	for q, log := range f.topics["orders"].logs {
		if len(log) < 20 {
			t.Errorf("partition %d has %d of 600 records", q, len(log))
		}
	}
}

func TestLinger(t *testing.T) {
	f := newProduceFake(t, 1)
	f.create("orders", 1)
	p := newTestProducer(t, f, ProducerConfig{Linger: time.Hour, Timeout: 2 * time.Hour})
	if _, err := p.c.topic(t.Context(), "orders"); err != nil {
		t.Fatal(err)
	}
	for range 10 {
		if err := p.SendAsync(t.Context(), Record{Topic: "orders"}, nil); err != nil {
			t.Fatal(err)
		}
	}
	if err := p.Flush(inTime(t, 10*time.Second)); err != nil {
		t.Fatal(err)
	}
	if f.batches != 1 || len(f.records("orders")) != 10 {
		t.Errorf("%d batches of %d records", f.batches, len(f.records("orders")))
	}
	for range 5 {
		if err := p.SendAsync(t.Context(), Record{Topic: "orders"}, nil); err != nil {
			t.Fatal(err)
		}
	}
	if err := p.Close(inTime(t, 10*time.Second)); err != nil || len(f.records("orders")) != 15 {
		t.Errorf("close: %v, %d records", err, len(f.records("orders")))
	}
}

func TestClose(t *testing.T) {
	f := newProduceFake(t, 1)
	f.create("orders", 1)
	f.before = func(int, string, int) fakeAct { return fakeAct{hang: time.Minute} }
	for name, end := range map[string]func(p *Producer){
		"of the producer": func(p *Producer) {
			ctx, cancel := context.WithTimeout(t.Context(), 20*time.Millisecond)
			defer cancel()
			if err := p.Close(ctx); !errors.Is(err, context.DeadlineExceeded) {
				t.Errorf("close: %v", err)
			}
		},
		"of the client": func(p *Producer) { _ = p.c.Close() },
	} {
		p := newTestProducer(t, f, ProducerConfig{MaxBuffered: 200})
		var errs []error
		var mu sync.Mutex
		note := func(_ Receipt, err error) {
			mu.Lock()
			defer mu.Unlock()
			errs = append(errs, err)
		}
		for range 3 {
			if err := p.SendAsync(t.Context(), Record{Topic: "orders"}, note); err != nil {
				t.Fatal(err)
			}
		}
		waits := make(chan error)
		go func() { waits <- p.SendAsync(t.Context(), Record{Topic: "orders", Value: make([]byte, 150)}, note) }()
		awaitThat(t, "a send waits for room", func() bool {
			p.mu.Lock()
			defer p.mu.Unlock()
			return len(p.buffer.waiting) == 1
		})
		end(p)
		if err := <-waits; !errors.Is(err, ErrClosed) {
			t.Errorf("%s: the send that waited: %v", name, err)
		}
		if err := p.SendAsync(t.Context(), Record{Topic: "orders"}, note); !errors.Is(err, ErrClosed) {
			t.Errorf("%s: a send afterwards: %v", name, err)
		}
		if len(errs) != 3 || !errors.Is(errs[0], ErrClosed) {
			t.Errorf("%s: answers %v", name, errs)
		}
		_ = p.Close(t.Context())
		_ = p.c.Close()
	}
}
