package queues

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/skeinmq/skein/internal/queues/ledger"
)

// Producers that are faster than the scan must not stop all deliveries (Q17).
func TestReadyJobsWaitForTheScanForABoundedTime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var c cursor
		plan := &ledger.Plan{ReadsAhead: true, Next: 100}
		for range 2 { // a queue that has caught up waits again
			if !c.holdsBack(plan, plan.Next+1) {
				t.Fatal("jobs are delivered before their successors were read")
			}
			time.Sleep(maxHoldBack)
			if c.holdsBack(plan, plan.Next+1) {
				t.Fatal("jobs wait for a scan that does not catch up")
			}
			if c.holdsBack(plan, plan.Next) {
				t.Fatal("jobs wait although the scan is at the end")
			}
		}
	})
}
