package producing

import (
	"math"
	"slices"
	"testing"
	"testing/synctest"

	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/producing/fixture"
)

// A new epoch follows a pipeline's last sequence, and a new producer ID its last epoch. Retries are
// still recognized on both sides of each end.
func TestSequencesAndEpochsNeverRunOut(t *testing.T) {
	for _, epoch := range []int16{0, math.MaxInt16} {
		synctest.Test(t, func(t *testing.T) {
			w := newTestCluster(t, 3, 1)
			defer w.end()
			n, p := w.nodes[0], w.led(1)
			log := fixture.TopicA.Log(p)
			synctest.Wait() // the commit loop is idle
			o := &n.co.pipeline(fixture.TopicA.PartitionToken(p)).sequencer
			o.epoch = epoch
			o.next[log] = math.MaxInt32 - 2
			firstID := o.id

			frames := 0
			w.forwardFault = func(_, _ topology.Ordinal) forwardFault {
				frames++
				if frames%2 == 1 {
					return forwardUnanswered
				}
				return forwardFine
			}
			values := []string{"a", "b", "c", "d"}
			for _, value := range values {
				if err := n.put(p, value)(); err != nil {
					t.Fatalf("epoch %d, record %s: %v", epoch, value, err)
				}
			}
			if got := w.values(log); !slices.Equal(got, values) {
				t.Errorf("epoch %d: stored %v", epoch, got)
			}
			if hasNewID := o.id != firstID; o.next[log] != 2 || hasNewID != (epoch == math.MaxInt16) {
				t.Errorf("from epoch %d, the sequencer has reached %+v", epoch, *o)
			}
		})
	}
}
