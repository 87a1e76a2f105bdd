package data_test

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"testing"

	"github.com/skeinmq/skein/internal/core/recordbatch"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/data"
)

// locate returns the end of the run at from, or from if there is none. The run must cover exactly
// the batches that its header describes.
func (r *pinRig) locate(from, to topology.Offset, maxBytes int) topology.Offset {
	r.t.Helper()
	defer r.pins.Release()
	run, ok := r.store.Locate(logID(0), from, to, maxBytes, &r.pins)
	if !ok {
		return from
	}
	pin, pos := r.pins.Add(&run)
	got, err := pin.Load(pos, run.Header.Size(), from)
	r.require(err)
	want, _, err := r.store.ReadTo(logID(0), from, run.Header.Next(), 8<<20, nil)
	r.require(err)
	if !bytes.Equal(got, want.Bytes) || run.Header.BaseOffset != from {
		r.t.Fatalf("run %+v has %d bytes, its batches have %d", run.Header, len(got), len(want.Bytes))
	}
	for _, c := range want.Batches {
		if c.Header.Version != run.Header.Version {
			r.t.Fatalf("a run of version %d has a batch of version %d", run.Header.Version, c.Header.Version)
		}
	}
	return run.Header.Next()
}

func (r *pinRig) damage(pos int64) {
	f, err := os.OpenFile(fmt.Sprintf("%s/logs/%s/0/%020d.log", r.cfg.Dir, logID(0).Topic, 0), os.O_WRONLY, 0)
	r.require(err)
	_, err = f.WriteAt([]byte("damage"), pos)
	r.require(errors.Join(err, f.Close()))
}

func TestLocateLimits(t *testing.T) {
	t.Parallel()
	r := newPinRig(t)
	putNewer := func() {
		for range 5 {
			a := &data.Append{Log: logID(0), Version: 2, Batch: r.batch(pinValue, 1)}
			r.commit(a)
			r.require(a.Err)
		}
	}
	putNewer()
	r.require(r.store.Checkpoint())
	putNewer()
	for _, tc := range []struct {
		name           string
		from, to, want topology.Offset
		maxBytes       int
	}{
		{"bytes", 0, 100, 3, 250_000},
		{"less than a batch", 3, 100, 3, 69_000},
		{"offsets", 3, 10, 10, 8 << 20},
		{"unknown position", 20, 100, 20, 8 << 20},
		{"next version", 10, 100, 40, 8 << 20},
		{"flushed bytes", 40, 100, 45, 8 << 20},
		{"unflushed", 45, 100, 45, 8 << 20},
		{"beyond the end", 60, 100, 60, 8 << 20},
	} {
		if got := r.locate(tc.from, tc.to, tc.maxBytes); got != tc.want {
			t.Errorf("%s: the run from %d ends at %d, want %d", tc.name, tc.from, got, tc.want)
		}
	}
}

func TestLocateOmitsCodecsOfKafkaClients(t *testing.T) {
	t.Parallel()
	r := newPinRig(t)
	for i := range 6 {
		batch := r.batch(pinValue, 1)
		if i == 2 { // offset 42
			h, _ := recordbatch.Check(batch)
			batch, _, _ = new(recordbatch.Decoder).Recode(nil, h, batch, recordbatch.LZ4)
		}
		a := &data.Append{Log: logID(0), Version: 1, Batch: batch}
		r.commit(a)
		r.require(a.Err)
	}
	r.require(r.store.Checkpoint())
	for _, when := range []string{"appended", "reopened"} {
		if first, second := r.locate(0, 40, 8<<20), r.locate(40, 100, 8<<20); first != 40 || second != 40 {
			t.Errorf("%s: the runs end at %d and %d, want 40 and no second run", when, first, second)
		}
		r.close()
		r.open()
	}
}

func TestLocateStopsAtTheHighWatermark(t *testing.T) {
	t.Parallel()
	r := newPinRig(t)
	for base := topology.Offset(40); base < 50; base++ {
		r.mustPlace(logID(0), base, 1, pinValue, 1)
	}
	r.store.SetHighWatermark(logID(0), 44)
	r.require(r.store.Checkpoint())
	if got := r.locate(0, 100, 8<<20); got != 44 {
		t.Errorf("the run ends at %d, want 44", got)
	}
}

func TestLocateLeavesDamageToRead(t *testing.T) {
	for name, find := range map[string]func(*pinRig, *data.Batch) bool{
		"read": func(r *pinRig, _ *data.Batch) bool {
			res, _, err := r.store.Read(logID(0), 5, 1, nil)
			return err == nil && len(res.Damaged) == 1
		},
		// After a read error or a slow transfer the client gets no damaged bytes, so it keeps asking
		// for unverified ones.
		"load": func(r *pinRig, run *data.Batch) bool {
			pin, pos := r.pins.Add(run)
			_, err := pin.Load(pos, run.Header.Size(), 0)
			return err != nil
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			r := newPinRig(t)
			size := int64(len(r.read(0).Bytes))
			r.damage(5*size + 100) // a record
			r.damage(15*size + 2)  // a base offset
			if got := r.locate(0, 15, 8<<20); got != 0 {
				t.Errorf("a run ends at offset %d, whose header is damaged", got)
			}
			run, ok := r.store.Locate(logID(0), 0, 10, 8<<20, &r.pins)
			if !ok || !find(r, &run) {
				t.Fatalf("want an unverified run with damage; located: %v", ok)
			}
			if _, ok := r.store.Locate(logID(0), 0, 10, 8<<20, &r.pins); ok {
				t.Error("located a run in a damaged log")
			}
		})
	}
}
