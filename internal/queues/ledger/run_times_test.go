package ledger

import (
	"fmt"
	"testing"
	"time"

	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
)

func TestLongestRun(t *testing.T) {
	w := newWorld(t, `{"lease":"12h"}`)
	run := func(d time.Duration, v core.Verdict, want int64) {
		t.Helper()
		w.produce(0, 0)
		job := w.receive(topology.Offset(len(w.records) - 1))[0]
		w.advance(d)
		w.settle(job, v)
		w.failover()
		got := w.status().LongestRunSeconds
		w.check(got == want, fmt.Sprintf("the longest run is %d s, want %d", got, want))
	}
	run(5*time.Hour, core.VerdictDead, 0)
	run(0, core.VerdictAck, 1)
	run(99500*time.Millisecond, core.VerdictAck, 100)
	for range 50 { // enough for a snapshot
		run(time.Second, core.VerdictAck, 100)
	}
	w.advance(10 * runHalfLife)
	run(time.Second, core.VerdictAck, 50)
	run(time.Second, core.VerdictAck, 50)
}

func TestOldestLease(t *testing.T) {
	for ordering, blocks := range map[string]bool{"none": false, "key": true, "latest": true} {
		t.Run(ordering, func(t *testing.T) {
			w := newWorld(t, fmt.Sprintf(`{"lease":"1h","ordering":%q}`, ordering))
			want := func(lease topology.OldestLease) {
				t.Helper()
				got := w.status().OldestLease
				w.check(got != nil && *got == lease, fmt.Sprintf("the oldest lease is %+v, want %+v", got, lease))
			}
			key := uint64(0)
			if blocks {
				key = 1
			}
			w.check(w.status().OldestLease == nil, "an idle queue has a lease")
			w.produce(key, 0)
			oldest := w.receive(0)[0]
			w.advance(time.Minute)
			w.produce(2*key, 0)
			w.receive(1)
			w.settle(oldest, core.VerdictExtend)
			w.failover()
			want(topology.OldestLease{Seconds: 60})

			w.produce(key, time.Minute)
			w.survey(10, MaxPage)
			want(topology.OldestLease{Seconds: 60})
			w.advance(time.Minute)
			want(topology.OldestLease{Seconds: 120, BlocksKey: blocks})
			w.prepare(10, MaxPage)
			w.failover()
			want(topology.OldestLease{Seconds: 120, BlocksKey: blocks})
		})
	}
}
