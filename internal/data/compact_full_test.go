package data_test

import (
	"errors"
	"slices"
	"testing"
	"time"

	"github.com/skeinmq/skein/internal/data"
)

// newFullKeyedLog returns a log of small segments whose disk another program has filled.
func newFullKeyedLog(t *testing.T, write func(*keyedLog)) *keyedLog {
	k := newKeyedLog(t, 1, data.FlushAlways)
	k.must(k.store.Close())
	k.cfg.ReserveBytes = 1 << 20
	k.open()
	write(k)
	k.must(k.store.Checkpoint())
	k.fs.SetForeign(k.store.DiskUsage().Free)
	if k.store.Admit(1) == nil {
		t.Fatal("the disk is not full")
	}
	return k
}

// C2: a full disk makes a pass due that would otherwise wait, and the pass runs from the reserve.
func TestCompactionOnAFullDisk(t *testing.T) {
	k := newFullKeyedLog(t, func(k *keyedLog) { k.write(100, 5) })
	k.now = k.now.Add(time.Second) // the last segment is not old enough to roll
	if target, err := k.store.CompactionDue(keyedID); err != nil || target != k.end() {
		t.Fatalf("CompactionDue = %d, %v, want %d", target, err, k.end())
	}
	k.compactAndCheck(k.end(), 0)
}

// C2: a full replica that lacks records compacts the others, but keeps tombstones and its progress.
func TestPartialCompactionOnAFullDisk(t *testing.T) {
	k := newFullKeyedLog(t, func(k *keyedLog) { k.write(100, 5) })
	if err := k.compact(k.end()+40, 0); !errors.Is(err, data.ErrCompactionDeferred) {
		t.Fatalf("Compact = %v, want it deferred", err)
	}
	if got, _ := k.read(); !slices.Equal(got, k.survivors(k.end(), 0)) {
		t.Errorf("offsets = %v, want %v", got, k.survivors(k.end(), 0))
	}
	if c := k.store.Compaction(keyedID); c.Cleaned != 0 {
		t.Errorf("a partial pass counts as complete: %+v", c)
	}
}

// P5: the part of the reserve that deletions need is restored from little free space.
func TestLastQuarterOfTheReserveIsRestored(t *testing.T) {
	k := newFullKeyedLog(t, func(*keyedLog) {})
	k.policy.FreesSpace = true
	foreign := int64(64<<20) - k.store.DiskUsage().Free // more than the disk holds
	k.fs.SetForeign(foreign)
	for k.store.DiskUsage().Reserve > 0 {
		_ = k.store.EnsureSpace(keyedID, 1)
	}
	for k.store.DiskUsage().Free == 0 {
		foreign -= 300 << 10
		k.fs.SetForeign(foreign)
	}
	k.fs.SetForeign(foreign + k.store.DiskUsage().Free - 300<<10)
	if k.store.Admit(1) == nil || k.store.DiskUsage().Reserve != 128<<10 {
		t.Errorf("room = %+v, want a full disk with a quarter of the reserve file", k.store.DiskUsage())
	}
}
