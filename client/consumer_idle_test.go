package client

import (
	"context"
	"errors"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/skeinmq/skein/internal/base/integration"
)

// told collects what the functions of a configuration are told.
type told struct {
	mu   sync.Mutex
	mine []TopicPartition
}

func (m *told) listen(cfg *ConsumerConfig) {
	cfg.OnAssigned = func(list []TopicPartition) {
		m.mu.Lock()
		defer m.mu.Unlock()
		m.mine = append(m.mine, list...)
	}
	cfg.OnLost = func(list []TopicPartition) {
		m.mu.Lock()
		defer m.mu.Unlock()
		m.mine = slices.DeleteFunc(m.mine, func(tp TopicPartition) bool { return slices.Contains(list, tp) })
	}
}

func (m *told) count() int {
	m.mu.Lock()
	defer m.mu.Unlock()
	return len(m.mine)
}

// A member whose program is stuck does not keep its partitions: another one goes on behind what was consumed. It is a member
// again once it takes records.
func TestAStuckMemberLeavesUntilItTakesRecords(t *testing.T) {
	integration.Test(t)
	f := newGroupFake(t, 3)
	l := newLedger(f)
	f.create("t", 6)
	n := f.fill("t", 6, 20)
	var stuck, other told
	k := f.consumer(f.client(), func(c *ConsumerConfig) { c.ID, c.MaxIdle = "stuck", 200*time.Millisecond }, stuck.listen)
	for range 3 {
		list, err := k.Poll(inTime(t, 10*time.Second), 5)
		if err != nil {
			t.Fatal(err)
		}
		for _, r := range list {
			l.consume(r)
		}
	}
	awaitThat(t, "it is told of partitions", func() bool { return stuck.count() == 6 })
	awaitThat(t, "it leaves", func() bool { f.mu.Lock(); defer f.mu.Unlock(); return len(f.members) == 0 })
	awaitThat(t, "it is told that it has none", func() bool { return stuck.count() == 0 && k.Assignment() == nil })
	k2 := f.consumer(f.client(), func(c *ConsumerConfig) { c.ID = "other" }, other.listen)
	l.take(k2, n)
	if err := k2.Commit(inTime(t, 5*time.Second)); err != nil {
		t.Fatal(err)
	}
	if err := k2.Close(inTime(t, 5*time.Second)); err != nil {
		t.Fatal(err)
	}
	if other.count() != 0 {
		t.Errorf("a closed consumer was not told that it lost %v", other.mine)
	}
	f.produce("t", 3, "late")
	l.take(k, n+1)
	if got := f.members; !slices.Equal(got, []string{"stuck"}) {
		t.Errorf("the members are %v", got)
	}
	if err := k.Close(inTime(t, 5*time.Second)); err != nil {
		t.Fatal(err)
	}
}

// What ended the iteration does not keep Close from saying what was consumed.
func TestCloseWithAContextThatHasEnded(t *testing.T) {
	f := newGroupFake(t, 3)
	l := newLedger(f)
	f.create("t", 3)
	n := f.fill("t", 3, 10)
	k := f.consumer(f.client())
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	for r, err := range k.Records(ctx) {
		if err != nil {
			if !errors.Is(err, context.Canceled) {
				t.Error(err)
			}
			break
		}
		if l.consume(r); l.count() == n {
			cancel() // the record is done with: the iteration goes on
		}
	}
	if err := k.Close(ctx); err != nil {
		t.Fatal(err)
	}
	if got := f.committed("t"); got != int64(n) {
		t.Errorf("%d of %d are committed", got, n)
	}
	if len(f.members) != 0 {
		t.Errorf("members are left: %v", f.members)
	}
}

// A function of the configuration that blocks holds Close up no longer than its context allows.
func TestCloseDoesNotWaitForACallback(t *testing.T) {
	f := newGroupFake(t, 1)
	f.create("t", 1)
	called, release := make(chan struct{}), make(chan struct{})
	k := f.consumer(f.client(), func(c *ConsumerConfig) {
		c.OnAssigned = func([]TopicPartition) {
			close(called)
			<-release
		}
	})
	<-called
	if err := k.Close(inTime(t, 50*time.Millisecond)); !errors.Is(err, context.DeadlineExceeded) {
		t.Errorf("close: %v", err)
	}
	close(release)
	if err := k.Close(inTime(t, 5*time.Second)); err != nil {
		t.Errorf("close again: %v", err)
	}
}

// A client that is closed alone closes its consumers: other members do not wait until the brokers miss them.
func TestAClientThatIsClosedLeavesItsGroups(t *testing.T) {
	f := newGroupFake(t, 3)
	l := newLedger(f)
	f.create("t", 3)
	n := f.fill("t", 3, 10)
	c := f.client()
	k := f.consumer(c)
	l.take(k, n)
	if err := c.Close(); err != nil {
		t.Fatal(err)
	}
	if got := f.committed("t"); got != int64(n-1) || len(f.members) != 0 {
		t.Errorf("%d of %d are committed; members are %v", got, n, f.members)
	}
	if err := k.Close(t.Context()); err != nil {
		t.Errorf("close of the consumer after that: %v", err)
	}
	if _, err := k.Poll(t.Context(), 1); !errors.Is(err, ErrClosed) {
		t.Errorf("poll after that: %v", err)
	}
	if err := k.Commit(t.Context()); !errors.Is(err, ErrClosed) && err != nil {
		t.Errorf("commit after that: %v", err)
	}
}

// Two goroutines that take records would lose what the other one has: the second is told so.
func TestOneGoroutineTakesRecords(t *testing.T) {
	f := newGroupFake(t, 1)
	f.create("t", 1)
	k := f.consumer(f.client(), func(c *ConsumerConfig) { c.MaxWait = 20 * time.Second })
	first := make(chan error)
	go func() {
		_, err := k.Poll(t.Context(), 10)
		first <- err
	}()
	awaitThat(t, "the first waits", func() bool { k.mu.Lock(); defer k.mu.Unlock(); return k.receiving })
	if _, err := k.Poll(t.Context(), 10); !errors.Is(err, ErrInvalid) {
		t.Errorf("the second: %v", err)
	}
	for _, err := range k.Records(t.Context()) {
		if !errors.Is(err, ErrInvalid) {
			t.Errorf("the third: %v", err)
		}
	}
	f.produce("t", 0, "a")
	if err := <-first; err != nil {
		t.Errorf("the first: %v", err)
	}
	if err := k.Close(inTime(t, 5*time.Second)); err != nil {
		t.Fatal(err)
	}
}

// Who takes long over the records of an answer has those before it committed meanwhile.
func TestTheConsumedPartOfAnAnswerIsCommitted(t *testing.T) {
	t.Parallel()
	f := newGroupFake(t, 1)
	l := newLedger(f)
	f.create("t", 1)
	f.fill("t", 1, 7) // in one answer
	k := f.consumer(f.client())
	l.take(k, 4)
	k.mu.Lock()
	k.cur.response.received = k.cur.response.received.Add(-autoCommitInterval) // as if it were so old
	k.mu.Unlock()
	awaitThat(t, "those that were followed are committed", func() bool { return f.committed("t") == 3 })
	l.take(k, 7)
	if err := k.Close(inTime(t, 5*time.Second)); err != nil {
		t.Fatal(err)
	}
	if got := f.committed("t"); got != 6 {
		t.Errorf("%d are committed", got)
	}
}
