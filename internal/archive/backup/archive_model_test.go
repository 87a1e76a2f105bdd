package backup

import (
	"context"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/google/uuid"
	"github.com/rs/zerolog"
	"github.com/skeinmq/skein/internal/archive"
	"github.com/skeinmq/skein/internal/archive/backup/cut"
	"github.com/skeinmq/skein/internal/archive/claim"
	"github.com/skeinmq/skein/internal/archive/objectstore"
	"github.com/skeinmq/skein/internal/archive/objectstore/storetest"
	"github.com/skeinmq/skein/internal/base/integration"
	"github.com/skeinmq/skein/internal/core/manifest"
	"github.com/skeinmq/skein/internal/core/recordbatch"
	"github.com/skeinmq/skein/internal/core/token"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/data"
	"github.com/skeinmq/skein/internal/interbroker/call"
	"github.com/skeinmq/skein/internal/transactions/txnlog/txnstate"
)

// TestA19A20A21Model runs real claims, Archivers and Services while the store loses objects, volumes
// are unmounted, clocks step, brokers restart, and a copy of the cluster tries to delete everything.
// It checks that:
//
//   - a cut that counts restores exactly, unless it was harmed within the detection time;
//   - no broker reports a cut as younger than it is, and none expires early;
//   - nothing is evicted unless the cluster's store has it, or deleted while a log or a cut needs it;
//   - the copy changes nothing in the store;
//   - once the faults end, the cuts are whole again, or all brokers report that records are gone.
func TestA19A20A21Model(t *testing.T) {
	integration.Simulation(t)
	t.Parallel()
	forSeeds(t, []uint64{1, 2, 3}, runArchiveModel)
}

// archiveModel is the state that a world needs for real Archivers. It is guarded by the world's mu.
type archiveModel struct {
	*world
	data     []*modelLog // the even ones are tiered
	separate map[*modelLog]bool
	dbs      [3]*memoryDB
	place    string
	isCopy   bool

	confirmed map[string]bool                // keys that the listing before an eviction has shown
	excused   map[*modelLog][]archive.Object // lost after that, which no broker can prevent
	lost      map[*modelLog][]archive.Object
	harmed    map[*modelLog]time.Time
	written   map[int64]writtenCut // by time in ms
	steps     int                  // of clocks
	checked   map[int64]bool
	captured  [3]time.Time // when each broker last captured a cut, before its uploads
}

type writtenCut struct {
	*cut.Cut
	key          string
	captured, at time.Time // by the true clock
}

func newArchiveModel(w *world, place string) *archiveModel {
	m := &archiveModel{
		world: w, place: place, separate: map[*modelLog]bool{}, confirmed: map[string]bool{}, harmed: map[*modelLog]time.Time{},
		excused: map[*modelLog][]archive.Object{}, lost: map[*modelLog][]archive.Object{}, written: map[int64]writtenCut{}, checked: map[int64]bool{},
	}
	for i := range m.dbs {
		m.dbs[i] = new(memoryDB)
	}
	w.archives, m.data = m, w.addTopic("t", 4)
	return m
}

const modelStep = 250 * time.Millisecond

func runArchiveModel(t *testing.T, seed uint64) {
	m := newArchiveModel(stoppedWorld(t, seed, 2*time.Second, 40*time.Second), "original")
	rnd := rand.New(rand.NewPCG(seed, 9))
	m.faultRate = 500
	m.start()
	time.Sleep(5 * time.Second)
	var clone *archiveModel
	var cloned, started bool
	undo := map[int][]func(){} // by step
	const steps = 600
	for step := range steps {
		time.Sleep(modelStep)
		synctest.Wait()
		restart := false
		m.do(func() {
			for _, f := range undo[step] {
				f()
			}
			later := func(f func()) { at := min(step+1+rnd.IntN(1<<rnd.IntN(8)), steps-1); undo[at] = append(undo[at], f) }
			some := m.brokers
			if i := rnd.IntN(4); i < 3 {
				some = some[i : i+1]
			}
			l := m.data[rnd.IntN(len(m.data))]
			l.write(0, fmt.Appendf(nil, "%0100d", step))
			switch n := rnd.IntN(steps); {
			case step == steps-1:
			case n < 5:
				m.loseObject(rnd)
			case n < 7:
				for _, b := range some {
					b.mounted = storetest.NewMemory()
					later(func() { b.mounted = nil })
				}
			case n < 10:
				skew := []time.Duration{5 * time.Second, 2 * time.Hour, 87600 * time.Hour}[rnd.IntN(3)] * time.Duration(rnd.IntN(2)*2-1)
				m.steps++
				for _, b := range some {
					b.skew = skew
					later(func() { b.skew = 0 })
				}
			case n < 16:
				m.failOver([]token.Token{driverToken, l.token}[rnd.IntN(2)])
			case n < 18:
				restart = true
			case n < 24: // retention
				l.start = max(l.start, l.end()-topology.Offset(rnd.IntN(40)))
				l.local = max(l.local, l.start)
			case n < 30 && !cloned:
				clone, cloned = m.copyDisks(seed, rnd.IntN(2) == 0), true
			}
		})
		if restart {
			m.stop()
		}
		if cloned && !started && (clone.place != m.place || m.hasOutdated(clone)) {
			clone.start()
			if started = true; restart || rnd.IntN(3) == 0 { // it runs instead of the original
				m.stop()
				restart = true
				time.Sleep(10 * time.Second)
			}
		}
		if restart {
			m.start()
		}
		if m.checkStatus(); t.Failed() {
			return
		}
	}

	m.do(func() { m.faultRate = 0 })
	for range 2 * m.detection() / m.interval {
		time.Sleep(m.interval)
		m.checkStatus()
	}
	gone := 0
	m.do(func() {
		for _, l := range m.data {
			if m.lacks(l, l.start, l.local, nil) {
				gone++
			}
			if m.lacks(l, l.start, l.local, m.lost[l]) {
				t.Errorf("log %d lacks evicted records that the test did not remove", l.id.Partition)
			}
		}
	})
	m.expectStatus(fmt.Sprint(gone, " damaged partitions"), func(s Status) bool { return s.Damaged == gone && (gone > 0 || m.isCurrent(s)) })
	t.Logf("%d cuts, %d checked, %d partitions beyond repair, copy started: %t", len(m.written), len(m.checked), gone, started)
}

// lacks reports whether some of the offsets [from, to) are neither in the store nor in extra.
func (m *archiveModel) lacks(l *modelLog, from, to topology.Offset, extra []archive.Object) bool {
	listing, _ := archive.List(context.Background(), m.store, l.id)
	listing = append(listing, extra...)
	slices.SortFunc(listing, func(a, b archive.Object) int { return int(a.First - b.First) })
	return listing.End(from) < to
}

// objectOf returns the log and the object that a key names, if any.
func (m *archiveModel) objectOf(key string) (*modelLog, archive.Object) {
	for _, l := range m.data {
		if listing := archive.ParseListing(l.id, []objectstore.Object{{Key: key}}); len(listing) > 0 {
			return l, listing[0]
		}
	}
	return nil, archive.Object{}
}

func (m *archiveModel) loseObject(rnd *rand.Rand) {
	stored, _ := m.store.List(context.Background(), []string{"topics/", "topics/", "packs/", "cuts/"}[rnd.IntN(4)])
	if len(stored) == 0 {
		return
	}
	key := stored[len(stored)-1-rnd.IntN(1+rnd.IntN(len(stored)))].Key
	_ = m.store.Delete(context.Background(), key)
	m.harm(key)
	if l, o := m.objectOf(key); l != nil {
		if m.lost[l] = append(m.lost[l], o); m.confirmed[key] {
			m.excused[l] = append(m.excused[l], o)
		}
	}
}

// harm records that the store lacks a key that brokers may rely on.
func (m *archiveModel) harm(key string) {
	only, _ := m.objectOf(key)
	for _, l := range m.data {
		if only == nil || l == only {
			m.harmed[l] = time.Now()
		}
	}
}

// copyDisks returns a stopped copy of the cluster that keeps no records. A snapshot of the volumes
// has the same place, and a copy of the files another.
func (m *archiveModel) copyDisks(seed uint64, snapshot bool) *archiveModel {
	c := newArchiveModel(stoppedWorld(m.t, seed, m.interval, 2*m.interval), map[bool]string{true: m.place, false: "copy"}[snapshot])
	c.store, c.isCopy = m.store, true
	for i, l := range c.data {
		l.batches, l.index = slices.Clone(m.data[i].batches), txnstate.NewIndex(txnstate.Checkpoint{})
		l.start, l.local = l.end(), l.end()
	}
	for i, db := range m.dbs {
		c.dbs[i].value, _ = db.Get(nil)
	}
	return c
}

// hasOutdated reports whether all markers have changed since a snapshot. Until then, nothing tells it
// from the original.
func (m *archiveModel) hasOutdated(snapshot *archiveModel) bool {
	for i, db := range snapshot.dbs {
		marker, err := m.store.Get(context.Background(), fmt.Sprintf("owners/%s/%d", clusterID, i), 0, objectstore.ToEnd)
		if err != nil || strings.Contains(string(db.value), string(marker)) {
			return false
		}
	}
	return true
}

func (m *archiveModel) checkStatus() {
	for _, b := range m.brokers {
		s := b.service.Status()
		if s.Consistent.IsZero() {
			continue
		}
		m.do(func() {
			ms := s.Consistent.UnixMilli()
			c := m.written[ms]
			if age := time.Since(c.at); s.Age < age-100*time.Millisecond {
				m.t.Errorf("broker %d reports %+v for a cut of %s ago", b.self, s, age)
			}
			if m.checked[ms] {
				return
			}
			m.checked[ms] = true
			for _, l := range m.data {
				if err := m.restore(c, l); err != nil && c.at.Sub(m.harmed[l]) > m.detection() {
					m.t.Errorf("%s counts %s after the last harm to log %d: %v", c.key, c.at.Sub(m.harmed[l]), l.id.Partition, err)
				}
			}
		})
	}
}

func (m *archiveModel) restore(c writtenCut, l *modelLog) error {
	if _, err := m.store.Get(context.Background(), c.key, 0, 1); err != nil {
		return err
	}
	log := c.Log(l.id)
	at := log.Start
	err := cut.Read(context.Background(), m.store, log, 0, func(h recordbatch.Header, batch []byte) error {
		if h.BaseOffset != at || !slices.Equal(batch, l.batches[at].Bytes) {
			return fmt.Errorf("another batch at offset %d", at)
		}
		at++
		return nil
	})
	if err == nil && (at != log.End || log.Start > l.start) {
		err = fmt.Errorf("read up to %d of %+v", at, log)
	}
	return err
}

// equip gives a broker a claim and an Archiver.
func (m *archiveModel) equip(b *broker, cfg *Config) {
	e, calls := &equipped{broker: b, m: m}, call.NewSet(b.self, b)
	store, err := claim.New(claim.Config{Store: watched{b, m}, Self: b.self, Cluster: e, Calls: calls, DB: m.dbs[b.self], Place: m.place, Logger: zerolog.Nop()})
	if err != nil {
		m.t.Fatal(err)
	}
	e.archiver = archive.New(archive.Config{
		Store: store, Claim: store, Logs: e, Cluster: e, Arrived: func(topology.LogID) {}, UploadBytes: 2 << 10, CleanInterval: 5 * time.Second, Logger: zerolog.Nop(),
	})
	maps.Copy(b.handlers, calls.Calls())
	cfg.Describe = func(context.Context, *manifest.Document) error {
		m.do(func() { m.captured[b.self] = time.Now() })
		return nil
	}
	cfg.Store, cfg.Claim, cfg.Led, b.loops = store, store, e, []func(context.Context) error{store.Run, e.archiver.Run}
}

// watched checks each change of the cluster's store at the moment when it takes effect.
type watched struct {
	*broker
	m *archiveModel
}

func (w watched) change(ctx context.Context, key string, apply func(store *storetest.Memory) error) error {
	_, err := around(ctx, w.broker, func() (_ any, err error) {
		w.m.do(func() {
			if w.m.isCopy {
				w.m.t.Errorf("the copy of the cluster changes %s", key)
			}
			if w.mounted != nil {
				err = apply(w.mounted)
			} else {
				err = apply(w.m.store)
			}
		})
		return nil, err
	})
	return err
}

func (w watched) Put(ctx context.Context, key string, data []byte) error {
	return w.change(ctx, key, func(store *storetest.Memory) error {
		if store != w.m.store {
			w.m.harm(key)
		}
		err := store.Put(ctx, key, data)
		if err == nil && strings.HasPrefix(key, "cuts/") {
			var c *cut.Cut
			if c, err = cut.Load(context.Background(), store, key); err == nil {
				w.m.written[c.Time.UnixMilli()] = writtenCut{c, key, w.m.captured[w.self], time.Now()}
			}
		}
		return err
	})
}

func (w watched) Delete(ctx context.Context, key string) error {
	return w.change(ctx, key, func(store *storetest.Memory) error {
		if store == w.m.store && !w.m.isCopy {
			w.m.checkDeletion(key)
		}
		return store.Delete(ctx, key)
	})
}

func (m *archiveModel) checkDeletion(key string) {
	l, o := m.objectOf(key)
	if l != nil && o.Next > l.start {
		m.t.Errorf("%s is deleted above the start %d", key, l.start)
	}
	cuts, _ := cut.List(context.Background(), m.store)
	for _, info := range cuts {
		c := m.written[info.Time.UnixMilli()]
		// A step, or its end, counts for two intervals at most. A cut is captured after its time.
		if early := m.retention - time.Since(c.captured); info.Key == key && early > time.Duration(2*m.steps+1)*m.interval {
			m.t.Errorf("%s expires %s early", key, early)
		}
		if l != nil && o.Next > c.Log(l.id).Start && o.First < c.Log(l.id).Archived || c.Packs()[strings.TrimPrefix(key, cut.PacksPrefix(c.Cluster))] {
			m.t.Errorf("%s is deleted while %s needs it", key, info.Key)
		}
	}
}

func (w watched) List(ctx context.Context, prefix string) ([]objectstore.Object, error) {
	return around(ctx, w.broker, func() ([]objectstore.Object, error) {
		store := w.store()
		listed, err := store.List(ctx, prefix)
		w.m.do(func() {
			for _, o := range listed {
				if store == w.m.store && strings.HasPrefix(prefix, "topics/") {
					w.m.confirmed[o.Key] = true
				}
			}
		})
		return listed, err
	})
}

// equipped implements the dependencies of a claim and of an Archiver.
type equipped struct {
	*broker
	m        *archiveModel
	archiver *archive.Archiver
}

func (e *equipped) ID() uuid.UUID                                 { return clusterID }
func (e *equipped) Replicas() []topology.Ordinal                  { return []topology.Ordinal{0, 1, 2} }
func (e *equipped) EvictedPrefix() string                         { return "" }
func (e *equipped) Deleted() []topology.Topic                     { return nil }
func (e *equipped) Sweeps() bool                                  { return false }
func (e *equipped) NewestCut() time.Time                          { return time.Time{} }
func (e *equipped) Compaction(topology.LogID) topology.Compaction { return topology.Compaction{} }

func (e *equipped) TimestampBound(topology.LogID, recordbatch.Header) (int64, bool) { return 0, false }

func (e *equipped) OldestCut(ctx context.Context) (archive.Cut, error) { return e.service.oldest(ctx) }

func (e *equipped) Recheck(log topology.LogID, at topology.Offset) { e.archiver.Recheck(log, at) }

func (e *equipped) Archive(log topology.LogID) (archive.State, bool) { return e.archiver.State(log) }

func (e *equipped) Led() (led []archive.Log) {
	e.w.do(func() {
		for i, l := range e.m.data {
			if g := e.w.generation(l.token); g.Leader == e.self {
				led = append(led, archive.Log{
					ID: l.id, Generation: g.Version, Replicas: []topology.Replica{{Ordinal: 0}, {Ordinal: 1}, {Ordinal: 2}},
					Tiered: i%2 == 0, Local: archive.Limits{Bytes: 3 << 10}, Pressed: i == 0,
				})
			}
		}
	})
	return led
}

func (e *equipped) Generation(log topology.LogID) (version topology.Version) {
	e.w.do(func() { version = e.w.generation(e.w.logs[log].token).Version })
	return version
}

func (e *equipped) Info(log topology.LogID) data.LogInfo {
	info := e.Local(log)
	info.HighWatermark = info.End
	return info
}

func (e *equipped) Backlog(log topology.LogID, from topology.Offset) (int64, time.Time, error) {
	return e.BytesFrom(log, from), time.Now(), nil
}

func (e *equipped) Expired(_ context.Context, log topology.LogID, p data.Policy) (data.OffsetRange, bool, error) {
	info := e.Local(log)
	var n int64
	if info.Bytes > p.RetentionBytes { // all batches have about the same size
		n = int64(info.End-info.Start) * (info.Bytes - p.RetentionBytes) / info.Bytes
	}
	return data.OffsetRange{From: info.Start, To: info.Start + topology.Offset(n)}, true, nil
}

// SetStart checks A4 at the moment of each eviction.
func (e *equipped) SetStart(log topology.LogID, start topology.Offset) error {
	e.w.do(func() {
		l := e.w.logs[log]
		if e.m.lacks(l, l.local, start, e.m.excused[l]) {
			e.w.t.Errorf("the only copy of offsets %d to %d of log %d is evicted", l.local, start, log.Partition)
		}
		l.local = max(l.local, start)
	})
	return nil
}

func (e *equipped) LogicalStart(log topology.LogID) (start topology.Offset, ok bool) {
	e.w.do(func() { start, ok = e.w.logs[log].start, e.m.separate[e.w.logs[log]] })
	return start, ok
}

func (e *equipped) SetLogicalStart(_ context.Context, log topology.LogID, _ topology.Version, _ topology.Offset) error {
	e.w.do(func() { e.m.separate[e.w.logs[log]] = true }) // only the test moves it
	return nil
}

func (e *equipped) ConfirmStart(context.Context, topology.LogID, topology.Offset) error { return nil }

func (e *equipped) MayExpire(_ topology.LogID, want topology.Offset) topology.Offset { return want }

func (e *equipped) MayEvict(_ context.Context, _ archive.Log, want topology.Offset) (topology.Offset, error) {
	return want, nil
}

// memoryDB holds the one key of a claim.
type memoryDB struct {
	mu    sync.Mutex
	value []byte
}

func (db *memoryDB) Get([]byte) ([]byte, error) {
	db.mu.Lock()
	defer db.mu.Unlock()
	return db.value, nil
}

func (db *memoryDB) Update(_ bool, fn func(put func(key, value []byte), del func(key []byte))) error {
	db.mu.Lock()
	defer db.mu.Unlock()
	fn(func(_, value []byte) { db.value = value }, nil)
	return nil
}
