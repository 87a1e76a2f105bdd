package data_test

import (
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/skeinmq/skein/internal/core/recordbatch"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/data"
)

// segments returns the names of the segment files in offset order, after making them durable.
func (k *keyedLog) segments() []string {
	k.must(k.store.Checkpoint())
	names := slices.DeleteFunc(k.fs.Files(), func(name string) bool { return !strings.HasSuffix(name, ".log") })
	slices.Sort(names)
	return names
}

// corrupt flips a bit in every stride bytes of a file, from a position on.
func (k *keyedLog) corrupt(name string, from, stride int64) {
	size, err := k.fs.Stat(name)
	k.must(err)
	for at := from; at < size; at += stride {
		k.must(k.fs.Flip(name, at, 1))
	}
}

func (k *keyedLog) reopen() {
	k.must(k.store.Close())
	k.open()
}

// scan returns the offsets of the readable records, and those that are reported as unreadable.
func (k *keyedLog) scan() (stored, lost []topology.Offset) {
	k.t.Helper()
	for at := k.store.Info(keyedID).Start; at < k.end(); {
		res, _, err := k.store.Read(keyedID, at, 300, nil)
		if err != nil || res.Next == at {
			k.t.Fatalf("Read(%d) = %+v, %v", at, res, err)
		}
		for _, r := range slices.Concat(res.Damaged, res.Missing) {
			for o := r.From; o < r.To; o++ {
				lost = append(lost, o)
			}
		}
		for _, c := range res.Batches {
			records, err := new(recordbatch.Decoder).Decode(c.Bytes)
			k.must(err)
			for _, r := range records {
				stored = append(stored, r.Offset)
			}
		}
		at = res.Next
	}
	return stored, lost
}

// compactAroundLosses completes a pass in which all damage counts as permanent.
func (k *keyedLog) compactAroundLosses() error {
	err := k.store.AdvanceCompaction(keyedID, k.end(), 0)
	opt := data.CompactOptions{Lost: func(data.OffsetRange) bool { return true }, Pinned: compactOptions.Pinned}
	for try := 0; err == nil && !k.store.Compaction(keyedID).Done(); try++ {
		if err = k.store.Compact(k.t.Context(), keyedID, opt); errors.Is(err, data.ErrCompactionDeferred) && try < 20 {
			err = nil // the pass has found more damage
		}
	}
	return err
}

// checkCompacted requires the last readable record of each key, and the same losses as before.
func (k *keyedLog) checkCompacted(stored, lost []topology.Offset) {
	k.t.Helper()
	last := map[string]topology.Offset{}
	for _, o := range stored {
		last[string(k.history[o].Key)] = o
	}
	want := slices.Sorted(maps.Values(last))
	if got, gotLost := k.scan(); !slices.Equal(got, want) || !slices.Equal(gotLost, lost) {
		k.t.Fatalf("records = %v, want %v\nlost = %v, want %v", got, want, gotLost, lost)
	}
}

// C2: lost records do not stop compaction wherever they are, and stay reported.
func TestC2CompactionWorksAroundLostRecords(t *testing.T) {
	for seed := range 100 {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			k, rng := newKeyedLog(t, seed, data.FlushAlways), rand.New(rand.NewPCG(uint64(seed), 2))
			for range 3 {
				k.write(1+rng.IntN(25), 6)
				names := k.segments()
				for range 1 + rng.IntN(3) {
					name := names[rng.IntN(len(names))]
					switch size, err := k.fs.Stat(name); {
					case err != nil || size == 0:
					case rng.IntN(6) == 0:
						k.must(k.fs.Remove(name))
					case rng.IntN(6) == 0:
						k.corrupt(name, 0, 20)
					default:
						k.corrupt(name, rng.Int64N(size), size)
					}
				}
				k.reopen()
				stored, lost := k.scan()
				k.must(k.store.AdvanceCompaction(keyedID, k.end(), 0))
				if err := k.store.Compact(t.Context(), keyedID, compactOptions); len(lost) > 0 && !errors.Is(err, data.ErrCompactionDeferred) {
					t.Fatalf("Compact = %v while the damage may still be repaired", err)
				}
				if rng.IntN(2) == 0 {
					k.reopen() // so that the pass has to find the damage
				}
				k.must(k.compactAroundLosses())
				k.checkCompacted(stored, lost)
				k.reopen()
				k.checkCompacted(stored, lost)
			}
		})
	}
}

func TestCompactionAroundLostRecordsSurvivesACrash(t *testing.T) {
	for _, at := range []int64{30, 300} { // in the first batch, and in a later one
		for step, crashed := 1, true; crashed; step++ {
			k := newKeyedLog(t, step, data.FlushAlways)
			k.write(12, 6)
			names := k.segments()
			k.corrupt(names[len(names)-1], at, 1000)
			stored, lost := k.scan()
			if len(lost) == 0 {
				t.Fatal("nothing was damaged")
			}
			k.fs.CrashAt(step)
			_ = k.compactAroundLosses()
			crashed = k.fs.Crashed()
			k.fs.Crash()
			k.fs.CrashAt(1 << 40)
			k.open()
			k.must(k.compactAroundLosses())
			k.checkCompacted(stored, lost)
		}
	}
}

// A segment without a readable batch has no age. It expires with the segment after it: not earlier,
// because a replica may still restore it, and not later.
func TestRetentionPassesUnreadableSegments(t *testing.T) {
	for name, damage := range map[string]func(k *keyedLog, name string){
		"corrupt": func(k *keyedLog, name string) { k.corrupt(name, 0, 20) },
		"removed": func(k *keyedLog, name string) { k.must(k.fs.Remove(name)) },
	} {
		t.Run(name, func(t *testing.T) {
			k := newKeyedLog(t, 1, data.FlushAlways)
			k.policy = data.Policy{SegmentBytes: 1000, SegmentAge: time.Minute, RetentionAge: time.Hour}
			k.write(20, 6)
			old := k.end()
			k.now = k.now.Add(50 * time.Minute)
			k.write(1, 6)
			damage(k, k.segments()[0])
			k.reopen()
			if k.store.Retain(); k.store.Info(keyedID).Start != 0 {
				t.Fatalf("start = %d before anything has expired", k.store.Info(keyedID).Start)
			}
			k.now = k.now.Add(20 * time.Minute)
			if k.store.Retain(); k.store.Info(keyedID).Start != old {
				t.Errorf("start = %d, want %d", k.store.Info(keyedID).Start, old)
			}
		})
	}
}

// The batches on both sides are lost, so the position of the one between them is unknown.
func TestFillInTheMiddleOfDamage(t *testing.T) {
	k := newKeyedLog(t, 1, data.FlushAlways)
	k.write(6, 6)
	res, _, err := k.store.Read(keyedID, 0, 1<<20, nil)
	k.must(err)
	name, pos := k.segments()[0], int64(0)
	for i, c := range res.Batches {
		if pos += int64(len(c.Bytes)); 1 <= i && i <= 3 {
			k.must(k.fs.Flip(name, pos-1, 1))
			k.must(k.fs.Flip(name, pos-int64(len(c.Bytes))+10, 0xff)) // its length
		}
	}
	if k.scan(); !slices.Equal(k.store.Damaged(keyedID), []data.OffsetRange{{From: 4, To: 16}}) {
		t.Fatalf("damaged = %v", k.store.Damaged(keyedID))
	}
	k.must(k.store.Fill(keyedID, [][]byte{res.Batches[2].Bytes}))
	for range 2 {
		if _, lost := k.scan(); !slices.Equal(lost, []topology.Offset{4, 5, 6, 7, 12, 13, 14, 15}) {
			t.Fatalf("lost = %v", lost)
		}
		k.reopen()
	}
}
