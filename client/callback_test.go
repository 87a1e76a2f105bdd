package client

import (
	"context"
	"errors"
	"net/http"
	"strings"
	"sync"
	"testing"
	"time"
)

// What waits for callbacks says so when one of them calls it, and does nothing.
func TestCallbacksThatWouldWaitForThemselves(t *testing.T) {
	f := newProduceFake(t, 1)
	f.create("orders", 1)
	c := newTestClient(t, Config{Servers: []string{f.addr(0)}})
	p, err := c.Producer(ProducerConfig{})
	if err != nil {
		t.Fatal(err)
	}
	topic := ""
	calls := map[string]func() error{
		"Send": func() error {
			_, err := p.Send(t.Context(), Record{Topic: "other"}, Record{Topic: topic})
			return err
		},
		"Producer.Close": func() error { return p.Close(t.Context()) },
		"Flush":          func() error { return p.Flush(t.Context()) },
		"Client.Close":   c.Close,
	}
	for what, call := range calls {
		for _, topic = range []string{"orders", "none"} { // which is stored, and which is not
			got := make(chan error, 1)
			if err := p.SendAsync(t.Context(), Record{Topic: topic}, func(Receipt, error) { got <- call() }); err != nil {
				t.Fatal(err)
			}
			if err := <-got; !errors.Is(err, ErrInvalid) || !strings.Contains(err.Error(), what) {
				t.Errorf("%s by a callback of %s: %v", what, topic, err)
			}
		}
	}
	// Others than that producer do not wait for the callback.
	f.create("failures", 1)
	other, err := c.Producer(ProducerConfig{})
	if err != nil {
		t.Fatal(err)
	}
	got := make(chan error, 1)
	if err := p.SendAsync(t.Context(), Record{Topic: "orders"}, func(Receipt, error) {
		_, err := p.Send(t.Context(), Record{Topic: "failures"})
		got <- errors.Join(err, other.Flush(t.Context()), other.Close(t.Context()))
	}); err != nil {
		t.Fatal(err)
	}
	if err := <-got; err != nil {
		t.Error(err)
	}
	if err := p.Close(t.Context()); err != nil {
		t.Error(err)
	}
}

func TestAConsumerIsNotClosedByWhatItCallsBack(t *testing.T) {
	f := newGroupFake(t, 1)
	f.create("t", 1)
	var k *Consumer
	made, got := make(chan struct{}), make(chan error, 2)
	closeIt := func([]TopicPartition) { <-made; got <- k.Close(t.Context()) }
	k = f.consumer(f.client(), func(c *ConsumerConfig) { c.OnAssigned, c.OnLost = closeIt, closeIt })
	close(made)
	if err := <-got; !errors.Is(err, ErrInvalid) {
		t.Errorf("within OnAssigned: %v", err)
	}
	if err := k.Close(inTime(t, 10*time.Second)); err != nil {
		t.Error(err)
	}
	if err := <-got; !errors.Is(err, ErrInvalid) {
		t.Errorf("within OnLost: %v", err)
	}
}

// A deferred Close and that of a handler of signals: the program must not end before the consumer has left, whichever comes first.
func TestEachCloseWaitsUntilTheConsumerHasLeft(t *testing.T) {
	f := newGroupFake(t, 1)
	l := newLedger(f)
	f.create("t", 1)
	n := f.fill("t", 1, 10)
	under, goOn := make(chan struct{}), make(chan struct{})
	var once sync.Once
	f.fault = func(_ int, r *http.Request) string {
		if r.URL.Path == "/v1/consumer/goodbye" {
			once.Do(func() { close(under) })
			<-goOn
		}
		return ""
	}
	k := f.consumer(f.client())
	l.take(k, n)
	var closes sync.WaitGroup
	shut := func() {
		if err := k.Close(inTime(t, 10*time.Second)); err != nil {
			t.Error(err)
		}
		f.do(func() {
			if len(f.members) > 0 {
				t.Error("Close has returned, and the consumer has not left")
			}
		})
	}
	closes.Go(shut)
	<-under
	second := make(chan struct{})
	closes.Go(func() { close(second); shut() })
	<-second
	time.AfterFunc(20*time.Millisecond, func() { close(goOn) }) // time for one that does not wait to be noticed
	closes.Wait()
}

// A worker that ends after the consumer learns why its record comes again.
func TestACommitAfterCloseSaysSo(t *testing.T) {
	f := newGroupFake(t, 1)
	f.create("t", 1)
	f.fill("t", 1, 3)
	k := f.consumer(f.client(), func(c *ConsumerConfig) { c.Commit = ManualCommit })
	records := some(t, k, 3)
	if err := k.Close(inTime(t, 10*time.Second)); err != nil {
		t.Fatal(err)
	}
	for what, err := range map[string]error{"commit": k.Commit(t.Context(), records[0]), "nack": k.Nack(t.Context(), records[0], NackOptions{})} {
		if !errors.Is(err, ErrClosed) || !errors.Is(err, ErrNotWritten) {
			t.Errorf("%s: %v", what, err)
		}
	}
}

func TestErrorsOfSendsThatEnd(t *testing.T) {
	f := newProduceFake(t, 1)
	f.create("orders", 1)
	p := newTestProducer(t, f, ProducerConfig{})
	defer p.Close(t.Context())
	over, cancel := context.WithCancel(t.Context())
	cancel()
	for range 20 { // the end of the context, and that all is answered, are there at a time
		if _, err := p.Send(over, Record{Topic: "orders"}); !errors.Is(err, ErrNotWritten) || errors.Is(err, ErrOutcomeUnknown) || !errors.Is(err, context.Canceled) {
			t.Fatalf("a context that has ended: %v", err)
		}
	}
	if _, err := p.Send(t.Context(), Record{Topic: "no such name"}); !errors.Is(err, ErrNotWritten) || !errors.Is(err, ErrInvalid) {
		t.Errorf("a topic that cannot be: %v", err)
	}
	f.down(0)
	soon, cancel := context.WithCancel(t.Context())
	defer cancel()
	failed := make(chan struct{})
	go func() {
		awaitThat(t, "the producer has tried", func() bool {
			p.mu.Lock()
			defer p.mu.Unlock()
			return p.topics["orders"] != nil && p.topics["orders"].lastErr != nil
		})
		cancel()
		close(failed)
	}()
	_, err := p.Send(soon, Record{Topic: "orders"})
	<-failed
	if !errors.Is(err, ErrOutcomeUnknown) || !errors.Is(err, context.Canceled) || !strings.Contains(err.Error(), "refused") {
		t.Errorf("while no broker is there: %v; want it to tell why", err)
	}
	end, cancel := context.WithCancel(t.Context())
	cancel()
	if err := p.Close(end); !errors.Is(err, context.Canceled) {
		t.Error(err)
	}
}
