package replication

import (
	"testing"
	"testing/synctest"

	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/data"
)

func TestRepairStatusShowsWhatIsUnknownOrLost(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRefill(t, 7)
		r.begin(topology.MinRepairRate)
		if s := r.RepairStatus(); s.MissingRecords == 0 && !s.Incomplete {
			t.Errorf("before the scan: %+v", s)
		}
		for range lostAfter {
			r.repair.losses.RecordMiss(r.ends[0].Log, data.OffsetRange{To: 7}, func() {})
		}
		synctest.Wait()
		r.repair.scan()
		if s := r.RepairStatus(); s.Incomplete || s.LostOffsets != 7 {
			t.Errorf("after the scan: %+v", s)
		}
	})
}
