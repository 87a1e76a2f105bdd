package ledger

import (
	"testing"
	"time"

	"github.com/skeinmq/skein/internal/core"
)

func TestQ5SuspectsAreIsolatedWithUnlimitedDeliveries(t *testing.T) {
	w := withRecords(t, `{"maxDeliveries":0}`, 0, 0)
	for range suspectCrashes {
		w.receive(0, 1)
		w.advance(time.Minute)
	}
	w.settle(w.receive(0)[0], core.VerdictNack)
	w.settle(w.receive(1)[0], core.VerdictNack)
	w.advance(time.Hour)
	w.receive(0, 1) // neither has crashed its worker
}

func TestQ5UnstartedDeliveryIsNotCounted(t *testing.T) {
	w := withRecords(t, `{"maxDeliveries":1}`, 0)
	w.check(w.settle(w.receive(0)[0], core.VerdictReserve), "the reservation failed")
	w.failover()
	w.advance(time.Minute)
	d := w.receive(0)[0]
	w.settle(d, core.VerdictReserve)
	w.settle(d, core.VerdictExtend)
	w.advance(time.Minute)
	w.check(d.count == 1 && w.status().Dead == 1, "only the delivery that was started must count")
}

func TestQ5MembersThatCloseTogetherKillNothing(t *testing.T) {
	for _, settings := range []string{"", `{"maxDeliveries":2}`} {
		w := withRecords(t, settings, 0)
		for range 12 {
			w.lease(w.prepare(10, MaxPage), true)
			w.settleRuns(core.LeaseHolder{ID: w.leases, Session: true}, nil, true)
			w.advance(10 * time.Millisecond)
		}
		w.advance(closeDelay)
		w.receive(0)
	}
}
