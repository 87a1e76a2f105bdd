package client

import (
	"errors"
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"
)

// heldAnswers is how many answers a consumer has that it did not ack.
func (k *Consumer) heldAnswers() (n int) {
	k.mu.Lock()
	defer k.mu.Unlock()
	for _, s := range k.sources {
		for _, g := range s.origins {
			n += len(g.pending)
		}
	}
	return n
}

// A partition that is taken back, over and over, is not committed in vain for ever: a commit after that says so once, and the answers
// that held its records are let go, though they were not committed whole.
func TestManualCommitsGoOnAfterPartitionsWereTakenBack(t *testing.T) {
	f := newGroupFake(t, 3)
	l := newLedger(f)
	f.create("t", 3)
	k := f.consumer(f.client(), func(c *ConsumerConfig) { c.Commit = ManualCommit })
	at, made := TopicPartition{"t", 0}, 0
	round := func() {
		for p := range int32(3) {
			for range 5 {
				f.produce("t", p, fmt.Sprintf("%d", made))
				made++
			}
		}
	}
	refused := 0
	commit := func() {
		switch err := k.Commit(inTime(t, 10*time.Second)); {
		case errors.Is(err, ErrNotWritten):
			refused++
		case err != nil:
			t.Error(err)
		}
	}
	for i := range 30 {
		round()
		l.take(k, made)
		if i%3 == 0 {
			f.do(func() { f.lead(f.parts[at], i/3%3) })
		}
		commit()
	}
	until := time.Now().Add(10 * time.Second)
	for f.committed("t") < int64(made) && time.Now().Before(until) { // those that came again
		list, err := k.Poll(inTime(t, 5*time.Second), 100)
		if err != nil {
			t.Fatal(err)
		}
		for _, r := range list {
			l.consume(r)
		}
		commit()
	}
	if got := f.committed("t"); got != int64(made) {
		t.Errorf("%d of %d are committed\n%s", got, made, f.state())
	}
	f.mu.Lock()
	n := f.calls["/v1/consumer/commit"]
	f.mu.Unlock()
	if n > 400 || refused > 20 { // of ten times that the partition was taken back
		t.Errorf("%d requests to commit, %d commits were refused", n, refused)
	}
	awaitThat(t, "answers are let go", func() bool { return k.heldAnswers() <= 3 })
	if err := k.Close(inTime(t, 5*time.Second)); err != nil {
		t.Fatal(err)
	}
}

// Poll returns as much as was asked for where that has been fetched, in however small batches it is stored.
func TestPollTakesWhatWasFetched(t *testing.T) {
	f := newGroupFake(t, 1)
	f.maxBatch = 1
	f.create("t", 50)
	n := f.fill("t", 50, 1)
	k := f.consumer(f.client(), func(c *ConsumerConfig) { c.MaxWait = 10 * time.Second })
	list, err := k.Poll(inTime(t, 10*time.Second), 1000)
	if err != nil || len(list) != n {
		t.Errorf("%d of %d records, %v", len(list), n, err)
	}
	if err := k.Close(inTime(t, 5*time.Second)); err != nil {
		t.Fatal(err)
	}
}

// A broker that leads a partition no longer will not commit what it gave: that is told at once, and its records are taken where they
// come again.
func TestACommitAtABrokerThatLeadsNoLonger(t *testing.T) {
	f := newGroupFake(t, 1)
	f.create("t", 1)
	f.fill("t", 1, 30)
	k := f.consumer(f.client(), func(c *ConsumerConfig) { c.Commit, c.MaxWait = ManualCommit, 10*time.Second })
	list, err := k.Poll(inTime(t, 10*time.Second), 5)
	if err != nil || len(list) != 5 {
		t.Fatalf("%d records, %v", len(list), err)
	}
	f.do(func() {
		f.fault = func(_ int, r *http.Request) string {
			if r.URL.Path == "/v1/consumer/commit" {
				return "421"
			}
			return ""
		}
	})
	if err := k.Commit(inTime(t, 10*time.Second)); !errors.Is(err, ErrNotWritten) {
		t.Errorf("commit: %v", err)
	}
	f.do(func() { f.fault = nil })
	f.mu.Lock()
	if n := f.calls["/v1/consumer/commit"]; n != 1 {
		t.Errorf("%d requests to commit", n)
	}
	f.mu.Unlock()
	list, err = k.Poll(inTime(t, 10*time.Second), 5)
	if err != nil || len(list) != 5 || list[0].Offset != 0 {
		t.Fatalf("what comes again: %d records, %v", len(list), err)
	}
	if err := k.Commit(inTime(t, 10*time.Second)); err != nil || f.committed("t") != 5 {
		t.Errorf("commit: %v, %d are committed", err, f.committed("t"))
	}
	if err := k.Close(inTime(t, 5*time.Second)); err != nil {
		t.Fatal(err)
	}
}

// A broker that has started again, or leads nothing any more, does not know what was acked there. That is no trouble for ever: where
// polls commit it is told once, and where Commit does not at all, since what was acked had been committed.
func TestABrokerThatForgotAnAck(t *testing.T) {
	for _, mode := range []CommitMode{AutoCommit, ManualCommit} {
		f := newGroupFake(t, 2)
		f.create("t", 2)
		k := f.consumer(f.client(), func(c *ConsumerConfig) { c.Commit = mode })
		commit := func() bool {
			t.Helper()
			err := k.Commit(inTime(t, 10*time.Second))
			if err != nil && !errors.Is(err, ErrOutcomeUnknown) {
				t.Error(err)
			}
			return err == nil
		}
		f.produce("t", 0, "x")
		some(t, k, 1)
		if mode == ManualCommit && !commit() {
			t.Error("the first commit is refused")
		}
		go func() { _, _ = k.Poll(inTime(t, 10*time.Second), 1) }() // has the record followed, so that a poll acks it
		awaitThat(t, "the record is acked", func() bool { return k.heldAnswers() == 0 })
		f.do(func() {
			for _, b := range f.brokers {
				for _, s := range b.sessions {
					s.acked = ""
				}
			}
		})
		refused := 0
		for range 5 {
			if !commit() {
				refused++
			}
		}
		if want := b2i(mode == AutoCommit); refused != want {
			t.Errorf("mode %v: %d of 5 commits are refused, want %d", mode, refused, want)
		}
		f.produce("t", 1, "y")
		if err := k.Close(inTime(t, 5*time.Second)); err != nil {
			t.Error(err)
		}
	}
}

// A broker may refuse a commit and still have the answers open, later ones too. What was fetched of them and not handed out is neither
// committed nor passed over: it comes again.
func TestARefusedCommitPassesOverNothing(t *testing.T) {
	f := newGroupFake(t, 1)
	l := newLedger(f)
	f.create("t", 1)
	const made = 100
	for i := range made { // large ones, so that the consumer reads ahead
		f.produce("t", 0, fmt.Sprint(i, strings.Repeat("x", largeResponseBytes/7)))
	}
	k := f.consumer(f.client(), func(c *ConsumerConfig) { c.Commit = ManualCommit })
	for taken := 0; taken < 23; { // the last of them from the middle of an answer
		list, err := k.Poll(inTime(t, 10*time.Second), min(5, 23-taken))
		if err != nil {
			t.Fatal(err)
		}
		for _, r := range list {
			l.consume(r)
		}
		taken += len(list)
	}
	refuse := func(status string) {
		f.do(func() {
			f.fault = func(_ int, r *http.Request) string {
				if r.URL.Path == "/v1/consumer/commit" {
					return status
				}
				return ""
			}
		})
	}
	awaitThat(t, "another answer is fetched", func() bool { return k.heldAnswers() > 1 })
	refuse("409")
	if err := k.Commit(inTime(t, 10*time.Second)); !errors.Is(err, ErrNotWritten) {
		t.Errorf("commit: %v", err)
	}
	refuse("")
	for until := time.Now().Add(10 * time.Second); f.committed("t") < made && time.Now().Before(until); {
		list, err := k.Poll(inTime(t, 5*time.Second), 10)
		if err != nil {
			t.Fatal(err)
		}
		for _, r := range list {
			l.consume(r)
		}
		if err := k.Commit(inTime(t, 10*time.Second)); err != nil {
			t.Errorf("commit: %v", err)
		}
	}
	if got := f.committed("t"); got != made || l.count() != made {
		t.Errorf("%d of %d are committed, %d were consumed\n%s", got, made, l.count(), f.state())
	}
	if err := k.Close(inTime(t, 5*time.Second)); err != nil {
		t.Fatal(err)
	}
}
