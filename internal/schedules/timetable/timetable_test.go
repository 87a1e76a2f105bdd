package timetable

import (
	"bytes"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
)

var update = flag.Bool("update", false, "rewrite the golden file")

func decodeBatch(w *world, b *batch) (records []written) {
	w.must(json.Unmarshal(b.Bytes, &records))
	return records
}

// wantTicks compares the records with their ticks, in seconds since the world began.
func (w *world) wantTicks(want ...int64) {
	w.t.Helper()
	var got []int64
	for _, r := range w.records {
		got = append(got, r.At/1000-time.Date(2024, 1, 1, 0, 0, 0, 0, time.UTC).Unix())
	}
	if !slices.Equal(got, want) {
		w.t.Fatalf("got the ticks %v, want %v", got, want)
	}
}

func (w *world) status(name string) core.ScheduleStatus {
	w.t.Helper()
	status, err := w.m.Describe(name)
	w.must(err)
	return status
}

func TestS2OneRecordStandsForAnOutage(t *testing.T) {
	w := newWorld(t)
	w.put(every("a", 2*time.Second))
	w.run(6 * time.Second) // as short as a failover
	w.wantTicks(2, 4, 6)
	w.failOver()
	w.run(95 * time.Second)
	w.wantTicks(2, 4, 6, 100)
	w.run(time.Second)
	w.wantTicks(2, 4, 6, 100, 102)
}

func TestRepeatedPutChangesNothing(t *testing.T) {
	w := newWorld(t)
	r := every("a", 10*time.Second)
	w.put(r)
	w.run(3 * time.Second)
	_, err := w.m.Pause(w.now, r.ScheduleTarget, true)
	w.must(err)
	w.run(30 * time.Second)

	r.Creator.Principal = "User:other"
	if status := w.put(r); !status.Paused || status.Creator.Principal != "" || w.m.log.HasUnwritten() {
		t.Fatalf("got %+v", status)
	}
	r.Definition.Value = []byte("new")
	if status := w.put(r); !status.Paused || status.Creator != r.Creator {
		t.Fatalf("got %+v", status)
	}
	r.Paused = new(false)
	w.put(r)
	w.run(7 * time.Second)
	w.wantTicks(40) // in the first phase, and none for the pause
}

func TestS2ClockThatStepsBackRepeatsNoTick(t *testing.T) {
	w := newWorld(t)
	w.put(every("a", time.Second))
	w.run(3 * time.Second)
	w.run(-time.Minute)
	w.put(every("a", 2*time.Second))
	for range 62 {
		w.run(time.Second)
	}
	w.wantTicks(1, 2, 3, 5)
}

func TestFailureIsReportedUntilTheTickIsWritten(t *testing.T) {
	w := newWorld(t)
	w.put(every("a", time.Minute))
	for failingStep := range 3 {
		w.advance(time.Minute)
		for range failingStep {
			w.step(false)
		}
		call := w.step(true)
		if s := w.status("a"); !strings.Contains(s.Error, errFault.Error()) || s.FailingSince != w.now.UnixMilli() || w.counts[Failing] != 1 {
			t.Fatalf("after %T: got %+v and %v", call, s, w.counts)
		}
		w.run(time.Second)
		if s := w.status("a"); s.Error != "" || w.counts[Failing] != 0 {
			t.Fatalf("after %T: got %+v and %v", call, s, w.counts)
		}
	}
	w.wantTicks(60, 120, 180)
}

func TestStuckWriteDelaysNoOtherSchedule(t *testing.T) {
	w := newWorld(t)
	w.put(every("stuck", time.Second))
	w.advance(time.Second)
	w.step(false)
	w.step(false)
	w.flush()
	w.effects = nil // its write never returns
	w.put(every("other", time.Second))
	w.run(2 * time.Second)
	w.wantTicks(2, 3)
}

func TestBlindSearchIsNotRepeated(t *testing.T) {
	w := newWorld(t)
	w.put(every("a", time.Minute))
	w.advance(time.Minute)
	w.step(false)
	w.step(false)
	w.flush()
	w.effects[0].Call.(*Write).Result.Blind = true
	w.effects[0].Done(w.now)
	w.effects = nil
	if s := w.status("a"); s.Last.Tick != 0 || s.Error == "" {
		t.Fatalf("got %+v, although the record is not known to be written", s)
	}
	w.run(time.Minute)
	w.wantTicks(120)
	if s := w.status("a"); s.Error != "" {
		t.Errorf("got %+v after a tick was written", s)
	}
}

func TestChangeNeedsTheCheckedAccess(t *testing.T) {
	w := newWorld(t)
	w.put(every("a", time.Minute))
	target := core.ScheduleTarget{Name: "a", Checked: &core.ScheduleAccess{Topic: "other"}}
	if err := w.m.Delete(target); !errors.Is(err, topology.ErrConflict) {
		t.Fatalf("got %v", err)
	}
}

func TestMemoryIsSharedFairly(t *testing.T) {
	w := newWorld(t)
	var err error
	for i := 0; err == nil; i++ {
		_, _, err = w.m.Put(w.now, every(fmt.Sprint(i), time.Minute))
	}
	if !errors.Is(err, topology.ErrBusy) || len(w.m.entries) != 1024 {
		t.Fatalf("got %v after %d schedules", err, len(w.m.entries))
	}
	w.put(every("0", time.Hour)) // it does not grow
	other := every("other", time.Minute)
	other.Creator.Principal = "User:other"
	w.put(other)
}

func TestIdleMachineHasNoTimer(t *testing.T) {
	w := newWorld(t)
	r := every("a", time.Second)
	r.Paused = new(true)
	w.put(r)
	if next := w.m.NextTick(); !next.IsZero() {
		t.Fatalf("got %s", next)
	}
}

// The records are a stored format (docs/internals/formats.md).
func TestStoredRecords(t *testing.T) {
	w := newWorld(t)
	r := every("a", time.Minute)
	r.Definition.Key = []byte("k")
	r.Definition.Headers = []core.ScheduleHeader{{Name: "h", Value: []byte{}}}
	r.Creator = core.PushOwner{Principal: "User:app", IsUser: true}
	w.put(r)
	w.advance(time.Minute)
	w.step(false)
	w.step(false)
	w.m.snapshot()
	w.run(0)
	r.Definition.ScheduleTiming = core.ScheduleTiming{Cron: "@daily", TimeZone: "UTC"}
	r.Paused = new(true)
	w.put(r)
	w.must(w.m.Delete(r.ScheduleTarget))
	w.flush()

	const path = "testdata/records.golden"
	got := append(bytes.Join(w.log, []byte("\n")), '\n')
	if *update {
		w.must(os.WriteFile(path, got, 0o644))
	}
	want, err := os.ReadFile(path)
	w.must(err)
	if !bytes.Equal(got, want) {
		t.Errorf("got\n%s\nwant\n%s", got, want)
	}
}

func TestCopyHoldsAFullPoolInAnyOrder(t *testing.T) {
	source := newWorld(t)
	var schedules []core.Schedule
	for _, principal := range []string{"User:a", "User:b"} {
		for {
			r := every(fmt.Sprint(len(schedules)), time.Minute)
			r.Creator.Principal = principal
			_, _, err := source.m.Put(source.now, r)
			if errors.Is(err, topology.ErrBusy) {
				break
			}
			source.must(err)
			schedules = append(schedules, source.m.entries[r.Name].Schedule)
		}
	}
	slices.Reverse(schedules)
	for name, add := range map[string]func(*world, core.Schedule) error{
		"restore": func(w *world, s core.Schedule) error { return w.m.Import(w.now, s) },
		"link": func(w *world, s core.Schedule) error {
			return w.m.Replace(Replacement{Name: s.Name, Old: Digest(nil), Want: &s})
		},
	} {
		t.Run(name, func(t *testing.T) {
			w := newWorld(t)
			for _, s := range schedules {
				w.must(add(w, s))
			}
			for _, s := range schedules {
				s.Name += "-again"
				if errors.Is(add(w, s), topology.ErrBusy) {
					return
				}
			}
			t.Error("the copy has no limit")
		})
	}
}
