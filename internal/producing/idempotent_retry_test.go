package producing

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/producing/dedup"
	"github.com/skeinmq/skein/internal/producing/fixture"
)

// P2: a request with a key waits for what its leader must know of the log before, as any request waits between
// generations.
func TestKeysAreWaitedFor(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newTestCluster(t, 3, 1)
		defer w.end()
		query := "?partitionKey=" + fixture.KeyOf(t, fixture.TopicA, w.led(0))
		for _, n := range w.nodes[:2] { // at the leader and at another broker
			began := time.Now()
			w.nodes[0].opening.Store(true)
			time.AfterFunc(time.Second, func() { w.nodes[0].opening.Store(false) })
			if r := n.post(query, "key", "x"); r.Code != 200 || time.Since(began) > 1200*time.Millisecond {
				t.Errorf("broker %d: %d %s after %s", n.self, r.Code, r.Body, time.Since(began))
			}
			w.open(w.find(fixture.TopicA.PartitionToken(w.led(0))), 0) // keys are read again
			w.nodes[0].opening.Store(true)
			began = time.Now()
			if r := n.post(query, "key", "x"); r.Code != 503 || time.Since(began) < 4*time.Second || time.Since(began) > 4*time.Second+minAttemptTime {
				t.Errorf("broker %d, never open: %d %s after %s", n.self, r.Code, r.Body, time.Since(began))
			}
		}
	})
}

// A request with a key waits no longer than any other, however often its range changes hands.
func TestKeyedRequestHasOneDeadline(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newTestCluster(t, 3, 1)
		defer w.end()
		p := w.led(0)
		i := w.find(fixture.TopicA.PartitionToken(p))
		w.seal(i)
		time.AfterFunc(3*time.Second, func() { w.open(i, 0) })
		w.appendFault = func(topology.Ordinal) appendFault {
			w.gens[i].Sealed = true
			w.change()
			return appendFine
		}
		began := time.Now()
		r := w.nodes[0].post("?partitionKey="+fixture.KeyOf(t, fixture.TopicA, p), "key", "x")
		if took := time.Since(began); r.Code != 503 || took > 4*time.Second+2*minAttemptTime {
			t.Errorf("%d %s after %s", r.Code, r.Body, took)
		}
	})
}

// What the replicas cannot take for now is tried again for a request with a key too.
func TestKeyedUnavailableIsTriedAgain(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newTestCluster(t, 3, 1)
		defer w.end()
		left := 0
		w.appendFault = func(topology.Ordinal) appendFault {
			if left--; left >= 0 {
				return appendUnable
			}
			return appendFine
		}
		query := "?partitionKey=" + fixture.KeyOf(t, fixture.TopicA, w.led(0))
		for i, n := range w.nodes[:2] { // at the leader and at another broker
			left = 3
			if r := n.post(query, "key"+string(rune('a'+i)), "x"); r.Code != 200 {
				t.Errorf("broker %d: %d %s", n.self, r.Code, r.Body)
			}
			left = 1 << 30
			began := time.Now()
			if r := n.post(query, "never"+string(rune('a'+i)), "x"); r.Code != 503 || time.Since(began) < 4*time.Second {
				t.Errorf("broker %d, never: %d %s after %s", n.self, r.Code, r.Body, time.Since(began))
			}
		}
	})
}

// A request of which a part is written is no request that was not written, whatever became of the rest.
func TestPartlyWrittenIsUnknownToOthers(t *testing.T) {
	for _, rest := range []error{errMoved, errNotHere, topology.ErrUnavailable, topology.ErrDiskFull, topology.ErrGenerationClosed} {
		if got := codeOf(errPartial(rest)); got != codeUnknown {
			t.Errorf("code %d where the rest is: %v", got, rest)
		}
	}
	if got := codeOf(dedup.ErrStale); got != codeStale {
		t.Errorf("code %d of a stale chunk", got)
	}
}
