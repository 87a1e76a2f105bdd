package timetable

import (
	"testing"
	"time"

	"github.com/skeinmq/skein/internal/core"
)

func TestTicksLostToAFastClockAreReported(t *testing.T) {
	w := newWorld(t)
	wantFailing := func(when string, want int) {
		t.Helper()
		w.m.Tick(w.now) // a real timer does not follow the wall clock
		if w.counts[Failing] != want {
			t.Fatalf("%s: got %v, want %d failing", when, w.counts, want)
		}
	}
	w.put(every("fired", time.Minute))
	w.put(every("unaffected", 24*time.Hour))
	w.run(8 * time.Hour)
	w.put(every("set", time.Hour))
	w.run(-time.Second)
	wantFailing("with a small skew", 0)
	w.run(time.Second - 7*time.Hour)
	wantFailing("after the correction", 2)
	w.failOver()
	wantFailing("at a successor", 2)
	w.run(7 * time.Hour)
	wantFailing("once no tick is left out", 0)
	w.run(time.Minute)
	w.wantTicks(8*3600, 8*3600+60)
}

func TestStoredTickFollowsNewZoneData(t *testing.T) {
	w := newWorld(t)
	w.now = time.Date(2027, 1, 1, 0, 0, 0, 0, time.UTC)
	s := core.Schedule{Name: "stored", Next: w.now.Add(17 * time.Hour).UnixMilli()} // by release 2025c
	s.ScheduleTiming = core.ScheduleTiming{Cron: "0 9 * * *", TimeZone: "America/Vancouver"}
	w.m.commit(&record{Schedule: &stored{Schedule: s}})
	w.flush()
	w.failOver()
	s.Name = "restored"
	w.must(w.m.Import(w.now, s))

	for _, name := range []string{"stored", "restored"} {
		got := time.UnixMilli(w.status(name).Next)
		if !got.Equal(w.now.Add(16 * time.Hour)) {
			t.Errorf("%s: the next tick is at %s", name, got.UTC())
		}
	}
}
