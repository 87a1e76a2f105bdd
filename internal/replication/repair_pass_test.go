package replication

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/skeinmq/skein/internal/core/recordbatch"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/data"
)

const (
	mib           = 1 << 20
	recordsPerMiB = 8 * 7
)

// refill is a node that lacks the logs that a peer stores.
type refill struct {
	*node
	ends  []topology.LogEnd
	bytes int64
}

// newRefill stores logs of about the given sizes in MiB at the peer.
func newRefill(t *testing.T, sizes ...int) *refill {
	nodes := startNodes(t, 2)
	r := &refill{node: nodes[0]}
	for partition, size := range sizes {
		log := testLog(0)
		log.Partition = topology.Partition(partition)
		for range size * recordsPerMiB / 7 {
			var b recordbatch.Builder
			b.Reset(1)
			b.SetCompression(false)
			for range 7 {
				b.Append(&recordbatch.Record{Value: make([]byte, mib/recordsPerMiB)})
			}
			a := &data.Append{Log: log, Version: 1, Batch: b.Seal(nil)}
			r.bytes += int64(len(a.Batch))
			nodes[1].store.Commit([]*data.Append{a})
			if a.Err != nil {
				t.Fatal(a.Err)
			}
		}
		r.ends = append(r.ends, topology.LogEnd{Log: log, Layout: testPartitions, End: topology.Offset(size * recordsPerMiB)})
	}
	return r
}

func (r *refill) begin(rate int64) {
	r.SetRepairRate(rate)
	r.Open(nodeGeneration(r.nodes, 2, 0), r.ends, time.Time{})
}

// hasNewest reports whether the last records of a partition are stored.
func (r *refill) hasNewest(partition int, records topology.Offset) bool {
	e := r.ends[partition]
	return r.Complete(e.Log, data.OffsetRange{From: e.End - records, To: e.End})
}

// wantFinished checks that every batch was fetched, and none twice.
func (r *refill) wantFinished() {
	r.t.Helper()
	s := r.RepairStatus()
	if s.MissingRecords != 0 || s.MissingBytes != 0 || s.Waits != "" {
		r.t.Errorf("not finished: %+v", s)
	}
	r.repair.pacer.mu.Lock()
	defer r.repair.pacer.mu.Unlock()
	if fetched := r.repair.pacer.charged; fetched != r.bytes || r.store.Bytes() != r.bytes {
		r.t.Errorf("fetched %d bytes and stored %d, want %d", fetched, r.store.Bytes(), r.bytes)
	}
}

func TestP6SmallLogsAndRecentRecordsComeFirst(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRefill(t, 12, 6, 1)
		r.begin(mib / 2)
		time.Sleep(1500 * time.Millisecond)
		if !r.hasNewest(2, recordsPerMiB) {
			t.Error("the small log is not first")
		}
		time.Sleep(4 * time.Second)
		if !r.hasNewest(0, recordsPerMiB) || !r.hasNewest(1, recordsPerMiB) {
			t.Error("the newest records of the large logs are not second")
		}
		time.Sleep(11 * time.Second)
		if !r.hasNewest(1, 6*recordsPerMiB) {
			t.Error("the smaller of the large logs is not third")
		}
		time.Sleep(22 * time.Second)
		r.wantFinished()
		if n := r.store.Info(r.ends[0].Log).Segments; n > 3 {
			t.Errorf("three extents became %d segments", n)
		}
	})
}

func TestP6RateAndProgress(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRefill(t, 8)
		const rate = 4 << 10 // a batch takes half a minute
		r.begin(rate)
		time.Sleep(45 * time.Second)
		s := r.RepairStatus()
		if s.CopiedBytes != r.bytes/32 || s.CopiedBytes+s.MissingBytes != r.bytes || s.Waits != "" {
			t.Errorf("after two batches of %d bytes in all: %+v", r.bytes, s)
		}
		if want := s.MissingBytes / rate; s.SecondsLeft < want || s.SecondsLeft > want*11/10 {
			t.Errorf("%d seconds left, want about %d", s.SecondsLeft, want)
		}
		r.SetRepairRate(0)
		time.Sleep(time.Second)
		r.wantFinished()
	})
}

func TestP6DefaultRateFollowsTheWrites(t *testing.T) {
	r := &repairer{cfg: &Config{DrainRate: func() int64 { return 0 }}}
	write := func(bytesPerSecond int64, seconds int) {
		for range seconds {
			r.writes.bytes.Add(bytesPerSecond)
			r.writes.sample(time.Second)
		}
	}
	want := func(when string, lowest, highest int64) {
		t.Helper()
		if rate := r.rate(); rate < lowest || rate > highest {
			t.Errorf("%s: the rate is %d, want %d to %d", when, rate, lowest, highest)
		}
	}
	write(mib, 10)
	want("with few writes", BaseRepairRate, BaseRepairRate)
	write(500*mib, 1)
	want("under load", 250*mib, 250*mib)
	write(0, 60)
	want("a minute after the load", 200*mib, 250*mib)
	write(0, 900)
	want("long after the load", BaseRepairRate, BaseRepairRate)

	r.cfg.RepairRate = mib
	write(500*mib, 1)
	want("with a setting", mib, mib)
}

func TestP6CopyLeavesSpaceForProducers(t *testing.T) {
	for name, tc := range map[string]struct {
		available int64
		fits      bool
	}{
		"too large":      {3 * mib, false},
		"nothing spared": {5 * mib, false},
		"fits":           {9 * mib, true},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				r := newRefill(t, 4)
				r.fs.SetForeign(availableSpace(r.store.DiskUsage()) - tc.available)
				r.begin(0)
				time.Sleep(10 * time.Second)
				if !tc.fits {
					s := r.RepairStatus()
					if s.Waits != topology.RepairWaitsForSpace || s.SecondsLeft != -1 || r.store.Admit(2*mib) != nil || r.unwritable.Load() {
						t.Errorf("the copy did not pause in time: %+v", s)
					}
					r.fs.SetForeign(0)
					time.Sleep(2 * time.Second)
				}
				r.wantFinished()
			})
		})
	}
}

func TestP6PausedCopyLeavesNoDiskShort(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRefill(t, 4)
		r.fs.SetForeign(availableSpace(r.store.DiskUsage()) - mib) // so that all of the copy remains
		r.begin(0)
		time.Sleep(10 * time.Second)

		disk := data.DiskUsage{Total: 20 * mib, Free: 4 * mib}
		left := disk.Free - r.repair.usableSpace(disk)
		shortBelow := disk.Total / 100 * topology.ShortSpacePercent
		if left <= shortBelow || left == disk.Free {
			t.Errorf("the copy leaves %d of %d bytes, and the disk is short below %d", left, disk.Free, shortBelow)
		}
	})
}

func TestP6SourceIsDownOrReportsNoSizes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRefill(t, 3)
		source := r.nodes[1]
		source.older.Store(true)
		source.away.Store(true)
		r.begin(0)
		time.Sleep(3 * time.Second)
		s := r.RepairStatus()
		if s.Waits != topology.RepairWaitsForSource || s.MissingBytes != -1 || s.SecondsLeft != -1 {
			t.Errorf("without a source: %+v", s)
		}
		source.away.Store(false)
		time.Sleep(2 * time.Second)
		r.wantFinished()
	})
}
