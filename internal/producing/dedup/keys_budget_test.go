package dedup

import (
	"context"
	"fmt"
	"math/rand/v2"
	"runtime"
	"slices"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/producing/fixture"
)

// budgetTest writes ordinary keys under a fake clock, without records.
type budgetTest struct {
	t    *testing.T
	now  time.Time
	reg  *prometheus.Registry
	keys *Keys
}

func newBudgetTest(t *testing.T, limit int64) *budgetTest {
	b := &budgetTest{t: t, now: time.Now(), reg: prometheus.NewRegistry()}
	b.keys = NewKeys(KeysConfig{Logs: fixture.NewStore(), MemoryBytes: limit * keyBytes, Registerer: b.reg, Now: func() time.Time { return b.now }})
	return b
}

// series is a run of numbered keys that a principal writes to a partition.
type series struct {
	partition         topology.Partition
	principal, prefix string
}

// claim returns nil if key n of s is remembered.
func (b *budgetTest) claim(s series, n int) *Claim {
	key := fmt.Sprint(s.prefix, n)
	mark := &Mark{Key: DigestKey(ScopeKey(s.principal, key)), Time: b.now.UnixMilli(), Owner: OwnerOfKey(s.principal, key)}
	_, claim, err := b.keys.Claim(b.t.Context(), fixture.TopicA.Log(s.partition), 1, mark, 1, nil)
	if err != nil {
		b.t.Fatal(err)
	}
	return claim
}

func (b *budgetTest) write(s series, from, to int) {
	for n := from; n < to; n++ {
		b.claim(s, n).Resolve(topology.Offset(n), 1, nil)
	}
}

// remembered counts the keys of s in [from, to) that a retry would find.
func (b *budgetTest) remembered(s series, from, to int) (found int) {
	for n := from; n < to; n++ {
		if claim := b.claim(s, n); claim != nil {
			claim.Abandon()
		} else {
			found++
		}
	}
	return found
}

func (b *budgetTest) forgotten() int {
	families, _ := b.reg.Gather()
	for _, f := range families {
		if f.GetName() == "skein_produce_idempotency_keys_forgotten_total" {
			return int(f.GetMetric()[0].GetCounter().GetValue())
		}
	}
	b.t.Fatal("no metric counts the forgotten keys")
	return 0
}

func TestFloodOfKeysEvictsOnlyItsOwn(t *testing.T) {
	const limit, flood = 1000, 5000
	for name, c := range map[string]struct {
		spared series
		keys   int
		age    time.Duration
	}{
		"another principal":            {series{0, "b", "skein-"}, 450, 9 * time.Minute},
		"chosen keys":                  {series{0, "a", "receipt-"}, 450, 9 * time.Minute},
		"recent keys of a partition":   {series{1, "a", "skein-"}, 450, 10 * time.Second},
		"old keys of a tiny partition": {series{1, "a", "skein-"}, 15, 9 * time.Minute},
	} {
		t.Run(name, func(t *testing.T) {
			b, hot := newBudgetTest(t, limit), series{0, "a", "skein-"}
			b.write(c.spared, 0, c.keys)
			b.now = b.now.Add(c.age)
			b.write(hot, 0, flood)

			if got := b.remembered(c.spared, 0, c.keys); got != c.keys {
				t.Errorf("%d of %d keys are remembered", got, c.keys)
			}
			held, _ := b.keys.Len()
			newest := held - c.keys
			if held > limit || held < limit-10 || b.remembered(hot, flood-newest, flood) != newest {
				t.Errorf("%d keys are held; want about %d, and the flood's newest among them", held, limit)
			}
			evicted := c.keys + flood - held
			rejections := poolMetric(t, b.reg, "skein_pool_rejections_total", "idempotency_keys")
			if b.forgotten() != evicted || int(rejections) != evicted {
				t.Errorf("the metrics show %d and %v evictions, want %d", b.forgotten(), rejections, evicted)
			}
			recent := newest
			if c.age < producerTail {
				recent = held
			}
			if used := poolMetric(t, b.reg, "skein_pool_used", "idempotency_keys"); int(used) != recent {
				t.Errorf("the metric shows %v recent keys, want %d", used, recent)
			}

			b.now = b.now.Add(b.keys.Window() + time.Millisecond)
			b.write(series{2, "c", ""}, 0, limit/2)
			if b.remembered(c.spared, 0, c.keys) > 0 || b.forgotten() != evicted {
				t.Error("expired keys must neither match nor count as forgotten")
			}
		})
	}
}

func TestManyPartitionsGiveAPrincipalNoLargerShare(t *testing.T) {
	b, spared := newBudgetTest(t, 1000), series{0, "b", ""}
	b.write(spared, 0, 450)
	for p := range topology.Partition(12) {
		b.write(series{p, "a", ""}, 0, 300)
	}
	if got := b.remembered(spared, 0, 450); got != 450 {
		t.Errorf("%d of 450 keys are remembered", got)
	}
}

func TestBurstTakesTheRoomOfOldKeys(t *testing.T) {
	const burst = 400 // an equal share would be 100
	b, hot := newBudgetTest(t, 1200), series{0, "a", ""}
	for p := range topology.Partition(11) {
		b.write(series{1 + p, "a", ""}, 0, 100)
	}
	b.now = b.now.Add(5 * time.Minute)
	b.write(hot, 0, burst)
	if got := b.remembered(hot, 0, burst); got != burst {
		t.Errorf("%d of %d keys are remembered", got, burst)
	}
	if rejections := poolMetric(t, b.reg, "skein_pool_rejections_total", "idempotency_keys"); b.forgotten() == 0 || rejections > 0 {
		t.Errorf("%d keys count as forgotten and %v as recent; want only the former", b.forgotten(), rejections)
	}
}

// Slots move between logs and owners, so a broken link would show as another log's key.
func TestKeysMatchAModel(t *testing.T) {
	const keys = 40
	b, random := newBudgetTest(t, 100_000), rand.New(rand.NewPCG(1, 2))
	type name struct {
		series
		n int
	}
	written := map[name]time.Time{}
	for step := range 20_000 {
		k := name{series{topology.Partition(random.IntN(3)), fmt.Sprint(random.IntN(3)), ""}, random.IntN(keys)}
		at, ok := written[k]
		want := ok && b.now.Sub(at) <= b.keys.Window()
		claim := b.claim(k.series, k.n)
		if (claim == nil) != want {
			t.Fatalf("step %d: %+v is remembered: %v, want %v", step, k, claim == nil, want)
		}
		if claim != nil {
			claim.Resolve(topology.Offset(k.n), 1, nil)
			written[k] = b.now
		}
		b.now = b.now.Add(time.Duration(random.IntN(3)) * time.Second)
		if random.IntN(50) == 0 {
			b.keys.Truncate(fixture.TopicA.Log(k.partition), topology.Offset(k.n))
			for other := range written {
				if other.partition == k.partition && other.n >= k.n {
					delete(written, other)
				}
			}
		}
	}
}

func TestKeysStayWithinTheirMemory(t *testing.T) {
	const limit = 50_000
	heap := func() int64 {
		var stats runtime.MemStats
		runtime.GC()
		runtime.ReadMemStats(&stats)
		return int64(stats.HeapAlloc)
	}
	b := newBudgetTest(t, limit)
	before := heap()
	for p := range topology.Partition(3) { // each takes memory that another has had
		b.write(series{partition: p}, 0, limit)
	}
	if grown := heap() - before; grown > limit*keyBytes {
		t.Errorf("the keys take %d bytes, want at most %d", grown, limit*keyBytes)
	}
	runtime.KeepAlive(b)
}

// sizedLog claims to have the given size.
type sizedLog struct {
	LogReader
	bytes int64
}

func (l sizedLog) Size(context.Context, topology.LogID) (int64, error) { return l.bytes, nil }

func TestNewLeaderFindsMoreKeysThanASnapshotHolds(t *testing.T) {
	const chosen, total, batch = 1000, 80_000, 1000
	l, log := newSharedLeader(t, 1<<20), fixture.TopicA.Log(0)
	logs := l.keys.cfg.Logs
	lead := func(logs LogReader, limit int64) {
		l.keys = NewKeys(KeysConfig{Logs: logs, MemoryBytes: limit * keyBytes, LoadWait: time.Hour, Shared: true, Now: func() time.Time { return l.now }})
	}
	claim := func(n int) *Claim {
		key := fmt.Sprint("skein-", n)
		if n < chosen {
			key = fmt.Sprint("receipt-", n)
		}
		mark := &Mark{Key: DigestKey(key), Time: l.now.UnixMilli(), Owner: OwnerOfKey("", key)}
		_, claim, err := l.keys.Claim(t.Context(), log, 1, mark, 1, nil)
		if err != nil {
			t.Fatal(err)
		}
		return claim
	}
	lead(logs, 2*total)
	for first := 0; first < total; first += batch {
		var claims []*Claim
		for n := range batch {
			claims = append(claims, claim(first+n))
		}
		l.commit(claims...)
	}
	snapshot := l.keys.appendSnapshot(nil, log, 1, total, nil)

	for name, c := range map[string]struct {
		logBytes, limit int64
		keys            int // held after the load
		firstRead       topology.Offset
	}{
		"the tail is the whole log": {keyTailBytes, 2 * total, total, 0},
		"the log is large":          {10 * keyTailBytes, 2 * total, maxSnapshotKeys, total - total/10},
		"the memory is small":       {keyTailBytes, 4 * chosen, 0, 0},
	} {
		saved := &snapshotLog{LogReader: sizedLog{logs, c.logBytes}, keys: snapshot}
		lead(saved, c.limit)
		for _, n := range []int{0, chosen - 1, total - 2*chosen, total - 1} {
			if claim(n) != nil {
				t.Errorf("%s: key %d is forgotten", name, n)
			}
		}
		if keys, _ := l.keys.Len(); int64(keys) > c.limit || (c.keys > 0 && keys != c.keys) {
			t.Errorf("%s: %d keys are loaded", name, keys)
		}
		if first := slices.Min(saved.reads); first != c.firstRead {
			t.Errorf("%s: the log was read from %d, want %d", name, first, c.firstRead)
		}
	}
}
