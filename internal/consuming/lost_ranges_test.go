package consuming

import (
	"errors"
	"fmt"
	"net/http"
	"testing"
	"testing/synctest"
	"time"

	"github.com/skeinmq/skein/internal/core/topology"
)

const skippedHeader = "Skein-Skipped"

// removeRecords writes records to partition 1, which broker 1 leads, and deletes the first two.
func removeRecords(t *testing.T, r *testCluster, topic topology.Topic, records int) {
	for i := range records {
		r.brokers[1].produce(topic, 1, fmt.Sprint(i))
	}
	if err := r.logs.SetStart(topic.Log(1), 2); err != nil {
		t.Fatal(err)
	}
}

func wantSkipped(t *testing.T, rep reply, want string) {
	t.Helper()
	if got := rep.header.Get(skippedHeader); got != want {
		t.Errorf("got %s %q with status %d, want %q", skippedHeader, got, rep.status, want)
	}
}

func TestLossIsRedeliveredWithItsRecords(t *testing.T) {
	for entry := range 2 {
		r := newTestCluster(t)
		topic := r.topics.Create("t", 3)
		b := r.brokers[entry]
		b.register("c", "g", earliest, "t")
		removeRecords(t, r, topic, 4)
		wantSkipped(t, b.poll("c", "ack=none", "maxRecords=1"), "t/1:0-2")

		again := b.poll("c", "ack=none", "maxRecords=1")
		wantSkipped(t, again, "t/1:0-2")
		wantSkipped(t, b.poll("c", "ack=none", "ahead="+again.id()), "")
		b.mustCall(http.StatusNoContent, "commit", "consumerId=c&ack="+again.id(), "")
		wantSkipped(t, b.poll("c", "ack=none"), "")
	}
}

// The proxy returns the records of one broker, and never relays the response of another.
func TestLossSurvivesADiscardedResponse(t *testing.T) {
	for name, fault := range map[string]error{"parked": errHeld, "broken": errors.New("connection reset")} {
		for records := 2; records <= 3; records++ {
			t.Run(fmt.Sprintf("%s with %d records", name, records), func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) { discardResponseWithLoss(t, fault, records) })
			})
		}
	}
}

func discardResponseWithLoss(t *testing.T, fault error, records int) {
	r := newTestCluster(t)
	topic := r.topics.Create("t", 3)
	entry := r.brokers[0]
	entry.register("c", "g", earliest, "t")
	removeRecords(t, r, topic, records)
	inTransit := make(chan struct{})
	r.set(func() {
		r.held = inTransit
		r.late = func(to topology.Ordinal, name string) error {
			if to == 1 && name == "/v1/consumer/poll" {
				return fault
			}
			return nil
		}
	})
	entry.askFirst(2) // itself
	done := make(chan reply)
	go func() { done <- entry.poll("c", "wait=5s", "ack=none") }()
	time.Sleep(20 * time.Millisecond)
	r.brokers[2].produce(topic, 2, "2")
	first := <-done
	wantSkipped(t, first, "")
	r.set(func() { r.late = nil })
	close(inTransit)
	synctest.Wait()

	next := entry.poll("c", "ack="+first.id())
	wantSkipped(t, next, "t/1:0-2")
	wantSkipped(t, entry.poll("c", "ack="+next.id()), "")
}
