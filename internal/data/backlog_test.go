package data_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/data"
)

func TestBacklog(t *testing.T) {
	r := newRig(t, func(cfg *data.Config) { cfg.SegmentBytes = 2000; cfg.IndexInterval = 300 })
	at := map[topology.Offset]time.Time{}
	for i := range 120 {
		r.now = r.now.Add(time.Second)
		base := r.put(logID(0), fmt.Sprint(i), 3)
		for j := range topology.Offset(3) {
			at[base+j] = r.now
		}
	}
	check := func() {
		t.Helper()
		info := r.store.Info(logID(0))
		before := info.Bytes + 1
		for from := info.Start; from < info.End; from++ {
			bytes, since, err := r.store.Backlog(logID(0), from)
			if err != nil || !since.Equal(at[from]) || bytes > before || bytes <= 0 {
				t.Fatalf("from %d: %d bytes since %v, %v; want at most %d since %v", from, bytes, since, err, before, at[from])
			}
			if from == info.Start && bytes != info.Bytes {
				t.Errorf("all of the log: %d bytes, want %d", bytes, info.Bytes)
			}
			before = bytes
		}
		if bytes, since, err := r.store.Backlog(logID(0), info.End); bytes != 0 || !since.IsZero() || err != nil {
			t.Errorf("from the end: %d bytes since %v, %v", bytes, since, err)
		}
	}
	check()
	r.close()
	r.open()
	check()
	if bytes, _, err := r.store.Backlog(logID(9), 0); bytes != 0 || err != nil {
		t.Errorf("a log never written: %d, %v", bytes, err)
	}
}
