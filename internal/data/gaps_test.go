package data_test

import (
	"errors"
	"fmt"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/google/uuid"
	"github.com/skeinmq/skein/internal/base/integration"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/data"
)

// place appends a placed batch of n records.
func (r *rig) place(log topology.LogID, base topology.Offset, v topology.Version, tag string, n int) error {
	a := &data.Append{Log: log, Version: v, Placed: true, Base: base, Batch: r.batch(tag, n)}
	r.store.Commit([]*data.Append{a})
	if a.Base != base {
		r.t.Errorf("placed at %d, Commit says %d", base, a.Base)
	}
	return a.Err
}

// P2: what readers see of a log ends at a gap. Whoever gets that from others has no use for what comes after it yet.
func TestReadEndsAtGaps(t *testing.T) {
	r := newRig(t, nil)
	log := logID(1)
	r.mustPlace(log, 0, 1, "a", 5)
	r.mustPlace(log, 30, 4, "b", 5)
	r.store.SetHighWatermark(log, 35)
	for _, want := range []struct {
		from, next topology.Offset
		batches    int
		missing    offsets
	}{{0, 5, 1, nil}, {5, 30, 0, offsets{{From: 5, To: 30}}}, {17, 30, 0, offsets{{From: 17, To: 30}}}, {30, 35, 1, nil}} {
		res, _, err := r.store.Read(log, want.from, 1<<20, nil)
		if err != nil || res.Next != want.next || len(res.Batches) != want.batches || !reflect.DeepEqual(offsets(res.Missing), want.missing) {
			t.Errorf("at %d: %+v, %v", want.from, res, err)
		}
	}
}

func (r *rig) mustPlace(log topology.LogID, base topology.Offset, v topology.Version, tag string, n int) {
	r.t.Helper()
	if err := r.place(log, base, v, tag, n); err != nil {
		r.t.Fatal(err)
	}
}

// held reads a log up to its end, past the high watermark: what it holds and what it names as missing.
func (r *rig) held(log topology.LogID) (string, []data.OffsetRange) {
	r.t.Helper()
	var b strings.Builder
	var missing []data.OffsetRange
	info := r.store.Info(log)
	for at := info.Start; at < info.End; {
		res, _, err := r.store.ReadTo(log, at, info.End, 700, nil)
		if err != nil || res.Next <= at || len(res.Damaged) > 0 {
			r.t.Fatalf("read %s at %d of %+v: %+v, %v", log, at, info, res, err)
		}
		for _, c := range res.Batches {
			fmt.Fprintf(&b, "%d@%d ", c.Header.BaseOffset, c.Header.Version)
		}
		missing = append(missing, res.Missing...)
		at = res.Next
	}
	return strings.TrimSpace(b.String()), missing
}

type offsets = []data.OffsetRange

// restarts runs check now, after a clean stop, SIGKILL, and a power cut.
func (r *rig) restarts(check func(when string)) {
	r.t.Helper()
	check("now")
	r.fs.Kill()
	r.open()
	check("after SIGKILL")
	r.fs.Crash()
	r.open()
	check("after a power cut")
	r.close()
	r.open()
	check("after a clean stop")
	r.fs.Crash()
	r.open()
	check("after a power cut of an idle store")
}

// P2: a new span begins at the decided end of the one before, whether or not the replica holds what came before.
func TestPlaced(t *testing.T) {
	r := newRig(t, nil)
	log := logID(1)
	r.mustPlace(log, 0, 1, "a", 5)
	r.mustPlace(log, 5, 1, "b", 5)
	r.mustPlace(log, 30, 4, "c", 5)
	r.mustPlace(log, 35, 4, "d", 2)
	r.mustPlace(logID(2), 100, 4, "e", 1)
	for _, base := range []topology.Offset{36, -1, 1<<62 + 1} {
		if err := r.place(log, base, 4, "x", 1); !errors.Is(err, data.ErrMisplaced) || !strings.Contains(err.Error(), "ends at 37") {
			t.Errorf("placed at %d: %v", base, err)
		}
	}
	if err := r.place(log, 37, 3, "x", 1); !errors.Is(err, topology.ErrUnavailable) {
		t.Errorf("placed at a version below: %v", err)
	}
	round := []*data.Append{
		{Log: log, Version: 4, Placed: true, Base: 37, Batch: r.batch("f", 3)}, {Log: log, Version: 4, Placed: true, Base: 41, Batch: r.batch("g", 3)},
	}
	r.store.Commit(round)
	if !errors.Is(round[0].Err, data.ErrMisplaced) || !errors.Is(round[1].Err, data.ErrMisplaced) {
		t.Errorf("a gap within a round: %v, %v", round[0].Err, round[1].Err)
	}
	r.restarts(func(when string) {
		t.Helper()
		got, missing := r.held(log)
		if want := "0@1 5@1 30@4 35@4"; got != want || !reflect.DeepEqual(missing, offsets{{From: 10, To: 30}}) {
			t.Errorf("%s: %s, missing %v", when, got, missing)
		}
		if got, missing := r.held(logID(2)); got != "100@4" || !reflect.DeepEqual(missing, offsets{{From: 0, To: 100}}) {
			t.Errorf("%s: %s, missing %v", when, got, missing)
		}
		if got := r.store.Gaps(log, 50); !reflect.DeepEqual(got, offsets{{From: 10, To: 30}, {From: 37, To: 50}}) {
			t.Errorf("%s: gaps %v", when, got)
		}
		if got := r.store.Spans(log); !reflect.DeepEqual(got, []data.Span{{Version: 1, First: 0}, {Version: 4, First: 30}}) {
			t.Errorf("%s: stretches %v", when, got)
		}
		if got := r.store.Damaged(log); got != nil || r.store.Report().Damaged > 0 {
			t.Errorf("%s: damaged %v", when, got)
		}
		if info := r.store.Info(log); info.End != 37 || info.Version != 4 || info.HighWatermark != 0 {
			t.Errorf("%s: %+v", when, info)
		}
		if got := r.store.Logs(); !slices.Equal(got, []topology.LogID{log, logID(2)}) {
			t.Errorf("%s: logs %v", when, got)
		}
	})
}

// A clean stop keeps the high watermark, so a cluster that grows from one broker begins with it.
func TestCleanStopKeepsTheHighWatermark(t *testing.T) {
	r := newRig(t, nil)
	r.mustPlace(logID(1), 0, 1, "a", 5)
	r.mustPlace(logID(1), 5, 1, "b", 5)
	r.store.SetHighWatermark(logID(1), 10)
	r.close()
	r.open()
	if info := r.store.Info(logID(1)); info.HighWatermark != 10 {
		t.Errorf("%+v", info)
	}
}

// P1, P4: readers see what is on a majority, which may be known before it is here; a cut never goes below.
func TestHighWatermark(t *testing.T) {
	var moves []string
	r := newRig(t, nil)
	watch := func() {
		r.store.OnAdvance(func(log topology.LogID, hw topology.Offset) {
			moves = append(moves, fmt.Sprint(log.Partition, ":", hw))
		})
	}
	watch()
	log := logID(1)
	r.mustPlace(log, 0, 1, "a", 5)
	r.mustPlace(log, 5, 1, "b", 5)
	if res, _, err := r.store.Read(log, 0, 1000, nil); err != nil || len(res.Batches) > 0 || res.Next != 0 {
		t.Errorf("read above the high watermark: %+v, %v", res, err)
	}
	r.store.SetHighWatermark(log, 5)
	r.store.SetHighWatermark(log, 3)
	if res, _, err := r.store.Read(log, 0, 1000, nil); err != nil || len(res.Batches) != 1 || res.Next != 5 {
		t.Errorf("read to the high watermark: %+v, %v", res, err)
	}
	if res, _, err := r.store.ReadTo(log, 0, 9, 1000, nil); err != nil || len(res.Batches) != 1 || res.Next != 5 {
		t.Errorf("read to 9: %+v, %v", res, err)
	}
	if res, _, err := r.store.ReadTo(log, 0, 10, 1000, nil); err != nil || len(res.Batches) != 2 {
		t.Errorf("read to 10: %+v, %v", res, err)
	}
	if err := r.store.Truncate(log, 0); !errors.Is(err, data.ErrBelowHighWatermark) {
		t.Errorf("cut below the high watermark: %v", err)
	}
	if err := r.store.Truncate(log, 5); err != nil {
		t.Errorf("cut to the high watermark: %v", err)
	}
	r.store.SetHighWatermark(log, 12)
	r.store.SetHighWatermark(logID(2), 7)
	if info := r.store.Info(log); info.HighWatermark != 5 || r.store.HighWatermark(log) != 12 || r.store.HighWatermark(logID(2)) != 7 {
		t.Errorf("%+v, known %d", info, r.store.HighWatermark(log))
	}
	if res, _, err := r.store.Read(log, 12, 1000, nil); err != nil || res.Next != 12 {
		t.Errorf("read at a high watermark beyond the end: %+v, %v", res, err)
	}
	var out *data.OutOfRange
	if _, _, err := r.store.Read(log, 13, 1000, nil); !errors.As(err, &out) || out.End != 5 {
		t.Errorf("read beyond: %v", err)
	}
	r.mustPlace(log, 5, 2, "c", 9)
	if want := "1:5 1:12"; strings.Join(moves, " ") != want {
		t.Errorf("moves %v, want %s", moves, want)
	}
	if err := r.store.Checkpoint(); err != nil {
		t.Fatal(err)
	}
	r.restarts(func(when string) {
		t.Helper()
		if info := r.store.Info(log); info.HighWatermark != 12 || info.End != 14 || r.store.HighWatermark(logID(2)) != 7 {
			t.Errorf("%s: %+v, other %d", when, info, r.store.HighWatermark(logID(2)))
		}
		if got := r.store.Logs(); !slices.Equal(got, []topology.LogID{log}) {
			t.Errorf("%s: logs %v", when, got)
		}
	})
	r.store.SetHighWatermark(log, 14)
	r.close()
	r.open()
	if info := r.store.Info(log); info.HighWatermark != 14 {
		t.Errorf("after a clean stop: %+v", info)
	}
}

// P9: a follower that is behind learns a start above its end.
func TestStartBeyondEnd(t *testing.T) {
	r := newRig(t, nil)
	r.mustPlace(logID(1), 0, 1, "a", 5)
	r.mustPlace(logID(3), 0, 1, "a", 5)
	r.mustPlace(logID(3), 40, 2, "b", 5)
	for log, start := range map[topology.LogID]topology.Offset{logID(1): 20, logID(2): 30, logID(3): 20} {
		if err := r.store.SetStart(log, start); err != nil {
			t.Fatal(err)
		}
	}
	check := func(when string, want [3]string, gaps [3]offsets) {
		t.Helper()
		for i, want := range want {
			info := r.store.Info(logID(i + 1))
			if got := fmt.Sprint(info.Start, info.End, info.HighWatermark, info.Segments); got != want {
				t.Errorf("%s: log %d has %s, want %s", when, i+1, got, want)
			}
			if got := r.store.Gaps(logID(i+1), 0); len(got) != len(gaps[i]) || len(got) > 0 && !reflect.DeepEqual(got, gaps[i]) {
				t.Errorf("%s: log %d has gaps %v, want %v", when, i+1, got, gaps[i])
			}
		}
	}
	r.restarts(func(when string) {
		t.Helper()
		check(when, [3]string{"20 20 20 0", "30 30 30 0", "20 45 20 1"}, [3]offsets{2: {{From: 20, To: 40}}})
	})
	r.mustPlace(logID(1), 20, 2, "b", 5)
	r.mustPlace(logID(2), 35, 2, "b", 5)
	r.restarts(func(when string) {
		t.Helper()
		check(when, [3]string{"20 25 20 1", "30 40 30 1", "20 45 20 1"}, [3]offsets{1: {{From: 30, To: 35}}, 2: {{From: 20, To: 40}}})
	})
}

// P4: a cut takes back the span, and may end in a gap.
func TestTruncateWithGaps(t *testing.T) {
	for _, c := range []struct {
		name    string
		end     topology.Offset
		version topology.Version
		held    string
		missing offsets
	}{
		{"all of the last stretch", 30, 2, "0@1 5@2", offsets{{From: 10, To: 30}}},
		{"in the gap", 20, 2, "0@1 5@2", offsets{{From: 10, To: 20}}},
		{"where the gap begins", 10, 2, "0@1 5@2", nil},
		{"below the gap", 5, 1, "0@1", nil},
		{"in the last stretch", 35, 4, "0@1 5@2 30@4", offsets{{From: 10, To: 30}}},
	} {
		t.Run(c.name, func(t *testing.T) {
			r := newRig(t, nil)
			log := logID(1)
			r.mustPlace(log, 0, 1, "a", 5)
			r.mustPlace(log, 5, 2, "b", 5)
			r.mustPlace(log, 30, 4, "c", 5)
			r.mustPlace(log, 35, 4, "d", 5)
			r.close()
			r.open()
			if err := r.store.Truncate(log, c.end); err != nil { // the first that happens to the log in this run
				t.Fatal(err)
			}
			r.restarts(func(when string) {
				t.Helper()
				info := r.store.Info(log)
				got, missing := r.held(log)
				if info.End != c.end || info.Version != c.version || got != c.held || !reflect.DeepEqual(missing, []data.OffsetRange(c.missing)) {
					t.Errorf("%s: %+v: %s, missing %v", when, info, got, missing)
				}
			})
			r.mustPlace(log, c.end+3, 7, "e", 2)
			r.mustPlace(log, c.end+5, 7, "f", 2)
			want := slices.Clone(c.missing)
			if n := len(want); n > 0 && want[n-1].To == c.end {
				want[n-1].To += 3
			} else {
				want = append(want, data.OffsetRange{From: c.end, To: c.end + 3})
			}
			r.restarts(func(when string) {
				t.Helper()
				got, missing := r.held(log)
				if end := fmt.Sprintf("%s %d@7 %d@7", c.held, c.end+3, c.end+5); got != end || !reflect.DeepEqual(missing, []data.OffsetRange(want)) {
					t.Errorf("%s: %s, want %s; missing %v, want %v", when, got, end, missing, want)
				}
			})
		})
	}
}

// A log that opens shorter than checkpointed is damaged, not torn, also where gaps are before it: its end stays, and what it lacks is
// named before anybody reads it.
func TestShorterThanCheckpoint(t *testing.T) {
	for name, spoil := range map[string]func(r *rig, name string){
		"shorter": func(r *rig, name string) { r.shorten(name, 200) },
		"lost":    func(r *rig, name string) { _ = r.fs.Remove(name) },
	} {
		for _, clean := range []bool{true, false} {
			t.Run(fmt.Sprint(name, " clean ", clean), func(t *testing.T) {
				r := newRig(t, nil)
				log := logID(1)
				r.mustPlace(log, 0, 1, "a", 5)
				for i := range topology.Offset(10) {
					r.mustPlace(log, 30+5*i, 2, "chunk", 5)
				}
				files := r.places(log)
				if clean {
					r.close()
				} else if err := r.store.Checkpoint(); err != nil {
					t.Fatal(err)
				}
				spoil(r, files[len(files)-1].file)
				r.fs.Kill()
				r.open()
				if info := r.store.Info(log); info.End != 80 || info.Version != 2 {
					t.Errorf("%+v", info)
				}
				gaps := r.store.Gaps(log, 0)
				if n := len(gaps); n == 0 || gaps[n-1].To != 80 || gaps[0].From != 5 {
					t.Errorf("gaps %v", gaps)
				}
				if len(r.store.Damaged(log)) == 0 {
					t.Error("nothing is damaged")
				}
				if err := r.place(log, 79, 2, "x", 1); !errors.Is(err, data.ErrMisplaced) {
					t.Errorf("placed below the noted end: %v", err)
				}
				r.mustPlace(log, 80, 2, "x", 1)
			})
		}
	}
}

// Where the database is lost, a replica must not say that its logs begin with what it holds: others would drop the rest (P9).
func TestLostCheckpointsWithGaps(t *testing.T) {
	r := newRig(t, nil)
	log := logID(1)
	r.mustPlace(log, 7, 1, "a", 5)
	r.mustPlace(log, 30, 4, "b", 5)
	if err := r.store.Fill(log, [][]byte{r.at(20, 2, "c", 5)}); err != nil {
		t.Fatal(err)
	}
	r.close()
	r.kv.Wipe()
	r.open()
	r.restarts(func(when string) {
		t.Helper()
		got, missing := r.held(log)
		if info := r.store.Info(log); info.Start != 0 || info.End != 35 || got != "7@1 20@2 30@4" || !reflect.DeepEqual(missing, offsets{{From: 0, To: 7}, {From: 12, To: 20}, {From: 25, To: 30}}) {
			t.Errorf("%s: %+v: %s, missing %v", when, info, got, missing)
		}
	})
}

// Retention stays below the high watermark, does not run over gaps, and leaves the logs of others alone (P9).
func TestRetentionWithGaps(t *testing.T) {
	leads := true
	r := newRig(t, func(cfg *data.Config) {
		cfg.Retains = func(topology.LogID) bool { return leads }
		cfg.Policy = func(uuid.UUID) (data.Policy, bool) {
			return data.Policy{RetentionAge: time.Hour, SegmentBytes: 1}, true
		}
	})
	log := logID(1)
	r.mustPlace(log, 0, 1, "a", 5)
	r.mustPlace(log, 5, 1, "a", 5)
	r.mustPlace(log, 30, 2, "b", 5)
	r.now = r.now.Add(2 * time.Hour)
	r.mustPlace(log, 50, 3, "c", 5)
	start := func(want topology.Offset, why string) {
		t.Helper()
		r.store.Retain()
		if info := r.store.Info(log); info.Start != want {
			t.Errorf("%s: the log starts at %d, want %d", why, info.Start, want)
		}
	}
	start(0, "nothing is on a majority")
	r.store.SetHighWatermark(log, 7)
	leads = false
	start(0, "the leader moves the start")
	leads = true
	start(7, "up to the high watermark")
	r.store.SetHighWatermark(log, 55)
	start(35, "the gap behind may hold younger records")
	r.now = r.now.Add(2 * time.Hour)
	start(55, "all is old")
	if got := r.store.Gaps(log, 0); got != nil {
		t.Errorf("gaps %v", got)
	}
}

// Each byte of the journal is flipped in turn after a SIGKILL, where every round left a gap. The segments have all bytes too, so
// nothing is lost, no gap is taken for damage, and none for what was there.
func TestDamagedJournalWithGaps(t *testing.T) {
	integration.Test(t)
	const rounds = 4
	log := logID(0)
	fill := func(r *rig) {
		for i := range topology.Offset(rounds) {
			r.mustPlace(log, 10*i+5, topology.Version(i+1), "chunk", 5)
		}
	}
	probe := newRig(t, nil)
	one := int64(32 + 2*60 + len(probe.batch("chunk", 5)))
	for at := int64(0); at < rounds*one; at++ {
		r := newRig(t, nil)
		fill(r)
		if err := r.fs.Flip("/data/journal/0.journal", data.JournalFileStart+at, 0x20); err != nil {
			t.Fatal(err)
		}
		r.fs.Kill()
		r.open()
		want, wantGaps := "5@1 15@2 25@3 35@4", offsets{{From: 0, To: 5}, {From: 10, To: 15}, {From: 20, To: 25}, {From: 30, To: 35}}
		got, missing := r.held(log)
		if last := (rounds - 1) * one; at >= last && at < last+32+2*60 && len(missing) == 3 {
			want, wantGaps = "5@1 15@2 25@3", wantGaps[:3] // with its head damaged the last record cannot be told from one that was never acknowledged
		}
		if got != want || !reflect.DeepEqual(missing, wantGaps) || !reflect.DeepEqual(r.store.Gaps(log, 0), []data.OffsetRange(wantGaps)) {
			t.Fatalf("byte %d: %s, missing %v, gaps %v", at, got, missing, r.store.Gaps(log, 0))
		}
	}
}
