package dedup

import (
	"errors"
	"math/rand/v2"
	"runtime"
	"strconv"
	"testing"
	"time"

	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/recordbatch"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/data"
	"github.com/skeinmq/skein/internal/data/memfs"
	"github.com/skeinmq/skein/internal/producing/fixture"
)

// sharedLeader writes records with shared keys to a real store, under a fake clock.
type sharedLeader struct {
	t     testing.TB
	store *data.Store
	leads bool
	now   time.Time
	keys  *Keys
}

func newSharedLeader(t testing.TB, memoryBytes int64) *sharedLeader {
	fs := memfs.New(1, 1<<30)
	store, err := data.Open(data.Config{Dir: "/data", FS: fs, KV: memfs.NewKV(fs), JournalBytes: 16 << 20, ReserveBytes: 1 << 20})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { store.Close() })
	l := &sharedLeader{t: t, store: store, leads: true, now: time.Now().Truncate(time.Second)}
	l.restart(memoryBytes)
	return l
}

// restart forgets everything that is not in the log.
func (l *sharedLeader) restart(memoryBytes int64) {
	logs := leaderLog{Store: l.store, opened: &l.leads}
	l.keys = NewSharedKeys(SharedKeysConfig{Logs: logs, MemoryBytes: memoryBytes, Now: func() time.Time { return l.now }})
	l.keys.cfg.LoadWait = time.Hour
}

// claim returns the entry of a duplicate, or a claim with its reservation.
func (l *sharedLeader) claim(partition topology.Partition, principal string, id int) (*Entry, *Claim, error) {
	mark := &Mark{Key: DigestSharedKey(strconv.Itoa(id)), Time: l.now.UnixMilli(), Owner: OwnerOf(principal), Shared: true}
	entry, claim, err := l.keys.Claim(l.t.Context(), fixture.TopicA.Log(partition), 1, mark, 1, nil)
	if claim == nil {
		return entry, nil, err
	}
	if err := claim.Reserve(); err != nil {
		claim.Abandon()
		return nil, nil, err
	}
	return nil, claim, nil
}

// append stores and commits a batch.
func (l *sharedLeader) append(a *data.Append) {
	l.store.Commit([]*data.Append{a})
	l.store.SetHighWatermark(a.Log, l.store.Info(a.Log).End)
}

// commit writes one batch with a record for each claim.
func (l *sharedLeader) commit(claims ...*Claim) {
	var b recordbatch.Builder
	b.Reset(l.now.UnixMilli())
	b.SetIdempotent()
	for _, c := range claims {
		r := recordbatch.Record{Timestamp: l.now.UnixMilli(), Value: []byte("v")}
		c.mark.Apply(&r, 0, 1)
		b.Append(&r)
	}
	a := &data.Append{Log: claims[0].table.log, Version: 1, Batch: b.Seal(nil)}
	l.append(a)
	if a.Err != nil {
		l.t.Fatal(a.Err)
	}
	for i, c := range claims {
		c.Resolve(a.Base+topology.Offset(i), 1, nil)
	}
}

// write stores the ids [from, to), which must be new, in one batch.
func (l *sharedLeader) write(partition topology.Partition, principal string, from, to int) {
	l.t.Helper()
	var claims []*Claim
	for id := from; id < to; id++ {
		entry, claim, err := l.claim(partition, principal, id)
		if claim == nil {
			l.t.Fatalf("id %d: %+v, %v; want it accepted", id, entry, err)
		}
		claims = append(claims, claim)
	}
	l.commit(claims...)
}

func (l *sharedLeader) wantDuplicate(partition topology.Partition, id, offset int) {
	entry, _, err := l.claim(partition, "another principal", id)
	if entry == nil || entry.Base != topology.Offset(offset) {
		l.t.Fatalf("id %d: %+v, %v; want a duplicate of offset %d", id, entry, err, offset)
	}
}

func (l *sharedLeader) wantBusy(partition topology.Partition, principal string, id int) {
	l.t.Helper()
	if entry, claim, err := l.claim(partition, principal, id); !errors.Is(err, topology.ErrBusy) {
		l.t.Fatalf("id %d: %+v, %v, %v; want it throttled", id, entry, claim, err)
	}
}

// 300 messages a second fit into the smallest pool. Each id is repeated in the last millisecond of its
// window, and in the first one after it.
func TestSharedKeysLastFiveMinutes(t *testing.T) {
	const (
		perTick = 75
		tick    = 250 * time.Millisecond
		ticks   = int(core.SharedKeyWindow / tick)
		ids     = ticks * perTick
	)
	l := newSharedLeader(t, 16<<20)
	start := l.now
	for i := range ticks {
		l.now = start.Add(time.Duration(i) * tick)
		if i == ticks/2 {
			l.restart(16 << 20)
		}
		l.write(0, "a", i*perTick, (i+1)*perTick)
	}
	for i := range ticks {
		l.now = start.Add(core.SharedKeyWindow + time.Duration(i)*tick)
		if i == ticks/2 {
			l.restart(16 << 20)
		}
		for id := i * perTick; id < (i+1)*perTick; id++ {
			l.wantDuplicate(0, id, id)
		}
		l.now = l.now.Add(time.Millisecond)
		l.write(0, "b", i*perTick, (i+1)*perTick)
		l.wantDuplicate(0, i*perTick, ids+i*perTick)
	}

	l.now = l.now.Add(core.SharedKeyWindow + time.Millisecond)
	l.keys.Sweep()
	if keys, tables := l.keys.Len(); keys+tables > 0 || l.keys.budget.pool.Used() != 0 {
		t.Errorf("after the window: %d keys in %d tables, and %d charged", keys, tables, l.keys.budget.pool.Used())
	}
}

// P17: a full pool rejects new keys, and forgets none.
func TestSharedKeysThrottleAndRecover(t *testing.T) {
	const limit = 100
	l := newSharedLeader(t, limit*sharedKeyBytes)
	l.write(0, "heavy", 0, limit)
	l.wantBusy(0, "heavy", limit)
	l.wantBusy(1, "heavy", limit)
	l.write(1, "light", 0, 10)

	l.now = l.now.Add(core.SharedKeyWindow)
	for id := range limit {
		l.wantDuplicate(0, id, id)
	}
	l.wantBusy(2, "heavy", 0)

	l.now = l.now.Add(pruneInterval)
	l.write(2, "heavy", 0, limit) // although no request has touched the other partitions
}

// A leader inherits more keys than it would have admitted.
func TestInheritedSharedKeysAreKept(t *testing.T) {
	const limit = 100
	l := newSharedLeader(t, 1<<20)
	l.write(0, "heavy", 0, 2*limit)
	l.write(2, "light", 0, 5)
	l.now = l.now.Add(time.Minute)
	l.write(1, "heavy", 0, limit)
	// More than a read of the scan, so that the load of partition 1 can pause.
	padding := &data.Append{Log: fixture.TopicA.Log(1), Version: 1, Batch: incompressibleBatch(l.now, 2*scanBytes)}
	l.append(padding)
	l.write(1, "heavy", limit, limit+1)

	l.restart(limit * sharedKeyBytes)
	for id := range 2 * limit {
		l.wantDuplicate(0, id, id)
	}
	l.wantBusy(0, "heavy", 2*limit)
	l.wantBusy(1, "heavy", limit) // the overflow is full, and this id is not loaded yet
	l.wantDuplicate(2, 4, 4)
	l.write(2, "light", 5, 10)

	l.now = l.now.Add(core.SharedKeyWindow - time.Second)
	l.keys.Sweep()
	l.wantDuplicate(1, 0, 0)
	l.wantDuplicate(1, limit, limit+1)

	l.leads = false
	l.keys.Sweep()
	if used := l.keys.budget.pool.Used() + l.keys.budget.overflow.Load(); used != 0 {
		t.Errorf("%d keys are charged for logs that the broker no longer leads", used)
	}
}

func incompressibleBatch(now time.Time, size int) []byte {
	value := make([]byte, size)
	_, _ = rand.NewChaCha8([32]byte{}).Read(value)
	var b recordbatch.Builder
	b.Reset(now.UnixMilli())
	b.Append(&recordbatch.Record{Timestamp: now.UnixMilli(), Value: value})
	return b.Seal(nil)
}

// A write that ends after the scan has passed the end of the log must not be missing from the table.
func TestSharedKeyWrittenDuringALoad(t *testing.T) {
	l := newSharedLeader(t, 1<<20)
	l.write(0, "a", 0, 1)
	_, slow, _ := l.claim(0, "a", 1)
	_, unknown, _ := l.claim(0, "a", 2)
	unknown.Resolve(0, 0, topology.ErrOutcomeUnknown)
	l.keys.cfg.Logs = &lateFill{leaderLog{Store: l.store, opened: &l.leads}, func() { l.commit(slow) }}
	l.wantDuplicate(0, 0, 0)
	l.wantDuplicate(0, 1, 1)
	l.write(0, "a", 2, 3)
	if used := l.keys.budget.pool.Used(); used != 3 {
		t.Errorf("%d keys are charged, want 3", used)
	}
}

func TestRetentionKeepsUnexpiredSharedKeys(t *testing.T) {
	l := newSharedLeader(t, 1<<20)
	log, start := fixture.TopicA.Log(0), l.now
	l.write(0, "a", 0, 2)
	l.now = start.Add(time.Minute)
	l.append(&data.Append{Log: log, Version: 1, Batch: incompressibleBatch(l.now, 1)})
	l.write(0, "a", 2, 3)
	for elapsed, want := range map[time.Duration]topology.Offset{5 * time.Minute: 0, 6 * time.Minute: 3, 7 * time.Minute: 4, -time.Hour: 4} {
		if got := FirstSharedKey(l.keys.cfg.Logs, log, 4, start.Add(elapsed)); got != want {
			t.Errorf("after %s, retention may go to offset %d, want %d", elapsed, got, want)
		}
	}
}

// BenchmarkSharedKeysLoad rebuilds five minutes of 300 messages a second, each in its own batch.
func BenchmarkSharedKeysLoad(b *testing.B) {
	const ids = 90000
	l := newSharedLeader(b, 16<<20)
	for id := range ids {
		l.write(0, "a", id, id+1)
	}
	for b.Loop() {
		l.restart(16 << 20)
		l.wantDuplicate(0, 0, 0)
	}
	loaded := liveHeap()
	l.restart(16 << 20)
	b.ReportMetric(float64(loaded-liveHeap())/ids, "B/key")
}

func liveHeap() int64 {
	runtime.GC()
	runtime.GC() // empties sync.Pools
	var stats runtime.MemStats
	runtime.ReadMemStats(&stats)
	return int64(stats.HeapAlloc)
}
