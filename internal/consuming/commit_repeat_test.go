package consuming

import (
	"context"
	"net/http"
	"testing"
	"testing/synctest"
	"time"

	"github.com/skeinmq/skein/internal/core/topology"
)

func TestRepeatedCommitWaitsForAStalledWrite(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newTestBroker(t)
		topic := w.topics.Create("t", 1)
		w.register("c", "g", earliest, "t")
		w.produce(topic, 0, "1")
		id := w.poll("c").id()
		w.poll("c", "ack="+id)
		commit := func() int {
			ctx, cancel := context.WithTimeout(t.Context(), time.Millisecond)
			defer cancel()
			return w.do(ctx, "POST", "/v1/consumer/commit?consumerId=c&ack="+id, "", "").status
		}
		w.logs.Hold = make(chan struct{})
		go func() { _ = w.s.store.FlushDirty(t.Context()) }()
		synctest.Wait()
		for attempt := range 2 {
			if status := commit(); status < 400 {
				t.Errorf("attempt %d returned %d before the offset was written", attempt, status)
			}
		}
		close(w.logs.Hold)
		synctest.Wait()
		if status := commit(); status != http.StatusNoContent {
			t.Errorf("got %d after the write", status)
		}
	})
}

func TestRepeatedAckOfAPartlyCommittedResponse(t *testing.T) {
	w := newTestBroker(t)
	topic := w.topics.Create("t", 2)
	w.register("c", "g", earliest, "t")
	for p := range topology.Partition(2) {
		w.produce(topic, p, "1")
	}
	id := w.poll("c").id()
	w.register("d", "g", earliest, "t") // takes one partition
	w.outwaitHandovers("g")
	for attempt := range 2 {
		if got := w.poll("c", "ack="+id).header.Get(ackHeader); got != "partial" {
			t.Errorf("poll %d: got %q, want partial", attempt, got)
		}
	}
	r := w.do(t.Context(), "POST", "/v1/consumer/commit?consumerId=c&ack="+id, "", "")
	if got := r.header.Get("Skein-Refused"); got == "" {
		t.Errorf("the commit returned %d without the reassigned partition", r.status)
	}
}
