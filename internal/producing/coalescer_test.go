package producing

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"runtime"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/google/uuid"
	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/testutil"
	"github.com/rs/zerolog"
	"github.com/skeinmq/skein/internal/core/recordbatch"
	"github.com/skeinmq/skein/internal/core/token"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/data"
	"github.com/skeinmq/skein/internal/producing/fixture"
	"github.com/skeinmq/skein/internal/transport/ingest"
	"github.com/skeinmq/skein/internal/transport/polar"
	"github.com/skeinmq/skein/internal/transport/producehttp"
	"pgregory.net/rapid"
)

func writeOf(topic topology.Topic, p topology.Partition, values ...string) *write {
	w := &write{destination: destinationIn(&topic, p), requests: 1, now: 1000}
	for _, v := range values {
		w.records = append(w.records, recordbatch.Record{Timestamp: 1000, Value: []byte(v)})
	}
	w.bytes = bytesOf(w.records)
	return w
}

func TestRequestsOneAfterTheOtherNeverShareABatch(t *testing.T) { // docs/internals/wire.md 0.13
	r := runCoalescer(t, CoalescerConfig{})
	for i := range 5 {
		offset, err := r.putOne(t, fixture.TopicA, 3, fmt.Sprint(i))
		if err != nil || offset != topology.Offset(i) {
			t.Fatalf("record %d got offset %d, %v", i, offset, err)
		}
	}
	if n := r.store.BatchCount(fixture.TopicA); n != 5 {
		t.Errorf("%d chunks, want 5", n)
	}
	if got := r.store.Values(t, fixture.TopicA)[3]; !slices.Equal(got, []string{"0", "1", "2", "3", "4"}) {
		t.Errorf("log holds %q", got)
	}
}

func TestGroupCommitFillsWhileAnotherIsWritten(t *testing.T) { // docs/internals/producing.md, group commits
	store, g := fixture.NewStore(), fixture.NewGate(t)
	store.Before = g.Before
	r := runCoalescer(t, CoalescerConfig{Replicator: fixture.Replicate(store)})
	writes := []*write{writeOf(fixture.TopicA, 1, "first")}
	if err := r.put(writes[0]); err != nil {
		t.Fatal(err)
	}
	<-g.Entered
	for i := range 6 { // two logs, three requests each
		w := writeOf(fixture.TopicA, topology.Partition(i%2), fmt.Sprint(i))
		writes = append(writes, w)
		if err := r.put(w); err != nil {
			t.Fatal(err)
		}
	}
	select {
	case <-writes[1].span.done():
		t.Fatal("answered before its round was committed")
	default:
	}
	close(g.Open)
	for _, w := range writes {
		<-w.span.done()
		if err := w.span.err(); err != nil {
			t.Fatal(err)
		}
	}
	if n := r.store.BatchCount(fixture.TopicA); n != 3 {
		t.Errorf("%d chunks, want 3: one of the first round, one for each log of the second", n)
	}
	want := map[topology.Partition][]string{0: {"0", "2", "4"}, 1: {"first", "1", "3", "5"}}
	if got := r.store.Values(t, fixture.TopicA); fmt.Sprint(got) != fmt.Sprint(want) {
		t.Errorf("logs hold %v, want %v", got, want)
	}
	for i, want := range []topology.Offset{0, 0, 1, 1, 2, 2, 3} {
		if got := writes[i].span.offset(); got != want {
			t.Errorf("write %d has offset %d, want %d", i, got, want)
		}
	}
}

// Producers that each wait for their answers, many records in several partitions: all stored once, in order, with the
// offsets that were answered.
func TestOrderAndOffsets(t *testing.T) {
	checkOrder(t, runCoalescer(t, CoalescerConfig{BatchBytes: 2 << 10, Linger: 50 * time.Microsecond}))
}

// The ring changes all the time: other pipelines take over, and the records of a log stay in order.
func TestOrderWhileTheRingChanges(t *testing.T) {
	r := runCoalescer(t, CoalescerConfig{BatchBytes: 2 << 10, Linger: 50 * time.Microsecond})
	resized, seen := 0, map[*pipeline]bool{}
	r.store.Before = func([]*data.Append) {
		resized++ // the store commits one group commit at a time
		for _, l := range r.pipelines.Load().all {
			seen[l] = true
		}
		ring := token.Ranges(1 + resized*5%7)
		r.SetRanges(ring)
		// SetRanges drops a ring that the next one supersedes, so hold the commit until this one is in use.
		for !slices.Equal(r.pipelines.Load().ranges, ring) {
			runtime.Gosched()
		}
	}
	checkOrder(t, r)
	if made := len(seen); made < 20 {
		t.Errorf("%d pipelines were made: the ring has hardly changed", made)
	}
}

// checkOrder has several producers write at once, and checks where their records are.
func checkOrder(t *testing.T, r *testCoalescer) {
	t.Helper()
	type place struct {
		p      topology.Partition
		offset topology.Offset
	}
	var mu sync.Mutex
	answered := map[place]string{}
	var wg sync.WaitGroup
	for producer := range 8 {
		wg.Go(func() {
			for i := range 60 {
				p := topology.Partition((producer + i) % 3)
				values := numbered(fmt.Sprintf("%d/%03d/%s/", producer, i, strings.Repeat("x", i*7)), 1+i%5)
				w := writeOf(fixture.TopicA, p, values...)
				if err := r.put(w); err != nil {
					t.Error(err)
					return
				}
				if i%4 == 0 { // the others are pipelined
					<-w.span.done()
				}
				defer func() {
					<-w.span.done()
					mu.Lock()
					defer mu.Unlock()
					for j, v := range values {
						answered[place{p, w.span.offset() + topology.Offset(j)}] = v
					}
				}()
			}
		})
	}
	wg.Wait()
	last := map[string]string{} // by partition and producer
	n := 0
	for p, values := range r.store.Values(t, fixture.TopicA) {
		for offset, v := range values {
			n++
			if answered[place{p, topology.Offset(offset)}] != v {
				t.Fatalf("partition %d offset %d holds %.20q, which was answered elsewhere", p, offset, v)
			}
			key := fmt.Sprint(p, v[0])
			if last[key] >= v {
				t.Fatalf("partition %d: %.20q comes after %.20q", p, v, last[key])
			}
			last[key] = v
		}
	}
	if n != len(answered) || n != 8*60*3 {
		t.Errorf("%d records stored, %d answered, want %d", n, len(answered), 8*60*3)
	}
	if used := r.budget.Used(); used != 0 {
		t.Errorf("%d bytes of the budget are held at rest", used)
	}
}

func TestBatchesCloseAtTheirSize(t *testing.T) {
	store, g := fixture.NewStore(), fixture.NewGate(t)
	store.Before = g.Before
	r := runCoalescer(t, CoalescerConfig{Replicator: fixture.Replicate(store), BatchBytes: 1000, SealerThreads: 1})
	if err := r.put(writeOf(fixture.TopicA, 0, "opens the gate")); err != nil {
		t.Fatal(err)
	}
	<-g.Entered
	long := strings.Repeat("y", 5000)
	values := append(append(numbered(strings.Repeat("x", 300), 10), long), numbered("z", 3)...)
	w := writeOf(fixture.TopicA, 0, values...)
	if err := r.put(w); err != nil {
		t.Fatal(err)
	}
	close(g.Open)
	<-w.span.done()
	if got := r.store.Values(t, fixture.TopicA)[0][1:]; !slices.Equal(got, values) {
		t.Errorf("stored %.100q", got)
	}
	var sizes []int32
	for _, c := range store.Logs[fixture.TopicA.Log(0)][1:] {
		h, _ := recordbatch.ParseHeader(c)
		sizes = append(sizes, h.Records)
	}
	if want := []int32{3, 3, 3, 1, 1, 3}; !slices.Equal(sizes, want) || w.span.batches != len(want) {
		t.Errorf("chunks of %v records, span of %d chunks; want %v", sizes, w.span.batches, want)
	}
}

func TestGroupCommitsAreBounded(t *testing.T) {
	store, g := fixture.NewStore(), fixture.NewGate(t)
	store.Before = g.Before
	r := runCoalescer(t, CoalescerConfig{Replicator: fixture.Replicate(store), CommitBytes: 1000})
	if err := r.put(writeOf(fixture.TopicA, 0, "opens the gate")); err != nil {
		t.Fatal(err)
	}
	<-g.Entered
	var last *write
	for range 10 {
		last = writeOf(fixture.TopicA, 0, strings.Repeat("x", 400))
		if err := r.put(last); err != nil {
			t.Fatal(err)
		}
	}
	close(g.Open)
	<-last.span.done()
	if n := len(store.Commits); n != 1+4 { // three requests pass 1000 bytes
		t.Errorf("%d rounds, want 5", n)
	}
	if got := last.span.offset(); got != 10 {
		t.Errorf("the last record has offset %d, want 10", got)
	}
}

func TestKeylessStayForABatchAndRotate(t *testing.T) { // docs/internals/producing.md; docs/internals/wire.md 7.1
	store, g := fixture.NewStore(), fixture.NewGate(t)
	r := runCoalescer(t, CoalescerConfig{Replicator: fixture.Replicate(store), BatchBytes: 1000})
	one := func(values ...string) *write {
		w := writeOf(fixture.TopicA, 0, values...)
		w.log, w.start = topology.LogID{}, 0
		if err := r.putKeyless(w, &fixture.TopicA); err != nil {
			t.Fatal(err)
		}
		return w
	}
	// One after the other: each in another partition, all partitions in turn.
	var first topology.Partition
	for i := range 24 {
		w := one("x")
		<-w.span.done()
		if i == 0 {
			first = w.log.Partition
		}
		if want := (first + topology.Partition(i)) % 12; w.log.Partition != want {
			t.Fatalf("request %d went to partition %d, want %d", i, w.log.Partition, want)
		}
	}
	// At once: together until the batch closes.
	store.Before = g.Before
	one("opens the gate")
	<-g.Entered
	var parts []topology.Partition
	var last *write
	for range 7 {
		last = one(strings.Repeat("x", 400))
		parts = append(parts, (last.log.Partition-first+12)%12)
	}
	close(g.Open)
	<-last.span.done()
	if want := []topology.Partition{1, 1, 1, 2, 2, 2, 3}; !slices.Equal(parts, want) {
		t.Errorf("went to %v, want %v: a chunk takes two and closes when the third comes", parts, want)
	}
	// Only where this broker leads.
	for p := range topology.Partition(12) {
		if p != 8 {
			r.routes.Set(fixture.TopicA.PartitionToken(p), topology.ErrNotLeader)
		}
	}
	for range 3 {
		w := one("x")
		if <-w.span.done(); w.log.Partition != 8 {
			t.Errorf("went to partition %d, which another broker leads", w.log.Partition)
		}
	}
	r.routes.SetAll(topology.ErrNotLeader)
	if err := r.putKeyless(writeOf(fixture.TopicA, 0, "x"), &fixture.TopicA); !errors.Is(err, topology.ErrNotLeader) {
		t.Errorf("with no partition led: %v", err)
	}
}

func TestOutcomes(t *testing.T) {
	other := fixture.NewTopic("other", 3)
	deleted := fixture.NewTopic("deleted", 3)
	store := fixture.NewStore()
	store.Fail = func(a *data.Append) error {
		switch {
		case a.Log == fixture.TopicA.Log(1):
			return fmt.Errorf("append: %w", topology.ErrDiskFull)
		case a.Log == fixture.TopicA.Log(2):
			return fmt.Errorf("append: %w", topology.ErrOutcomeUnknown)
		default:
			return nil
		}
	}
	r := runCoalescer(t, CoalescerConfig{Replicator: fixture.Replicate(store), Known: func(id uuid.UUID) bool { return id != deleted.ID }})
	r.routes.Set(other.PartitionToken(1), topology.ErrNotLeader)
	for _, c := range []struct {
		name  string
		topic topology.Topic
		p     topology.Partition
		want  error
	}{
		{"written", fixture.TopicA, 0, nil},
		{"disk full", fixture.TopicA, 1, topology.ErrDiskFull},
		{"unknown", fixture.TopicA, 2, topology.ErrOutcomeUnknown},
		{"led elsewhere when the round is cut", other, 1, topology.ErrNotLeader},
		{"topic deleted meanwhile (T3)", deleted, 0, topology.ErrUnknownTopic},
	} {
		if _, err := r.putOne(t, c.topic, c.p, "x"); !errors.Is(err, c.want) {
			t.Errorf("%s: %v, want %v", c.name, err, c.want)
		}
	}
	if got := store.Values(t, other); len(got) != 0 {
		t.Errorf("written without being the leader: %v", got)
	}
}

// A disk that stays full is no line of the log for each second.
func TestFailuresAreLoggedOnceAMinute(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		store := fixture.NewStore()
		store.Fail = func(a *data.Append) error {
			if a.Log == fixture.TopicA.Log(2) {
				return topology.ErrOutcomeUnknown
			}
			return topology.ErrDiskFull
		}
		var log bytes.Buffer
		r := runCoalescer(t, CoalescerConfig{Replicator: fixture.Replicate(store), Logger: zerolog.New(&log)})
		for range 90 {
			_, _ = r.putOne(t, fixture.TopicA, 1, "x")
			_, _ = r.putOne(t, fixture.TopicA, 2, "x")
			time.Sleep(time.Second)
		}
		synctest.Wait()
		for _, kind := range []error{topology.ErrDiskFull, topology.ErrOutcomeUnknown} {
			if n := strings.Count(log.String(), kind.Error()); n != 2 {
				t.Errorf("%q is logged %d times in 90 s, want 2", kind, n)
			}
		}
	})
}

func TestPartOfARequestWrittenIsUnknown(t *testing.T) {
	store := fixture.NewStore()
	n := 0
	store.Fail = func(*data.Append) error {
		if n++; n == 2 {
			return topology.ErrUnavailable
		}
		return nil
	}
	r := runCoalescer(t, CoalescerConfig{Replicator: fixture.Replicate(store), BatchBytes: 100})
	w := writeOf(fixture.TopicA, 0, numbered(strings.Repeat("x", 90), 3)...)
	if err := r.put(w); err != nil {
		t.Fatal(err)
	}
	<-w.span.done()
	err := w.span.err()
	if !errors.Is(err, topology.ErrOutcomeUnknown) || !errors.Is(err, topology.ErrUnavailable) {
		t.Errorf("err is %v, want an unknown outcome that names its reason", err)
	}
}

func TestAppendForInternalLogs(t *testing.T) {
	store := fixture.NewStore()
	internal := false
	store.Before = func(round []*data.Append) { internal = round[0].Internal }
	r := runCoalescer(t, CoalescerConfig{Replicator: fixture.Replicate(store), MemoryBudget: 1, Now: func() time.Time { return time.UnixMilli(77) }})
	log := topology.TopicsTopic.Log(4)
	for i := range 3 {
		records := []recordbatch.Record{{Key: []byte("k"), Value: []byte("v")}, {Timestamp: 5}}
		offset, err := r.Append(t.Context(), log, topology.TopicsTopic.PartitionToken(4), records)
		if err != nil || offset != topology.Offset(2*i) || !internal {
			t.Fatalf("append %d: offset %d, internal %v, %v", i, offset, internal, err)
		}
		if records[0].Timestamp != 0 {
			t.Error("the caller's records were changed")
		}
	}
	got := store.Records(t, log)
	if got[0].Timestamp != 77 || got[1].Timestamp != 5 || got[1].Value != nil || string(got[0].Key) != "k" {
		t.Errorf("stored %+v", got[:2])
	}
	if _, err := r.Append(t.Context(), log, 0, nil); !errors.Is(err, topology.ErrInvalid) {
		t.Errorf("no records: %v", err)
	}
	g := fixture.NewGate(t)
	store.Before = g.Before
	ctx, cancel := context.WithCancel(t.Context())
	go func() {
		<-g.Entered
		cancel()
	}()
	if _, err := r.Append(ctx, log, 0, []recordbatch.Record{{}}); !errors.Is(err, topology.ErrOutcomeUnknown) {
		t.Errorf("given up while it is written: %v", err)
	}
	close(g.Open)
}

func TestRunWritesWhatItHasTaken(t *testing.T) {
	store, g := fixture.NewStore(), fixture.NewGate(t)
	store.Before = g.Before
	r := runCoalescer(t, CoalescerConfig{Replicator: fixture.Replicate(store), CommitBytes: 500})
	var writes []*write
	for i := range 10 {
		w := writeOf(fixture.TopicA, 0, strings.Repeat("x", 200)+fmt.Sprint(i))
		if err := r.put(w); err != nil {
			t.Fatal(err)
		}
		writes = append(writes, w)
	}
	stopped := make(chan struct{})
	go func() {
		r.stop()
		close(stopped)
	}()
	<-g.Entered
	close(g.Open)
	<-stopped
	for i, w := range writes {
		select {
		case <-w.span.done():
		default:
			t.Fatalf("write %d was taken and never answered", i)
		}
	}
	if err := r.put(writeOf(fixture.TopicA, 0, "late")); !errors.Is(err, topology.ErrShuttingDown) {
		t.Errorf("put after Run: %v", err)
	}
	if got := store.Values(t, fixture.TopicA)[0]; len(got) != 10 {
		t.Errorf("%d records stored, want 10", len(got))
	}
}

// slow makes each commit take a millisecond of the bubble's time.
func slow(round []*data.Append) { time.Sleep(time.Millisecond) }

func TestNoLingerWhenIdle(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		store := fixture.NewStore()
		store.Before = slow
		r := runCoalescer(t, CoalescerConfig{Replicator: fixture.Replicate(store)})
		for range 10 { // one at a time
			began := time.Now()
			if _, err := r.putOne(t, fixture.TopicA, 0, "x"); err != nil {
				t.Fatal(err)
			}
			if took := time.Since(began); took != time.Millisecond {
				t.Fatalf("took %s, want no more than the commit", took)
			}
		}
		r.stop()
	})
}

func TestLingerGathersThoseThatComeBack(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		store := fixture.NewStore()
		store.Before = slow
		r := runCoalescer(t, CoalescerConfig{Replicator: fixture.Replicate(store)})
		const clients, requests = 16, 20
		var wg sync.WaitGroup
		began := time.Now()
		for i := range clients {
			wg.Go(func() {
				time.Sleep(time.Duration(i) * 30 * time.Microsecond)
				for range requests {
					if _, err := r.putOne(t, fixture.TopicA, 0, "x"); err != nil {
						t.Error(err)
					}
					time.Sleep(time.Duration(i) * 10 * time.Microsecond) // until it comes back
				}
			})
		}
		wg.Wait()
		if n := len(store.Commits); n > requests+5 {
			t.Errorf("%d rounds for %d requests of each of %d clients: they do not go together", n, requests, clients)
		}
		if took := time.Since(began); took > (requests+5)*1500*time.Microsecond {
			t.Errorf("took %s: the linger is longer than it may be", took)
		}
		r.stop()
	})
}

func TestLingerEndsAfterItsTime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		store := fixture.NewStore()
		store.Before = slow
		r := runCoalescer(t, CoalescerConfig{Replicator: fixture.Replicate(store)})
		a, b := writeOf(fixture.TopicA, 0, "a"), writeOf(fixture.TopicA, 0, "b")
		_ = r.put(a)
		synctest.Wait()
		_ = r.put(b) // two in flight
		<-a.span.done()
		began := time.Now() // now b waits for a's client, in vain
		<-b.span.done()
		if took := time.Since(began); took != 1500*time.Microsecond {
			t.Errorf("took %s, want the linger of 500µs and the commit", took)
		}
		r.stop()
	})
}

func TestBackgroundWritesShareAGroupCommit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		store := fixture.NewStore()
		store.Before = slow
		r := runCoalescer(t, CoalescerConfig{Replicator: fixture.Replicate(store)})
		defer r.stop()
		var writers sync.WaitGroup
		startBackground := func() {
			writers.Go(func() {
				log, start := fixture.TopicA.Log(0), fixture.TopicA.PartitionToken(0)
				if _, err := r.Background().AppendIn(t.Context(), 0, log, start, []recordbatch.Record{{Value: []byte("x")}}); err != nil {
					t.Error(err)
				}
			})
			synctest.Wait()
		}
		for range 4 {
			startBackground()
		}
		writers.Wait()
		if n := len(store.Commits); n != 1 {
			t.Errorf("four background writes took %d group commits, want 1", n)
		}

		time.Sleep(time.Second)
		startBackground()
		began := time.Now()
		if _, err := r.putOne(t, fixture.TopicA, 0, "x"); err != nil {
			t.Fatal(err)
		}
		if took := time.Since(began); took != time.Millisecond {
			t.Errorf("a write behind a background write took %s, want no more than the commit", took)
		}
		writers.Wait()
	})
}

// docs/internals/producing.md: while a range is between generations its requests are held for a bounded time.
func TestHoldBetweenGenerations(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := runCoalescer(t, CoalescerConfig{})
		start := fixture.TopicA.PartitionToken(0)
		r.routes.Set(start, topology.ErrUnavailable)
		began := time.Now()
		if _, err := r.putOne(t, fixture.TopicA, 0, "x"); !errors.Is(err, topology.ErrUnavailable) || isUnknown(err) || time.Since(began) != 4*time.Second {
			t.Errorf("%v after %s, want unavailable after 4s", err, time.Since(began))
		}
		time.AfterFunc(100*time.Millisecond, func() { r.routes.Set(start, nil) })
		began = time.Now()
		if _, err := r.putOne(t, fixture.TopicA, 0, "x"); err != nil || time.Since(began) != 100*time.Millisecond {
			t.Errorf("%v after %s", err, time.Since(began))
		}
		r.stop()
	})
}

func TestCoalescerMetrics(t *testing.T) {
	reg := prometheus.NewPedanticRegistry()
	r := runCoalescer(t, CoalescerConfig{Registerer: reg})
	if _, err := r.putOne(t, fixture.TopicA, 0, "hello"); err != nil {
		t.Fatal(err)
	}
	if _, err := r.Append(t.Context(), topology.TopicsTopic.Log(0), 0, []recordbatch.Record{{Value: []byte("x")}}); err != nil {
		t.Fatal(err)
	}
	r.stop()
	for name, want := range map[string]float64{
		"skein_produce_records_total": 1, "skein_produce_bytes_total": 5, "skein_produce_chunks_total": 2, "skein_produce_held_bytes": 0,
	} {
		families, err := reg.Gather()
		if err != nil {
			t.Fatal(err)
		}
		found := false
		for _, f := range families {
			if f.GetName() != name {
				continue
			}
			found = true
			m := f.GetMetric()[0]
			if got := m.GetCounter().GetValue() + m.GetGauge().GetValue(); got != want {
				t.Errorf("%s is %v, want %v", name, got, want)
			}
		}
		if !found {
			t.Errorf("%s is not exported", name)
		}
	}
	if problems, err := testutil.GatherAndLint(reg); err != nil || len(problems) > 0 {
		t.Errorf("metrics: %v, %v", problems, err)
	}
}

// Whatever mix of sizes and partitions: the log of each partition is what was put, in order, and spans name it.
func TestPutMatchesANaiveLog(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		store := fixture.NewStore()
		c, err := newTestCoalescer(CoalescerConfig{Replicator: fixture.Replicate(store), Router: &fixture.Router{}, BatchBytes: rapid.IntRange(50, 2000).Draw(t, "chunk"),
			CommitBytes: int64(rapid.IntRange(100, 5000).Draw(t, "round"))})
		if err != nil {
			t.Fatal(err)
		}
		naive := map[topology.Partition][][]byte{}
		var writes []*write
		var bases []topology.Offset
		for range rapid.IntRange(1, 30).Draw(t, "requests") {
			p := topology.Partition(rapid.IntRange(0, 2).Draw(t, "partition"))
			w := writeOf(fixture.TopicA, p)
			for range rapid.IntRange(1, 8).Draw(t, "records") {
				v := bytes.Repeat([]byte{byte(len(naive[p]))}, rapid.IntRange(1, 700).Draw(t, "size"))
				w.records = append(w.records, recordbatch.Record{Value: v})
			}
			w.bytes = bytesOf(w.records)
			bases = append(bases, topology.Offset(len(naive[p])))
			for _, r := range w.records {
				naive[p] = append(naive[p], r.Value)
			}
			if err := c.put(w); err != nil {
				t.Fatal(err)
			}
			writes = append(writes, w)
		}
		ctx, cancel := context.WithCancel(context.Background())
		cancel()
		if err := c.Run(ctx); err != nil {
			t.Fatal(err)
		}
		for i, w := range writes {
			if err := w.span.err(); err != nil || w.span.offset() != bases[i] || w.span.records != len(w.records) {
				t.Fatalf("write %d: offset %d, %d records, %v; want %d, %d", i, w.span.offset(), w.span.records, err, bases[i], len(w.records))
			}
		}
		for p, values := range naive {
			var got [][]byte
			for _, batch := range store.Logs[fixture.TopicA.Log(p)] {
				var d recordbatch.Decoder
				records, err := d.Decode(batch)
				if err != nil {
					t.Fatal(err)
				}
				for _, r := range records {
					got = append(got, bytes.Clone(r.Value))
				}
			}
			if !slices.EqualFunc(got, values, bytes.Equal) {
				t.Fatalf("partition %d differs", p)
			}
		}
	})
}

// Many open batches are sealed by several goroutines when the group commit is cut.
func TestSealingIsShared(t *testing.T) {
	store, g := fixture.NewStore(), fixture.NewGate(t)
	store.Before = g.Before
	r := runCoalescer(t, CoalescerConfig{Replicator: fixture.Replicate(store), SealerThreads: 4})
	if err := r.put(writeOf(fixture.TopicA, 0, "opens the gate")); err != nil {
		t.Fatal(err)
	}
	<-g.Entered
	wide := fixture.NewTopic("wide", 48)
	var writes []*write
	for p := range topology.Partition(48) {
		w := writeOf(wide, p, strings.Repeat("x", 2000+int(p)))
		if err := r.put(w); err != nil {
			t.Fatal(err)
		}
		writes = append(writes, w)
	}
	close(g.Open)
	for p, w := range writes {
		<-w.span.done()
		if err := w.span.err(); err != nil {
			t.Fatal(err)
		}
		if got := store.Values(t, wide)[topology.Partition(p)]; len(got) != 1 || len(got[0]) != 2000+p {
			t.Errorf("partition %d holds %d records", p, len(got))
		}
	}
}

// All parts share a registry, as in a broker, and their metrics follow the rules of Prometheus.
func TestMetricsTogether(t *testing.T) {
	reg := prometheus.NewPedanticRegistry()
	d := newTestProducer(t, CoalescerConfig{Registerer: reg}, func(cfg *ProducerConfig) { cfg.Registerer = reg })
	_, err := polar.NewServer(polar.Config{Addr: "127.0.0.1:0", Appender: d.producer, Registerer: reg})
	if err != nil {
		t.Fatal(err)
	}
	f, err := producehttp.NewFastPath(producehttp.FastConfig{Handler: d.handler, Registerer: reg})
	if err != nil || f == nil {
		t.Fatal(err)
	}
	d.do(fixture.Call{Body: "x"})
	ingest.NewCounters(reg, "binary")[ingest.Busy].Inc()
	problems, err := testutil.GatherAndLint(reg)
	if err != nil || len(problems) > 0 {
		t.Errorf("%v, %v", problems, err)
	}
	n, err := testutil.GatherAndCount(reg, "skein_produce_requests_total")
	if err != nil || n != 2*int(ingest.NumOutcomes) {
		t.Errorf("%d series of requests, %v; want one for each outcome of two doors", n, err)
	}
}

func TestTopicStatesAreBounded(t *testing.T) {
	m := topicCache[stickyPartition]{}
	for i := range maxTopicStates + 10 {
		m.of(uuid.NewSHA1(uuid.Nil, fmt.Append(nil, i)))
	}
	if len(m) > maxTopicStates {
		t.Errorf("%d states", len(m))
	}
}
