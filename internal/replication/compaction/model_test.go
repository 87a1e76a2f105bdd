package compaction_test

import (
	"context"
	"fmt"
	"maps"
	"math/rand/v2"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/google/uuid"
	_ "github.com/skeinmq/skein/internal/base/testgc"
	"github.com/skeinmq/skein/internal/core/recordbatch"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/data"
	"github.com/skeinmq/skein/internal/data/committed"
	"github.com/skeinmq/skein/internal/data/memfs"
	"github.com/skeinmq/skein/internal/replication/compaction"
)

var log = topology.LogID{Topic: uuid.UUID{1}}

// model runs the real stores and cleaners of five brokers, three of which replicate one log. It
// plays ownership and replication itself.
type model struct {
	t        *testing.T
	rng      *rand.Rand
	now      time.Time
	brokers  []*broker
	replicas []*broker // leader first
	version  topology.Version
	begin    topology.Offset // of the generation
	history  []recordbatch.Record
	calls    int
	deleted  bool // the topic
	transactions
}

type broker struct {
	m       *model
	ordinal topology.Ordinal
	fs      *memfs.FS
	kv      *memfs.KV
	store   *data.Store
	cleaner *compaction.Cleaner
	down    bool
}

func newModel(t *testing.T, seed uint64) *model {
	m := &model{t: t, rng: rand.New(rand.NewPCG(seed, 0)), now: time.Unix(1e9, 0), version: 1}
	for o := range topology.Ordinal(5) {
		fs := memfs.New(m.rng.Uint64(), 64<<20)
		m.brokers = append(m.brokers, &broker{m: m, ordinal: o, fs: fs, kv: memfs.NewKV(fs)})
		m.brokers[o].start()
	}
	m.replicas = slices.Clone(m.brokers[:3])
	m.produce()
	return m
}

func (m *model) must(err error) {
	m.t.Helper()
	if err != nil {
		m.t.Fatal(err)
	}
}

func (m *model) end() topology.Offset { return topology.Offset(len(m.history)) }

func (b *broker) start() {
	now := func() time.Time { return b.m.now }
	// Each broker rolls at different offsets.
	policy := data.Policy{Compact: true, SegmentBytes: 400 + 150*int64(b.ordinal), SegmentAge: time.Hour, DeleteRetention: time.Hour}
	var err error
	b.store, err = data.Open(data.Config{
		Dir: "/data", FS: b.fs, KV: b.kv, Now: now, JournalBytes: 64 << 10, ReserveBytes: 4096, IndexInterval: 200,
		Policy: func(uuid.UUID) (data.Policy, bool) { return policy, true },
	})
	b.m.must(err)
	b.cleaner = compaction.New(compaction.Config{
		Store: b.store, Cluster: b, Transactions: b, Limit: b.CompactionLimit, Now: now,
		Pinned:  func(recordbatch.Header) time.Duration { return 0 },
		Horizon: func(_ topology.LogID, want topology.Offset) topology.Offset { return want },
	})
}

func (b *broker) Placement(topology.LogID) (compaction.Placement, bool) {
	m := b.m
	p := compaction.Placement{Version: m.version, Leads: m.replicas[0] == b, Replica: slices.Contains(m.replicas, b)}
	for _, peer := range m.brokers {
		if peer != b && slices.Contains(m.replicas, peer) {
			p.Replicas = append(p.Replicas, peer.ordinal)
		}
		if peer != b && !peer.down {
			p.Holders = append(p.Holders, peer.ordinal)
		}
	}
	return p, !m.deleted
}

func (b *broker) Lost(topology.LogID, topology.Offset) (topology.Offset, bool) { return 0, false }

func (b *broker) Call(ctx context.Context, to topology.Ordinal, name string, body []byte) ([]byte, error) {
	b.m.calls++
	return b.m.brokers[to].cleaner.Calls()[name](ctx, b.ordinal, body)
}

func (b *broker) append(base topology.Offset, batch []byte) {
	a := &data.Append{Log: log, Version: b.m.version, Batch: batch, Placed: true, Base: base}
	b.store.Commit([]*data.Append{a})
	b.m.must(a.Err)
}

// produce writes one batch to the leader. Keys drift, so that most are finally left alone.
func (m *model) produce() {
	var builder recordbatch.Builder
	builder.Reset(m.now.UnixMilli())
	base := m.end()
	for range 1 + m.rng.IntN(4) {
		r := recordbatch.Record{Offset: m.end(), Key: fmt.Append(nil, len(m.history)/4+m.rng.IntN(12))}
		if m.rng.IntN(2) == 0 {
			r.Value = fmt.Append(nil, r.Offset)
		}
		builder.Append(&r)
		m.history = append(m.history, r)
	}
	batch := builder.Seal(nil)
	if m.open != nil {
		m.joinTransaction(base, batch)
		defer m.endTransaction(m.rng.Int64N(4))
	}
	m.replicas[0].append(base, batch)
	m.replicas[0].store.SetHighWatermark(log, m.end())
}

// catchUp copies the open generation from the leader, whose batches must fit exactly (P3).
func (b *broker) catchUp() {
	m := b.m
	for at := max(m.begin, b.store.Info(log).End); at < m.end(); {
		res, _, err := m.replicas[0].store.ReadTo(log, at, m.end(), 1, nil)
		if err != nil || len(res.Batches) == 0 || res.Batches[0].Header.BaseOffset != at {
			m.t.Fatalf("catch-up read at %d = %+v, %v", at, res, err)
		}
		b.append(at, res.Batches[0].Bytes)
		at = res.Next
	}
	b.store.SetHighWatermark(log, m.end())
}

// repair fills the beginning of each gap from one source (P6). The source may be unsuitable.
func (b *broker) repair(source *broker) {
	for _, gap := range slices.Backward(b.store.Gaps(log, b.m.begin)) {
		res, _, _ := source.store.ReadTo(log, gap.From, min(gap.To, b.m.begin), 500, nil)
		var batches [][]byte
		for _, c := range res.Batches {
			batches = append(batches, c.Bytes)
		}
		if err := b.store.FillFrom(log, batches, source.store.Compaction(log), false); err != nil && !b.fs.Crashed() {
			b.m.t.Logf("broker %d from %d: %v", b.ordinal, source.ordinal, err)
		}
	}
}

// elect starts a generation in which b is a replica. A broker that it replaces goes offline.
func (m *model) elect(b *broker) {
	m.replicas[1].catchUp()
	m.version, m.begin = m.version+1, m.end()
	if !slices.Contains(m.replicas, b) {
		m.replicas[2].down, m.replicas[2] = true, b
	}
	m.rng.Shuffle(3, func(i, j int) { m.replicas[i], m.replicas[j] = m.replicas[j], m.replicas[i] })
	for _, r := range m.replicas {
		r.down = false
		r.store.SetHighWatermark(log, m.end())
	}
}

// records returns the stored records that are committed, and whether they cover the whole log.
func (b *broker) records() (all []recordbatch.Record, complete bool) {
	for at := topology.Offset(0); at < min(b.store.Info(log).End, b.m.stable()); {
		res, _, err := b.store.ReadTo(log, at, b.m.stable(), 4096, nil)
		b.m.must(err)
		_, err = committed.Filter(b.m.t.Context(), b.m, log, &res, false)
		b.m.must(err)
		for _, c := range res.Batches {
			records, err := new(recordbatch.Decoder).Decode(c.Bytes)
			b.m.must(err)
			all = append(all, records...)
		}
		at = res.Next
	}
	return all, len(b.store.Gaps(log, b.m.end())) == 0
}

// table returns the state that a consumer of the records ends with.
func table(records []recordbatch.Record) map[string]string {
	state := map[string]string{}
	for _, r := range records {
		if state[string(r.Key)] = string(r.Value); r.Value == nil {
			delete(state, string(r.Key))
		}
	}
	return state
}

// check verifies that a complete copy has every live key and no deleted one.
func (b *broker) check() bool {
	records, complete := b.records()
	if complete && !maps.Equal(table(records), table(b.m.committed())) {
		b.m.t.Fatalf("broker %d has %v, want %v", b.ordinal, table(records), table(b.m.committed()))
	}
	return complete
}

// checkServed verifies that a copy that may be read has no value whose tombstone may be gone (C5).
func (b *broker) checkServed() {
	if b.cleaner.CheckCopy(b.m.t.Context(), log) != nil {
		return
	}
	records, _ := b.records()
	last := map[string]topology.Offset{}
	for _, r := range b.m.committed() {
		last[string(r.Key)] = r.Offset
	}
	for _, peer := range b.m.replicas {
		for _, r := range records {
			if at := last[string(r.Key)]; r.Offset < at && at < peer.store.Compaction(log).Horizon {
				b.m.t.Fatalf("broker %d serves offset %d, which offset %d replaced below the horizon", b.ordinal, r.Offset, at)
			}
		}
	}
}

// corrupt flips a bit in a segment of a closed generation.
func (b *broker) corrupt() {
	m := b.m
	m.elect(b)
	m.must(b.store.Checkpoint())
	files := slices.DeleteFunc(b.fs.Files(), func(name string) bool { return !strings.HasSuffix(name, ".log") })
	name := files[m.rng.IntN(len(files))]
	size, _ := b.fs.Stat(name)
	m.must(b.fs.Flip(name, m.rng.Int64N(size), 4))
}

func (m *model) step() {
	m.now = m.now.Add(5 * time.Minute)
	b, other := m.replicas[m.rng.IntN(3)], m.brokers[m.rng.IntN(len(m.brokers))]
	switch n := m.rng.IntN(100); {
	case n < 20:
		m.produce()
	case n < 35:
		b.catchUp()
	case n < 60:
		b.repair(other)
	case n < 87:
		b.cleaner.Step(m.t.Context())
	case n < 90:
		b.checkServed()
	case n < 95:
		b.fs.CrashAt(1 + m.rng.IntN(40))
		b.repair(other)
		b.cleaner.Step(m.t.Context())
		b.fs.Crash()
		b.start()
	case n < 97:
		m.elect(b)
	case n < 99:
		m.settle()
		m.elect(other)
	default:
		m.settle()
		b.corrupt()
	}
	b.check()
}

// settle runs until all replicas are complete and equally compacted.
func (m *model) settle() {
	for range 100 {
		m.now = m.now.Add(time.Minute)
		for _, b := range m.replicas {
			b.catchUp()
			for _, source := range m.brokers {
				b.repair(source)
			}
			b.cleaner.Step(m.t.Context())
		}
		want := m.replicas[0].store.Compaction(log)
		if want.Done() && !slices.ContainsFunc(m.replicas, func(b *broker) bool { return !b.check() || b.store.Compaction(log) != want }) {
			return
		}
	}
	for _, b := range m.replicas {
		m.t.Errorf("broker %d is stuck at %+v with gaps %v", b.ordinal, b.store.Compaction(log), b.store.Gaps(log, m.end()))
	}
	m.t.FailNow()
}

// C3, C4, C5 and X11 under lag, failover, replica changes, power cuts and bit rot. Seeds from 1000 on
// have transactions.
func TestDeletedKeysNeverReturn(t *testing.T) {
	seeds := []uint64{1, 2, 3, 4, 29, 86, 1000, 1001} // in 29 and 86, a merged batch spans a replica's end
	for seed := uint64(100); seed < 600 && os.Getenv("SKEIN_SOAK") == "1"; seed++ {
		seeds = append(seeds, seed, 1000+seed)
	}
	for _, seed := range seeds {
		t.Run(fmt.Sprint("seed=", seed), func(t *testing.T) {
			m := newModel(t, seed)
			if seed >= 1000 {
				m.open, m.void = map[int64][]topology.Offset{}, map[topology.Offset]bool{}
			}
			for range 500 {
				m.step()
			}
			m.endTransaction(1)
			m.endTransaction(2)
			for range 10 {
				m.now = m.now.Add(2 * time.Hour)
				m.settle()
			}
			history := m.committed()
			want := len(table(history))
			if history[len(history)-1].Value == nil {
				want++ // the last record always stays
			}
			for _, b := range m.replicas {
				if records, _ := b.records(); len(records) != want {
					t.Errorf("broker %d has %d records in state %+v, want %d", b.ordinal, len(records), b.store.Compaction(log), want)
				}
				calls, steps := m.calls, b.fs.Steps()
				if b.cleaner.Step(t.Context()); m.calls != calls || b.fs.Steps() != steps {
					t.Errorf("an idle log caused %d calls and %d disk operations", m.calls-calls, b.fs.Steps()-steps)
				}
			}
		})
	}
}

func TestC5FormerReplicaLearnsTheHorizonBeforeItServes(t *testing.T) {
	m := newModel(t, 1)
	m.settle()
	former := m.replicas[2]
	m.elect(m.brokers[3])
	for range 10 {
		m.produce()
		m.now = m.now.Add(2 * time.Hour)
		m.settle()
	}
	before, want := former.store.Compaction(log).Horizon, m.replicas[0].store.Compaction(log).Horizon
	m.must(former.cleaner.CheckCopy(t.Context(), log))
	if got := former.store.Compaction(log).Horizon; before >= want || got != want {
		t.Errorf("the horizon went from %d to %d, want it to rise to %d", before, got, want)
	}
}

func TestChecksOfDeletedTopicsAreForgotten(t *testing.T) {
	m := newModel(t, 1)
	cleaner, unwritten := m.replicas[0].cleaner, topology.LogID{Topic: uuid.UUID{2}}
	m.must(cleaner.CheckCopy(t.Context(), unwritten))
	m.deleted = true
	cleaner.Step(t.Context())
	m.deleted, m.calls = false, 0
	if m.must(cleaner.CheckCopy(t.Context(), unwritten)); m.calls == 0 {
		t.Error("the check was remembered")
	}
}

// A broker that returns with its old disk can lead a log that was compacted in its absence.
func TestLeaderLearnsTheTargetOfItsFollowers(t *testing.T) {
	m := newModel(t, 1)
	leader, follower := m.replicas[0], m.replicas[1]
	follower.catchUp()
	m.must(follower.store.AdvanceCompaction(log, m.end(), 0))

	leader.cleaner.Step(t.Context())
	if got := leader.store.Compaction(log); got.Cleaned != m.end() {
		t.Errorf("the leader is at %+v, want it cleaned up to %d", got, m.end())
	}
}
