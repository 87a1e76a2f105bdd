package data_test

import (
	"errors"
	"os"
	"reflect"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/skeinmq/skein/internal/core/recordbatch"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/data"
	"github.com/skeinmq/skein/internal/data/memfs"
)

// at is a sealed batch with its place.
func (r *rig) at(base topology.Offset, v topology.Version, tag string, n int) []byte {
	b := r.batch(tag, n)
	recordbatch.SetPosition(b, base, v)
	return b
}

// P6: what was never here is filled in, below, between and behind the segments, once, and stays.
func TestFill(t *testing.T) {
	for _, flush := range []data.FlushPolicy{data.FlushAlways, data.FlushInterval} {
		t.Run(flush.String(), func(t *testing.T) {
			r := newRig(t, func(cfg *data.Config) { cfg.Flush = flush })
			log := logID(1)
			r.mustPlace(log, 10, 2, "b", 5)
			r.mustPlace(log, 30, 4, "d", 5)
			fill := func(batches ...[]byte) {
				t.Helper()
				if err := r.store.Fill(log, batches); err != nil {
					t.Fatal(err)
				}
			}
			fill(r.at(20, 3, "c", 5), r.at(25, 4, "c", 5))
			fill(r.at(15, 2, "c", 5))
			fill(r.at(0, 1, "a", 5), r.at(5, 2, "a", 5), r.at(10, 2, "b", 5), r.at(15, 2, "c", 5))
			r.fs.Crash()
			r.open()
			if flush == data.FlushInterval { // what was appended before the fill went to disk with it
				r.store.Commit(nil)
			}
			fill(r.at(35, 4, "e", 5), r.at(40, 4, "e", 5), r.at(50, 5, "f", 5))
			r.restarts(func(when string) {
				t.Helper()
				got, missing := r.held(log)
				if want := "0@1 5@2 10@2 15@2 20@3 25@4 30@4 35@4 40@4 50@5"; got != want || !reflect.DeepEqual(missing, []data.OffsetRange{{From: 45, To: 50}}) {
					t.Errorf("%s: %s, missing %v", when, got, missing)
				}
				want := []data.Span{{Version: 1}, {Version: 2, First: 5}, {Version: 3, First: 20}, {Version: 4, First: 25}, {Version: 5, First: 50}}
				if got := r.store.Spans(log); !reflect.DeepEqual(got, want) {
					t.Errorf("%s: stretches %v", when, got)
				}
				if info := r.store.Info(log); info.Start != 0 || info.End != 55 || !info.Oldest.Equal(r.now) {
					t.Errorf("%s: %+v", when, info)
				}
			})
			r.mustPlace(log, 55, 5, "g", 1)
		})
	}
}

// P5, P6: a process that is killed in the middle of a fill keeps what was appended behind the gap, checkpointed or not.
func TestKilledInAFill(t *testing.T) {
	for _, flush := range []data.FlushPolicy{data.FlushAlways, data.FlushInterval} {
		for step := 1; ; step++ {
			r := newRig(t, func(cfg *data.Config) { cfg.Flush = flush })
			log := logID(1)
			r.mustPlace(log, 0, 1, "a", 5)
			if err := r.store.Checkpoint(); err != nil {
				t.Fatal(err)
			}
			r.fs.Kill()
			r.open() // its end is checkpointed now
			r.mustPlace(log, 20, 3, "c", 5)
			r.mustPlace(log, 25, 3, "d", 5)
			r.fs.CrashAt(step)
			err := r.store.Fill(log, [][]byte{r.at(5, 1, "b", 5), r.at(10, 2, "b", 5)})
			for range 3 { // and again
				r.fs.Kill()
				r.open()
				got, missing := r.held(log)
				switch got {
				case "0@1 5@1 10@2 20@3 25@3":
				case "0@1 5@1 20@3 25@3", "0@1 20@3 25@3":
					if err == nil {
						t.Errorf("%v, killed after step %d: %s", flush, step, got)
					}
				default:
					t.Errorf("%v, killed in step %d: %s, missing %v", flush, step, got, missing)
				}
				if info := r.store.Info(log); info.End != 30 {
					t.Errorf("%v, killed in step %d: %+v", flush, step, info)
				}
			}
			if err := r.store.Fill(log, [][]byte{r.at(5, 1, "b", 5), r.at(10, 2, "b", 5)}); err != nil {
				t.Errorf("%v, killed in step %d: fill again: %v", flush, step, err)
			}
			if got, _ := r.held(log); got != "0@1 5@1 10@2 20@3 25@3" {
				t.Errorf("%v, killed in step %d, and filled again: %s", flush, step, got)
			}
			r.close()
			if err == nil {
				break
			}
		}
	}
}

// P6: nor does a power cut in the middle of a fill take what was flushed behind the gap (TestCrash/interval, seed 548).
func TestPowerCutInAFill(t *testing.T) {
	for step := 1; ; step++ {
		r := newRig(t, func(cfg *data.Config) { cfg.Flush = data.FlushInterval })
		log := logID(1)
		r.mustPlace(log, 0, 1, "a", 5)
		r.fs.Kill()
		r.open()
		r.mustPlace(log, 20, 3, "c", 5)
		if err := r.store.Checkpoint(); err != nil { // flushed, and not checkpointed yet
			t.Fatal(err)
		}
		r.fs.CrashAt(step)
		err := r.store.Fill(log, [][]byte{r.at(5, 1, "b", 5), r.at(10, 2, "b", 5)})
		r.fs.Crash()
		r.open()
		if got, _ := r.held(log); !strings.HasPrefix(got, "0@1") || !strings.HasSuffix(got, "20@3") {
			t.Errorf("power cut in step %d: %s", step, got)
		}
		if err == nil {
			break
		}
	}
}

// P6: a fill never replaces what is held, and never breaks the order of the versions.
func TestFillRejected(t *testing.T) {
	r := newRig(t, nil)
	log := logID(1)
	r.mustPlace(log, 10, 2, "b", 5)
	r.mustPlace(log, 30, 4, "d", 5)
	for name, c := range map[string]struct {
		batches [][]byte
		err     error
	}{
		"over the end of a gap":        {[][]byte{r.at(25, 3, "x", 6)}, data.ErrMisplaced},
		"over the begin of a gap":      {[][]byte{r.at(14, 2, "x", 2)}, data.ErrMisplaced},
		"over a segment":               {[][]byte{r.at(5, 2, "x", 20)}, data.ErrMisplaced},
		"other version where held":     {[][]byte{r.at(10, 1, "x", 5)}, data.ErrMisplaced},
		"version above the next":       {[][]byte{r.at(20, 5, "x", 5)}, data.ErrMisplaced},
		"version below the one before": {[][]byte{r.at(20, 1, "x", 5)}, data.ErrMisplaced},
		"first above the next":         {[][]byte{r.at(0, 3, "x", 5)}, data.ErrMisplaced},
		"descending in the call":       {[][]byte{r.at(20, 3, "x", 5), r.at(15, 3, "x", 5)}, data.ErrMisplaced},
		"versions descend in the call": {[][]byte{r.at(15, 4, "x", 5), r.at(20, 3, "x", 5)}, data.ErrMisplaced},
		"over the end":                 {[][]byte{r.at(34, 4, "x", 5)}, data.ErrMisplaced},
		"no batch":                     {[][]byte{[]byte("x")}, recordbatch.ErrCorrupt},
	} {
		if err := r.store.Fill(log, c.batches); !errors.Is(err, c.err) {
			t.Errorf("%s: %v", name, err)
		}
	}
	r.restarts(func(when string) {
		t.Helper()
		if got, missing := r.held(log); got != "10@2 30@4" || !reflect.DeepEqual(missing, []data.OffsetRange{{From: 0, To: 10}, {From: 15, To: 30}}) {
			t.Errorf("%s: %s, missing %v", when, got, missing)
		}
	})
}

// P9: a fetched piece may begin with a batch that lies partly below the start.
func TestFillOverStart(t *testing.T) {
	r := newRig(t, nil)
	log := logID(1)
	r.mustPlace(log, 30, 4, "d", 5)
	if err := r.store.SetStart(log, 12); err != nil {
		t.Fatal(err)
	}
	if err := r.store.Fill(log, [][]byte{r.at(5, 1, "a", 5), r.at(10, 2, "a", 5), r.at(15, 2, "a", 5)}); err != nil {
		t.Fatal(err)
	}
	r.restarts(func(when string) {
		t.Helper()
		if got, missing := r.held(log); got != "10@2 15@2 30@4" || !reflect.DeepEqual(missing, []data.OffsetRange{{From: 20, To: 30}}) {
			t.Errorf("%s: %s, missing %v", when, got, missing)
		}
	})
}

// P9: the same where that batch is the first one that the log gets, and perhaps the only one there is.
func TestFillOverStartOfEmpty(t *testing.T) {
	r := newRig(t, nil)
	one, more := logID(1), logID(2)
	for log, batches := range map[topology.LogID][][]byte{
		one: {r.at(10, 2, "a", 5)}, more: {r.at(5, 1, "a", 5), r.at(10, 2, "a", 5), r.at(15, 2, "a", 5)},
	} {
		if err := r.store.SetStart(log, 12); err != nil {
			t.Fatal(err)
		}
		if err := r.store.Fill(log, batches); err != nil {
			t.Fatal(err)
		}
	}
	check := func(log topology.LogID, want string) func(string) {
		return func(when string) {
			t.Helper()
			if got, missing := r.held(log); got != want || len(missing) > 0 || r.store.Info(log).Start != 12 {
				t.Errorf("%s: %s, missing %v, %+v", when, got, missing, r.store.Info(log))
			}
		}
	}
	r.restarts(check(one, "10@2"))
	r.restarts(check(more, "10@2 15@2"))
	r.mustPlace(one, 15, 2, "b", 5)
	r.restarts(check(one, "10@2 15@2"))
}

// A damaged batch is replaced by the same bytes, in whatever pieces they come; where a file is too short or gone, what it had
// is filled in like a gap.
func TestFillDamage(t *testing.T) {
	for _, c := range []struct {
		name  string
		spoil func(r *rig, p []place)
	}{
		{"flipped", func(r *rig, p []place) {
			for _, p := range p {
				if err := r.fs.Flip(p.file, p.pos+p.size-5, 1); err != nil {
					r.t.Fatal(err)
				}
			}
		}},
		{"headers flipped", func(r *rig, p []place) {
			for _, p := range p {
				if err := r.fs.Flip(p.file, p.pos+10, 0x41); err != nil {
					r.t.Fatal(err)
				}
			}
		}},
		{"cut", func(r *rig, p []place) { r.shorten(p[0].file, p[0].pos+7) }},
		{"cut where a chunk ends", func(r *rig, p []place) { r.shorten(p[0].file, p[0].pos) }},
		{"removed", func(r *rig, p []place) { _ = r.fs.Remove(p[0].file) }},
	} {
		t.Run(c.name, func(t *testing.T) {
			for _, back := range []bool{false, true} {
				for _, at := range []int{0, 1, 7, 20, 35, 39} {
					r := newRig(t, nil)
					log := logID(1)
					r.mustPlace(log, 7, 1, "z", 3)
					for i := range 40 {
						r.mustPlace(log, topology.Offset(10+5*i), 2+topology.Version(i/15), "chunk", 5)
					}
					want, gaps := r.held(log)
					batches := map[topology.Offset][]byte{}
					for o := topology.Offset(7); o < 210; {
						res, _, err := r.store.ReadTo(log, o, 210, 1, nil)
						if err != nil {
							t.Fatal(err)
						}
						batches[o], o = res.Batches[0].Bytes, res.Next
					}
					r.close()
					places := r.places(log)
					c.spoil(r, places[at:min(at+3, len(places))])
					r.open()
					for o := topology.Offset(0); o < 210; {
						res, _, err := r.store.ReadTo(log, o, 210, 1000, nil)
						if err != nil {
							t.Fatal(err)
						}
						o = res.Next
					}
					lost := r.store.Gaps(log, 0)
					if !slices.ContainsFunc(lost, func(g data.OffsetRange) bool { return g.To > 7 }) {
						t.Fatalf("at %d: nothing is lost: %v", at, lost)
					}
					for _, g := range lost {
						var list [][]byte
						for o := max(g.From, 7); o < g.To; o += 5 {
							list = append(list, batches[o])
							if o == 7 {
								o = 5
							}
						}
						if back {
							slices.Reverse(list)
						}
						for _, b := range list {
							if err := r.store.Fill(log, [][]byte{b}); err != nil {
								t.Fatalf("at %d: fill of %v: %v", at, g, err)
							}
						}
					}
					if d := r.store.Damaged(log); len(d) > 0 {
						t.Fatalf("at %d: still damaged: %v", at, d)
					}
					r.restarts(func(when string) {
						t.Helper()
						if got, missing := r.held(log); got != want || !reflect.DeepEqual(missing, gaps) {
							t.Fatalf("at %d: %s:\n%s, missing %v\n%s", at, when, got, missing, want)
						}
					})
					r.mustPlace(log, 215, 9, "more", 1)
				}
			}
		})
	}
}

// What readers come across from two places is one damage: filled once, nothing is left of it.
func TestFillDamageThatWasFoundTwice(t *testing.T) {
	r := newRig(t, nil)
	log := logID(1)
	var batches [][]byte
	for i := range 4 { // the last one in a segment of its own
		r.mustPlace(log, topology.Offset(i), 1, strings.Repeat("x", 1200), 1)
		res, _, err := r.store.ReadTo(log, topology.Offset(i), 4, 1, nil)
		if err != nil {
			t.Fatal(err)
		}
		batches = append(batches, res.Batches[0].Bytes)
	}
	r.close()
	places := r.places(log)
	r.shorten(places[2].file, places[2].pos+7)
	if err := r.fs.Flip(places[1].file, places[1].pos+places[1].size-5, 1); err != nil {
		t.Fatal(err)
	}
	r.open()
	for _, at := range []topology.Offset{2, 1} {
		if res, _, err := r.store.ReadTo(log, at, 4, 1, nil); err != nil || !slices.Equal(res.Damaged, []data.OffsetRange{{From: at, To: 3}}) {
			t.Fatalf("read at %d: %+v, %v", at, res, err)
		}
	}
	if err := r.store.Fill(log, batches[1:3]); err != nil {
		t.Fatal(err)
	}
	if lost := r.store.Gaps(log, 4); len(lost) > 0 {
		t.Errorf("%v is still lost", lost)
	}
}

func (r *rig) shorten(name string, size int64) {
	r.t.Helper()
	f, err := r.fs.Open(name, os.O_RDWR)
	if err != nil {
		r.t.Fatal(err)
	}
	if err := errors.Join(f.Truncate(size), f.Sync(), f.Close()); err != nil {
		r.t.Fatal(err)
	}
}

// What a fill that failed has left is gone before another one is taken in, also where that spans it.
func TestFillAfterFailure(t *testing.T) {
	r := newRig(t, nil)
	log := logID(1)
	r.mustPlace(log, 0, 1, "a", 10)
	r.mustPlace(log, 30, 2, "b", 5)
	if err := r.store.Checkpoint(); err != nil {
		t.Fatal(err)
	}
	r.fs.Fail(func(op memfs.Op) error {
		if op.Kind == memfs.OpSyncDir {
			return syscall.EIO
		}
		return nil
	})
	if err := r.store.Fill(log, [][]byte{r.at(20, 1, "x", 5)}); !errors.Is(err, topology.ErrUnavailable) {
		t.Fatalf("fill: %v", err)
	}
	if got, missing := r.held(log); got != "0@1 30@2" || !reflect.DeepEqual(missing, []data.OffsetRange{{From: 10, To: 30}}) {
		t.Errorf("%s, missing %v", got, missing)
	}
	r.fs.Fail(nil)
	if err := r.store.Fill(log, [][]byte{r.at(10, 1, "c", 12), r.at(22, 2, "c", 8)}); err != nil {
		t.Fatal(err)
	}
	r.restarts(func(when string) {
		t.Helper()
		if got, missing := r.held(log); got != "0@1 10@1 22@2 30@2" || missing != nil {
			t.Errorf("%s: %s, missing %v", when, got, missing)
		}
	})
}
