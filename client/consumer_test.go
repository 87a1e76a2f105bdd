package client

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"runtime"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"
)

// ledger is what members of a group have consumed.
type ledger struct {
	t    testing.TB
	mu   sync.Mutex
	next map[TopicPartition]int64 // all below was consumed
	seen map[string]int
}

func newLedger(f *groupFake) *ledger {
	l := &ledger{t: f.t, next: map[TopicPartition]int64{}, seen: map[string]int{}}
	f.moved = func(tp TopicPartition, offset int64) {
		l.mu.Lock()
		defer l.mu.Unlock()
		if offset > l.next[tp] {
			l.t.Errorf("%s/%d is committed up to %d, and consumed up to %d", tp.Topic, tp.Partition, offset, l.next[tp])
		}
	}
	return l
}

func (l *ledger) consume(r *Record) {
	l.mu.Lock()
	defer l.mu.Unlock()
	tp := TopicPartition{r.Topic, r.Partition}
	if r.Offset > l.next[tp] {
		l.t.Errorf("%s/%d: offset %d comes, and %d did not", tp.Topic, tp.Partition, r.Offset, l.next[tp])
	}
	l.next[tp] = max(l.next[tp], r.Offset+1)
	l.seen[string(r.Value)]++
}

func (l *ledger) count() int {
	l.mu.Lock()
	defer l.mu.Unlock()
	return len(l.seen)
}

func (f *groupFake) consumer(c *Client, change ...func(*ConsumerConfig)) *Consumer {
	f.t.Helper()
	cfg := ConsumerConfig{Group: "g", Topics: []string{"t"}, StartAt: Earliest, MaxWait: 100 * time.Millisecond}
	for _, fn := range change {
		fn(&cfg)
	}
	k, err := c.Consumer(cfg)
	if err != nil {
		f.t.Fatal(err)
	}
	return k
}

// some polls until there are records.
func some(t *testing.T, k *Consumer, most int) []*Record {
	t.Helper()
	for ctx := inTime(t, 10*time.Second); ; {
		if list, err := k.Poll(ctx, most); err != nil {
			t.Fatal(err)
		} else if len(list) > 0 {
			return list
		}
	}
}

func (f *groupFake) fill(topic string, partitions, records int) (total int) {
	for p := range partitions {
		var values []string
		for i := range records {
			values = append(values, fmt.Sprintf("%s/%d@%d", topic, p, i))
		}
		f.produce(topic, int32(p), values...)
	}
	return partitions * records
}

// take consumes until n different records were seen.
func (l *ledger) take(k *Consumer, n int) {
	l.t.Helper()
	for r, err := range k.Records(inTime(l.t, 20*time.Second)) {
		if err != nil {
			l.t.Fatalf("%v, with %d records of %d", err, l.count(), n)
		}
		l.consume(r)
		if l.count() == n {
			return
		}
	}
}

// All records come once, in order, straight from three brokers and through one address, and are committed when the consumer is
// closed: but for the last one, which nobody said was done with.
func TestConsumerTakesAll(t *testing.T) {
	for name, via := range map[string]Via{"direct": Direct, "through one": Through} {
		t.Run(name, func(t *testing.T) {
			f := newGroupFake(t, 3)
			l := newLedger(f)
			f.create("t", 6)
			n := f.fill("t", 6, 50)
			k := f.consumer(f.client(func(c *Config) { c.Via = via }))
			l.take(k, n)
			for v, times := range l.seen {
				if times != 1 {
					t.Errorf("%s came %d times", v, times)
				}
			}
			if err := k.Close(inTime(t, 5*time.Second)); err != nil {
				t.Fatal(err)
			}
			if got := f.committed("t"); got != int64(n-1) {
				t.Errorf("%d are committed, want %d", got, n-1)
			}
			if len(f.members) != 0 {
				t.Errorf("members are left: %v", f.members)
			}
		})
	}
}

// A poll that waits brings the ack of what was consumed before: nobody waits for it.
func TestConsumedRecordsAreAckedAtOnce(t *testing.T) {
	f := newGroupFake(t, 1)
	l := newLedger(f)
	f.create("t", 1)
	k := f.consumer(f.client(), func(c *ConsumerConfig) { c.MaxWait = 20 * time.Second })
	defer k.Close(context.Background())
	got := make(chan string)
	go func() {
		for r, err := range k.Records(t.Context()) {
			if err != nil {
				return
			}
			l.consume(r)
			got <- string(r.Value)
		}
	}()
	for i := range 5 {
		f.produce("t", 0, fmt.Sprint("v", i))
		if v := <-got; v != fmt.Sprint("v", i) {
			t.Fatalf("got %s", v)
		}
		awaitThat(t, "the record is committed", func() bool { return f.committed("t") == int64(i+1) })
	}
}

// With manual commits reading goes on however much is not committed; a commit covers what it names and nothing else, and what
// was not committed comes again after a crash.
func TestManualCommit(t *testing.T) {
	for name, via := range map[string]Via{"direct": Direct, "through one": Through} {
		t.Run(name, func(t *testing.T) {
			f := newGroupFake(t, 2)
			l := newLedger(f)
			f.create("t", 2)
			n := f.fill("t", 2, 500)
			c := f.client(func(c *Config) { c.Via = via })
			manual := func(c *ConsumerConfig) { c.Commit = ManualCommit; c.ID = "me" }
			k := f.consumer(c, manual)
			var first, last *Record
			for r, err := range k.Records(inTime(t, 20*time.Second)) {
				if err != nil {
					t.Fatal(err)
				}
				l.consume(r)
				if r.Partition == 1 && r.Offset == 99 {
					first = r
				}
				if last = r; l.count() == n {
					break
				}
			}
			if got := f.committed("t"); got != 0 {
				t.Fatalf("%d are committed by nobody", got)
			}
			ctx := inTime(t, 5*time.Second)
			if err := k.Commit(ctx, first); err != nil {
				t.Fatal(err)
			}
			if got := f.committed("t"); got != 100 {
				t.Fatalf("%d are committed, want the 100 of one partition", got)
			}
			if err := k.Commit(ctx); err != nil {
				t.Fatal(err)
			}
			if got := f.committed("t"); got != int64(n) {
				t.Fatalf("%d are committed, want %d", got, n)
			}
			if err := k.Commit(ctx, last, first); err != nil {
				t.Errorf("once more: %v", err)
			}
			f.produce("t", 0, "x", "y")
			l.take(k, n+1)
			c.Close() // a crash: the broker notices
			f.do(func() { f.leave("me") })
			k2 := f.consumer(f.client(), manual, func(c *ConsumerConfig) { c.ID = "other" })
			again := 0
			for r, err := range k2.Records(inTime(t, 20*time.Second)) {
				if err != nil {
					t.Fatal(err)
				}
				l.consume(r)
				if again++; string(r.Value) == "y" {
					break
				}
			}
			if again != 2 {
				t.Errorf("%d records came, want x again and y", again)
			}
			if got := f.committed("t"); got != int64(n) {
				t.Errorf("%d are committed, want %d", got, n)
			}
			k2.Close(ctx)
		})
	}
}

// Poll: the next call says that the records are consumed.
func TestPoll(t *testing.T) {
	f := newGroupFake(t, 1)
	l := newLedger(f)
	f.create("t", 1)
	f.fill("t", 1, 20)
	k := f.consumer(f.client())
	ctx := inTime(t, 20*time.Second)
	for l.count() < 20 {
		list, err := k.Poll(ctx, 8)
		if err != nil || len(list) > 8 {
			t.Fatalf("%d records, %v", len(list), err)
		}
		if got, consumed := f.committed("t"), l.count(); got > int64(consumed) {
			t.Fatalf("%d are committed, and the caller had %d before this call", got, consumed)
		}
		for _, r := range list {
			l.consume(r)
		}
	}
	began := time.Now()
	if list, err := k.Poll(ctx, 1); len(list) != 0 || err != nil || time.Since(began) < 90*time.Millisecond {
		t.Errorf("at the end: %v, %v after %v", list, err, time.Since(began))
	}
	awaitThat(t, "all is committed", func() bool { return f.committed("t") == 20 })
	if _, err := k.Poll(ctx, 0); !errors.Is(err, ErrInvalid) {
		t.Errorf("no records: %v", err)
	}
	if err := k.Close(ctx); err != nil {
		t.Error(err)
	}
	if _, err := k.Poll(ctx, 1); !errors.Is(err, ErrClosed) {
		t.Errorf("closed: %v", err)
	}
	for range k.Records(ctx) {
		t.Error("a closed consumer has records")
	}
}

// Members that come take partitions over, and are told; what the loser had in hand comes again at the new owner.
func TestRebalance(t *testing.T) {
	f := newGroupFake(t, 3)
	f.create("t", 6)
	var mu sync.Mutex
	var told []string
	note := func(id string) func(*ConsumerConfig) {
		return func(c *ConsumerConfig) {
			c.ID = id
			c.OnAssigned = func(list []TopicPartition) {
				mu.Lock()
				defer mu.Unlock()
				told = append(told, fmt.Sprint(id, "+", len(list)))
			}
			c.OnLost = func(list []TopicPartition) {
				mu.Lock()
				defer mu.Unlock()
				told = append(told, fmt.Sprint(id, "-", len(list)))
			}
		}
	}
	heard := func(want string) func() bool {
		return func() bool {
			mu.Lock()
			defer mu.Unlock()
			return slices.Contains(told, want)
		}
	}
	a := f.consumer(f.client(), note("a"))
	awaitThat(t, "a has all", heard("a+6"))
	b := f.consumer(f.client(), note("b"))
	awaitThat(t, "a lost half", heard("a-3"))
	awaitThat(t, "b has half", heard("b+3"))
	if got, want := append(a.Assignment(), b.Assignment()...), 6; len(got) != want {
		t.Errorf("%v", got)
	}
	if err := b.Close(inTime(t, 5*time.Second)); err != nil {
		t.Error(err)
	}
	awaitThat(t, "a has them back", heard("a+3"))
	a.Close(inTime(t, 5*time.Second))
}

// An application may discard its records in OnLost, so none of them may be committed afterwards.
func TestOnLostPreventsCommits(t *testing.T) {
	f := newGroupFake(t, 1)
	f.create("t", 2)
	f.fill("t", 2, 1)
	lost := make(chan []TopicPartition, 2)
	a := f.consumer(f.client(), func(c *ConsumerConfig) {
		c.ID, c.Commit, c.OnLost = "a", ManualCommit, func(list []TopicPartition) { lost <- list }
	})
	held := map[int32]*Record{}
	for len(held) < 2 {
		r := some(t, a, 1)[0]
		held[r.Partition] = r
	}
	awaitThat(t, "a has both", func() bool { return len(a.Assignment()) == 2 })
	b := f.consumer(f.client(), func(c *ConsumerConfig) { c.ID = "b" })
	for ctx := inTime(t, 10*time.Second); len(lost) == 0; {
		if _, err := a.Poll(ctx, 1); err != nil {
			t.Fatal(err)
		}
	}
	if err := a.Commit(inTime(t, 5*time.Second), held[(<-lost)[0].Partition]); !errors.Is(err, ErrNotWritten) {
		t.Errorf("the commit of a lost record gave %v", err)
	}
	f.do(func() {
		if body := f.last["/v1/consumer/commit"]; strings.Contains(body, "positions") {
			t.Errorf("the broker was asked to commit %s", body)
		}
	})
	a.Close(inTime(t, 5*time.Second))
	b.Close(inTime(t, 5*time.Second))
}

// What does not pass by itself ends the records with an error; settings that cannot be are refused.
func TestConsumerRefusals(t *testing.T) {
	f := newGroupFake(t, 1)
	f.create("t", 1)
	c := f.client()
	for want, cfg := range map[string]ConsumerConfig{
		"Group":   {Topics: []string{"t"}},
		"Topics":  {Group: "g"},
		"topic":   {Group: "g", Topics: []string{"a b"}},
		"ID":      {Group: "g", Topics: []string{"t"}, ID: "a\n"},
		"StartAt": {Group: "g", Topics: []string{"t"}, StartAt: 7},
		"Commit":  {Group: "g", Topics: []string{"t"}, Commit: 7},
		"MaxWait": {Group: "g", Topics: []string{"t"}, MaxWait: time.Minute},
	} {
		if _, err := c.Consumer(cfg); !errors.Is(err, ErrInvalid) || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v", want, err)
		}
	}
	f.fault = func(_ int, r *http.Request) string {
		if strings.HasSuffix(r.URL.Path, "register") {
			return "409"
		}
		return ""
	}
	k := f.consumer(c)
	for r, err := range k.Records(inTime(t, 5*time.Second)) {
		if r != nil || !isStatus(err, http.StatusConflict) {
			t.Errorf("%v, %v", r, err)
		}
	}
	k.Close(inTime(t, 5*time.Second))
}

// Nack and Seek say what the brokers expect; a seek drops what was fetched before.
func TestNackAndSeek(t *testing.T) {
	f := newGroupFake(t, 2)
	f.create("t", 2)
	n := f.fill("t", 2, 40)
	k := f.consumer(f.client())
	ctx := inTime(t, 20*time.Second)
	list := some(t, k, 1)
	if err := k.Nack(ctx, list[0], NackOptions{Delay: 1500 * time.Millisecond, Reason: "away"}); err != nil {
		t.Fatal(err)
	}
	f.mu.Lock()
	body := f.last["/v1/consumer/nack"]
	f.mu.Unlock()
	for _, want := range []string{`"ack":"`, fmt.Sprintf(`"records":[{"topic":"t","partition":%d,"offset":0}]`, list[0].Partition), `"delay":"1500ms"`, `"reason":"away"`} {
		if !strings.Contains(body, want) {
			t.Errorf("%s is not in %s", want, body)
		}
	}
	if err := k.Nack(ctx, &Record{Topic: "t", Offset: 1000}, NackOptions{}); !errors.Is(err, ErrNotWritten) {
		t.Errorf("what is not in hand: %v", err)
	}
	seen := map[string]int{string(list[0].Value): 1}
	for len(seen) < n {
		list, err := k.Poll(ctx, 10)
		if err != nil {
			t.Fatal(err)
		}
		for _, r := range list {
			seen[string(r.Value)]++
		}
	}
	if err := k.Seek(ctx, "t", ToEarliest()); err != nil {
		t.Fatal(err)
	}
	clear(seen)
	for len(seen) < n {
		list, err := k.Poll(ctx, 10)
		if err != nil {
			t.Fatalf("%v, with %d of %d", err, len(seen), n)
		}
		for _, r := range list {
			seen[string(r.Value)]++
		}
	}
	if err := k.Seek(ctx, "other", ToEarliest()); !errors.Is(err, ErrInvalid) {
		t.Errorf("another topic: %v", err)
	}
	k.Close(ctx)
}

// Workers that commit what is done, each for itself, may overtake each other: nobody hears of an error, and no record comes again.
func TestCommitsOfManyGoroutinesDoNotFailEachOther(t *testing.T) {
	f := newGroupFake(t, 1)
	l := newLedger(f)
	f.create("t", 2)
	n := f.fill("t", 2, 60)
	var under, most atomic.Int32
	f.fault = func(_ int, r *http.Request) string {
		if r.URL.Path == "/v1/consumer/commit" {
			most.Store(max(most.Load(), under.Add(1)))
			runtime.Gosched()
			under.Add(-1)
		}
		return ""
	}
	k := f.consumer(f.client(), func(c *ConsumerConfig) { c.Commit = ManualCommit })
	var workers sync.WaitGroup
	for r, err := range k.Records(inTime(t, 20*time.Second)) {
		if err != nil {
			t.Fatal(err)
		}
		l.consume(r)
		workers.Go(func() {
			if err := k.Commit(t.Context(), r); err != nil {
				t.Error(err)
			}
		})
		if l.count() == n {
			break
		}
	}
	workers.Wait()
	if got := f.committed("t"); got != int64(n) {
		t.Errorf("%d are committed, want %d", got, n)
	}
	for v, times := range l.seen {
		if times != 1 {
			t.Errorf("%s came %d times", v, times)
		}
	}
	if most.Load() > 2 {
		t.Errorf("%d commits were under way for 2 partitions", most.Load())
	}
	if err := k.Close(inTime(t, 5*time.Second)); err != nil {
		t.Error(err)
	}
}

// A consumer of hundreds of topics does not ask about each of them before it begins.
func TestConsumingBeginsBeforeTheTopicsAreLookedUp(t *testing.T) {
	f := newGroupFake(t, 3)
	l := newLedger(f)
	f.create("t", 6)
	n := f.fill("t", 6, 5)
	begun := make(chan struct{})
	f.fault = func(_ int, r *http.Request) string {
		if strings.HasPrefix(r.URL.Path, "/v1/topics/") {
			<-begun
		}
		return ""
	}
	k := f.consumer(f.client())
	l.take(k, n)
	close(begun)
	if err := k.Close(inTime(t, 5*time.Second)); err != nil {
		t.Error(err)
	}
}

// canceledLate is a context whose cancellation is visible, but has not reached its children yet.
type canceledLate struct{ context.Context }

func (canceledLate) Err() error { return context.Canceled }

func TestPollReportsACancellationThatComesWithMaxWait(t *testing.T) {
	f := newGroupFake(t, 1)
	f.create("t", 1)
	k := f.consumer(f.client())
	_, err := k.Poll(canceledLate{context.Background()}, 1)
	if !errors.Is(err, context.Canceled) {
		t.Errorf("Poll returned %v, want the error of its context", err)
	}
}
