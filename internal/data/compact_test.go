package data_test

import (
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/google/uuid"
	"github.com/skeinmq/skein/internal/base/integration"
	"github.com/skeinmq/skein/internal/core/recordbatch"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/data"
	"github.com/skeinmq/skein/internal/data/memfs"
)

// keyedLog is one compacted log on a simulated disk, with every record ever appended to it.
type keyedLog struct {
	t       testing.TB
	fs      *memfs.FS
	cfg     data.Config
	store   *data.Store
	policy  data.Policy
	now     time.Time
	rng     *rand.Rand
	history []recordbatch.Record
}

var (
	keyedID        = topology.LogID{Topic: uuid.UUID{1}}
	compactOptions = data.CompactOptions{
		Lost:   func(data.OffsetRange) bool { return false },
		Pinned: func(recordbatch.Header) bool { return false },
	}
)

func newKeyedLog(t testing.TB, seed int, flush data.FlushPolicy) *keyedLog {
	k := &keyedLog{
		t: t, fs: memfs.New(uint64(seed), 64<<20), now: time.Unix(1e9, 0), rng: rand.New(rand.NewPCG(1, 1)),
		policy: data.Policy{Compact: true, SegmentBytes: 1000, SegmentAge: time.Minute, DeleteRetention: time.Hour},
	}
	k.cfg = data.Config{
		Dir: "/data", FS: k.fs, KV: memfs.NewKV(k.fs), Flush: flush, JournalBytes: 64 << 10, ReserveBytes: 4096, IndexInterval: 200,
		Now:    func() time.Time { return k.now },
		Policy: func(uuid.UUID) (data.Policy, bool) { return k.policy, true },
	}
	data.SpillEarly(&k.cfg)
	k.open()
	return k
}

func (k *keyedLog) must(err error) {
	k.t.Helper()
	if err != nil {
		k.t.Fatal(err)
	}
}

func (k *keyedLog) open() {
	var err error
	k.store, err = data.Open(k.cfg)
	k.must(err)
	k.store.SetHighWatermark(keyedID, k.store.Info(keyedID).End)
}

func (k *keyedLog) end() topology.Offset { return topology.Offset(len(k.history)) }

// write appends batches of four records with random keys. A quarter are tombstones.
func (k *keyedLog) write(batches, keys int) {
	for range batches {
		var b recordbatch.Builder
		b.Reset(k.now.UnixMilli())
		b.SetProducer(7, 0, int32(k.end()))
		for range 4 {
			r := recordbatch.Record{Offset: k.end(), Key: fmt.Append(nil, k.rng.IntN(keys))}
			if k.rng.IntN(4) > 0 {
				r.Value = fmt.Append(nil, r.Offset)
			}
			b.Append(&r)
			k.history = append(k.history, r)
		}
		a := &data.Append{Log: keyedID, Version: 1 + topology.Version(k.end()/70), Batch: b.Seal(nil)}
		commitAlone(k.store, a)
		k.must(a.Err)
	}
}

func (k *keyedLog) compact(target, horizon topology.Offset) error {
	if err := k.store.AdvanceCompaction(keyedID, target, horizon); err != nil {
		return err
	}
	return k.store.Compact(k.t.Context(), keyedID, compactOptions)
}

// read returns the offsets of the stored records and the batch headers, which must cover the log.
func (k *keyedLog) read() (offsets []topology.Offset, headers []recordbatch.Header) {
	k.t.Helper()
	for at := k.store.Info(keyedID).Start; at < k.end(); {
		res, _, err := k.store.Read(keyedID, at, 300, nil)
		if err != nil || len(res.Damaged)+len(res.Missing) > 0 || res.Next == at {
			k.t.Fatalf("Read(%d) = %+v, %v", at, res, err)
		}
		for _, c := range res.Batches {
			records, err := new(recordbatch.Decoder).Decode(c.Bytes)
			k.must(err)
			for _, r := range records {
				if want := k.history[r.Offset]; string(r.Key) != string(want.Key) || string(r.Value) != string(want.Value) {
					k.t.Fatalf("record = %+v, want %+v", r, want)
				}
				offsets = append(offsets, r.Offset)
			}
			headers = append(headers, c.Header)
		}
		at = res.Next
	}
	return offsets, headers
}

// survivors returns the offsets that a complete pass keeps.
func (k *keyedLog) survivors(target, horizon topology.Offset) []topology.Offset {
	last := map[string]topology.Offset{}
	for _, r := range k.history[k.store.Info(keyedID).Start:target] {
		if last[string(r.Key)] = r.Offset; r.Value == nil && r.Offset < min(horizon, target-1) {
			delete(last, string(r.Key))
		}
	}
	offsets := slices.Sorted(maps.Values(last))
	for _, r := range k.history[target:] {
		offsets = append(offsets, r.Offset)
	}
	return offsets
}

func (k *keyedLog) compactAndCheck(target, horizon topology.Offset) {
	k.t.Helper()
	k.must(k.compact(target, horizon))
	if got, _ := k.read(); !slices.Equal(got, k.survivors(target, horizon)) {
		k.t.Fatalf("offsets = %v, want %v", got, k.survivors(target, horizon))
	}
	var size int64
	for _, name := range k.fs.Files() {
		if n, _ := k.fs.Stat(name); strings.HasSuffix(name, ".log") {
			size += n
		}
	}
	if size != k.store.Bytes() {
		k.t.Fatalf("segment files hold %d bytes, the store counts %d", size, k.store.Bytes())
	}
}

// C1: every offset stays covered, and the last record of each key survives.
func TestCompactionSurvivesAFaultAtEveryStep(t *testing.T) {
	integration.Test(t)
	for _, fault := range []string{"power cut", "kill", "I/O error", "I/O error, then power cut"} {
		t.Run(fault, func(t *testing.T) {
			for step, hit := 1, true; hit; step++ {
				k := newKeyedLog(t, step, data.FlushPolicy(step/2%2))
				k.write(10, 30)
				k.must(k.compact(40, 0))
				k.write(20, 30)
				k.must(k.store.Checkpoint())
				k.now = k.now.Add(2 * time.Hour)
				ioError, ops := strings.HasPrefix(fault, "I/O"), 0
				if ioError {
					k.fs.Fail(func(memfs.Op) error {
						if ops++; ops == step {
							return syscall.EIO
						}
						return nil
					})
				} else {
					k.fs.CrashAt(step)
				}
				err := k.compact(116, 40)
				if hit = ops >= step || k.fs.Crashed(); !hit {
					k.must(err)
				}
				if k.fs.Fail(nil); ioError {
					k.store.Repair()
					k.write(1, 30)
					k.must(k.store.Checkpoint())
				}
				if fault == "kill" {
					k.fs.Kill()
					k.open()
				} else if strings.HasSuffix(fault, "power cut") {
					k.fs.Crash()
					k.open()
				}
				k.read()
				k.write(2, 30)
				k.compactAndCheck(116, 40)
			}
		})
	}
}

func TestCompactionKeepsProducerSequencesForAnHour(t *testing.T) {
	k := newKeyedLog(t, 1, data.FlushAlways)
	k.write(15, 1)
	k.compactAndCheck(60, 0)
	_, headers := k.read()
	for i, h := range headers {
		if h.ProducerID != 7 || h.BaseSequence != int32(4*i) || h.Span() != 4 {
			t.Fatalf("batch %d = %+v", i, h)
		}
	}
	k.now = k.now.Add(time.Hour)
	k.compactAndCheck(60, 60)
	if _, headers = k.read(); len(headers) != 2 || headers[1].ProducerID != -1 {
		t.Fatalf("batches = %+v, want an empty one and the last, without producers", headers)
	}
	res, _, err := k.store.ReadTo(keyedID, 8, 20, 1000, nil)
	k.must(err)
	if h, err := recordbatch.Check(res.Batches[0].Bytes); err != nil || h.BaseOffset != 8 || h.Next() != 20 || res.Next != 20 {
		t.Errorf("ReadTo(8, 20) = %+v, %v", h, err)
	}
}

func TestCompactionFromAStartWithinASegment(t *testing.T) {
	k := newKeyedLog(t, 1, data.FlushAlways)
	k.write(40, 50)
	k.must(k.store.SetStart(keyedID, 76))
	k.compactAndCheck(160, 0)
	k.must(k.store.Close())
	k.open()
	k.compactAndCheck(160, 160)

	k.now, k.policy.RetentionAge = k.now.Add(2*time.Hour), time.Hour
	if k.store.Retain(); k.store.Info(keyedID).Start != 160 {
		t.Errorf("after retention: %+v", k.store.Info(keyedID))
	}
}

// C2: when the target advances.
func TestCompactionSchedule(t *testing.T) {
	k := newKeyedLog(t, 1, data.FlushInterval)
	k.policy.SegmentBytes, k.policy.MinCompactionLag = 1<<20, 10*time.Minute
	expect := func(why string, after time.Duration, due, expired topology.Offset) {
		t.Helper()
		k.now = k.now.Add(after)
		got, err := k.store.CompactionDue(keyedID)
		if tombstones := k.store.ExpiredTombstones(keyedID); err != nil || got != due || tombstones != expired {
			t.Fatalf("%s: due up to %d, tombstones up to %d, %v; want %d and %d", why, got, tombstones, err, due, expired)
		}
		k.must(k.compact(due, 0))
	}
	k.write(600, 1e9)
	expect("open segment", 0, 0, 0)
	expect("within the minimum lag", 9*time.Minute, 0, 0)
	expect("idle log", time.Minute, 2400, 0)
	k.write(300, 1e9)
	expect("not doubled", 20*time.Minute, 2400, 0)
	k.write(400, 1e9)
	expect("doubled", 20*time.Minute, 5200, 0)
	k.write(1, 1e9)
	expect("delete retention", 20*time.Minute, 5200, 2400)
	expect("overdue", 24*time.Hour, 5204, 2400)

	k.write(1, 1)
	k.must(k.store.AdvanceCompaction(keyedID, k.end(), 0))
	pinned := data.CompactOptions{Lost: compactOptions.Lost, Pinned: func(h recordbatch.Header) bool { return h.Next() == k.end() }}
	if err := k.store.Compact(t.Context(), keyedID, pinned); !errors.Is(err, data.ErrCompactionDeferred) {
		t.Errorf("Compact with a pinned batch = %v", err)
	}
}

// C2: a topic's own dirty ratio and maximum lag replace the wait for the log to double.
func TestCompactionFollowsRatioAndMaximumLag(t *testing.T) {
	k := newKeyedLog(t, 1, data.FlushInterval)
	k.policy.SegmentBytes = 1 << 20
	expect := func(why string, after time.Duration, due topology.Offset) {
		t.Helper()
		k.now = k.now.Add(after)
		if got, err := k.store.CompactionDue(keyedID); err != nil || got != due {
			t.Fatalf("%s: due up to %d, %v; want %d", why, got, err, due)
		}
		k.must(k.compact(due, 0))
	}
	k.write(600, 1e9)
	expect("first pass", time.Minute, 2400)
	k.policy.MinDirtyRatio = 0.1
	k.write(30, 1e9)
	expect("below the ratio", time.Minute, 2400)
	k.write(60, 1e9)
	expect("above the ratio", time.Minute, 2760)

	k.policy.SegmentAge, k.policy.MinCompactionLag, k.policy.MaxCompactionLag = 24*time.Hour, 10*time.Second, 30*time.Second
	for range 2 { // a busy log, whose newest record is always young
		k.write(1, 1e9)
		expect("within the lag", 10*time.Second, 2760)
	}
	k.write(1, 1e9)
	expect("just within the lag", 9*time.Second, 2760)
	expect("the oldest record is overdue", time.Second, 2768)
}

// C4: a copy that the horizon has passed is neither a source nor kept, wherever a crash occurs.
func TestStaleCopiesAreDiscarded(t *testing.T) {
	clean, stale := newKeyedLog(t, 1, data.FlushAlways), newKeyedLog(t, 1, data.FlushAlways)
	stale.write(14, 20)
	clean.write(14, 20)
	clean.compactAndCheck(48, 0)
	clean.now = clean.now.Add(time.Hour)
	clean.compactAndCheck(48, 48)
	fill := func(to, from *keyedLog) {
		for at := topology.Offset(0); at < 48; {
			res, _, err := from.store.ReadTo(keyedID, at, 48, 1, nil)
			to.must(err)
			to.must(to.store.FillFrom(keyedID, [][]byte{res.Batches[0].Bytes}, from.store.Compaction(keyedID), false))
			at = res.Next
		}
	}
	for step, hit := 1, true; hit; step++ {
		k := newKeyedLog(t, step, data.FlushPolicy(step%2))
		k.write(14, 20)
		k.must(k.store.Checkpoint())
		k.fs.CrashAt(step)
		hit = k.store.AdvanceCompaction(keyedID, 48, 48) != nil
		k.fs.Crash()
		if k.open(); hit {
			k.must(k.store.AdvanceCompaction(keyedID, 48, 48))
		}
		fill(k, stale)
		if gaps := k.store.Gaps(keyedID, k.end()); !slices.Equal(gaps, []data.OffsetRange{{To: 48}}) {
			t.Fatalf("crash at step %d: gaps = %v", step, gaps)
		}
		fill(k, clean)
		if got, _ := k.read(); !slices.Equal(got, k.survivors(48, 48)) {
			t.Fatalf("crash at step %d: offsets = %v, want %v", step, got, k.survivors(48, 48))
		}
	}
}

func TestDamageReplacedFromALessCompactedLeader(t *testing.T) {
	leader, k := newKeyedLog(t, 1, data.FlushAlways), newKeyedLog(t, 1, data.FlushAlways)
	leader.write(14, 20)
	k.write(14, 20)
	k.compactAndCheck(56, 0)
	k.must(k.fs.Flip(fmt.Sprintf("/data/logs/%s/0/%020d.log", keyedID.Topic, 0), 30, 1))
	if res, _, _ := k.store.Read(keyedID, 0, 1, nil); len(res.Damaged) == 0 {
		t.Fatalf("Read = %+v, want damage", res)
	}
	res, _, err := leader.store.Read(keyedID, 0, 1, nil)
	k.must(err)
	k.must(k.store.FillFrom(keyedID, [][]byte{res.Batches[0].Bytes}, data.FromLeader(), false))
	if k.now = k.now.Add(time.Hour); k.store.ExpiredTombstones(keyedID) != 0 {
		t.Error("tombstones expire before the pass is repeated")
	}
	k.must(k.compact(56, 0))
	if got, _ := k.read(); !slices.Equal(got, k.survivors(56, 0)) || k.store.ExpiredTombstones(keyedID) != 56 {
		t.Errorf("offsets = %v, want %v; tombstones expire up to %d", got, k.survivors(56, 0), k.store.ExpiredTombstones(keyedID))
	}
}
