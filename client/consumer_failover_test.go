package client

import (
	"errors"
	"fmt"
	"io"
	"net/http"
	"testing"
	"time"
)

// strandedConsumer returns a consumer and a record whose broker now rejects polls and commits. With
// AutoCommit, a poll has acknowledged the record, but nothing has confirmed that as durable.
func strandedConsumer(t *testing.T, mode CommitMode) (*groupFake, *Consumer, *Record) {
	f := newGroupFake(t, 2)
	f.create("t", 1)
	f.fill("t", 1, 1)
	k := f.consumer(f.client(func(c *Config) { c.Via = Through }), func(c *ConsumerConfig) { c.Commit = mode })
	record := some(t, k, 1)[0]
	if mode == AutoCommit {
		awaitThat(t, "a poll acknowledges the record", func() bool {
			_, _ = k.Poll(inTime(t, 20*time.Millisecond), 1)
			return k.heldAnswers() == 0
		})
	}
	f.failCommits("503")
	t.Cleanup(func() { f.failCommits("409") }) // so that Close does not wait
	return f, k, record
}

// failCommits applies a fault to commits, or "silent" for no response. It also blocks redelivery.
func (f *groupFake) failCommits(fault string) {
	f.do(func() {
		f.fault = func(_ int, r *http.Request) string {
			switch r.URL.Path {
			case "/v1/consumer/poll":
				return "503"
			case "/v1/consumer/commit":
				if fault != "silent" {
					return fault
				}
				_, _ = io.Copy(io.Discard, r.Body) // or the server misses the disconnect
				<-r.Context().Done()
				return "cut"
			}
			return ""
		}
	})
}

func wantFinal(t *testing.T, err error) {
	t.Helper()
	if !errors.Is(err, ErrNotWritten) || errors.Is(err, ErrUnavailable) {
		t.Fatalf("got %v, want a final error", err)
	}
}

func TestCommitToDeposedBrokerIsFinal(t *testing.T) {
	for _, mode := range []CommitMode{AutoCommit, ManualCommit} {
		t.Run(fmt.Sprint("mode=", mode), func(t *testing.T) {
			f, k, record := strandedConsumer(t, mode)
			f.do(func() { f.lead(f.parts[TopicPartition{"t", 0}], 1) })
			wantFinal(t, k.Commit(t.Context()))
			wantFinal(t, k.Commit(t.Context(), record))
			if err := k.Commit(t.Context()); err != nil {
				t.Errorf("no records were returned since the final error, but got %v", err)
			}
		})
	}
}

func TestRetriedCommitToDeposedBrokerFails(t *testing.T) {
	for _, mode := range []CommitMode{AutoCommit, ManualCommit} {
		for fault, timeout := range map[string]time.Duration{"504": time.Minute, "cut": time.Minute, "silent": 20 * time.Millisecond} {
			for _, cleanup := range []string{"none", "forget", "startOver"} {
				t.Run(fmt.Sprintf("mode=%v,%s,%s", mode, fault, cleanup), func(t *testing.T) {
					f, k, record := strandedConsumer(t, mode)
					k.mu.Lock()
					g := k.sources[anySeed].givers["0"]
					k.mu.Unlock()
					g.deposed.Store(true) // skips deposedCheck
					f.failCommits(fault)
					if k.Commit(inTime(t, timeout)) == nil {
						t.Fatal("the commit succeeded")
					}
					f.failCommits("503")
					switch cleanup { // what the consumer may do in the background
					case "forget":
						g.src.forget()
					case "startOver":
						g.src.startOver(t.Context())
					}
					wantFinal(t, k.Commit(t.Context()))
					wantFinal(t, k.Commit(t.Context(), record))
				})
			}
		}
	}
}
