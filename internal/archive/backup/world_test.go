package backup

import (
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/google/uuid"
	"github.com/rs/zerolog"
	"github.com/skeinmq/skein/internal/archive"
	"github.com/skeinmq/skein/internal/archive/objectstore"
	"github.com/skeinmq/skein/internal/archive/objectstore/storetest"
	"github.com/skeinmq/skein/internal/base/crc32c"
	"github.com/skeinmq/skein/internal/base/wait"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/manifest"
	"github.com/skeinmq/skein/internal/core/recordbatch"
	"github.com/skeinmq/skein/internal/core/token"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/data"
	"github.com/skeinmq/skein/internal/interbroker/call"
	"github.com/skeinmq/skein/internal/replication/statelog"
	"github.com/skeinmq/skein/internal/transactions/txnlog/txnstate"
)

// world is a cluster of three real Services over modelled logs, groups and coordinators. It must run
// in a synctest bubble. Every call and store request takes a random time, during which the test
// changes the world.
type world struct {
	t                   testing.TB
	store               *storetest.Memory
	brokers             []*broker
	interval, retention time.Duration
	unconfirmed         atomic.Bool  // the retention
	warnings            atomic.Int32 // of failed cuts

	mu          sync.Mutex
	rand        *rand.Rand
	generations []topology.Generation
	changed     chan struct{}
	topics      []topology.Topic
	logs        map[topology.LogID]*modelLog
	offsets     map[string]topology.Offset // by group, on the first log
	applying    map[string]int             // decided transactions that are not complete, by coordinator key
	archives    *archiveModel              // if set, brokers have real claims and Archivers
	faultRate   int                        // one in so many calls and requests fails; 0 for none
}

type modelLog struct {
	id                     topology.LogID
	token                  token.Token
	batches                []data.Batch // by offset; each has one
	index                  *txnstate.Index
	start, local, archived topology.Offset
	unlistedBy             *broker // it has not listed the log's archive
}

func newWorld(t testing.TB, seed uint64, interval, retention time.Duration) *world {
	w := stoppedWorld(t, seed, interval, retention)
	w.start()
	return w
}

func stoppedWorld(t testing.TB, seed uint64, interval, retention time.Duration) *world {
	w := &world{
		t: t, store: storetest.NewMemory(), interval: interval, retention: retention, rand: rand.New(rand.NewPCG(seed, 0)),
		changed: make(chan struct{}), logs: map[topology.LogID]*modelLog{}, offsets: map[string]topology.Offset{}, applying: map[string]int{},
	}
	for i, r := range token.Ranges(3) {
		w.generations = append(w.generations, topology.Generation{Range: r, Leader: topology.Ordinal(i), Version: 1})
		w.brokers = append(w.brokers, &broker{w: w, self: topology.Ordinal(i), stop: func() {}, rand: rand.New(rand.NewPCG(seed, uint64(i+1)))})
	}
	t.Cleanup(w.stop)
	return w
}

func (w *world) start() {
	for _, b := range w.brokers {
		cfg := Config{
			Config: statelog.Config{
				Self: b.self, Cluster: b, Gate: &b.gate,
				Logger: zerolog.New(io.Discard).Hook(w),
			},
			Store: b, Claim: ownStore{}, Now: b.now, Uptime: time.Now, Ring: b, Topics: catalog{b}, Led: b, Groups: b, Draining: []Coordinator{b},
			Describe: func(context.Context, *manifest.Document) error { return nil }, Interval: w.interval,
			Retention:     func() (time.Duration, bool) { return w.retention, !w.unconfirmed.Load() },
			TopicDefaults: func() (topology.TopicConfig, bool) { return topology.TopicConfig{}, false },
			FeatureLevel:  func() topology.FeatureLevel { return topology.LatestLevel },
		}
		b.handlers, b.loops = call.Handlers{}, nil
		if w.archives != nil {
			w.archives.equip(b, &cfg)
		}
		b.service = New(cfg)
		maps.Copy(b.handlers, b.service.Calls())
	}
	for _, b := range w.brokers {
		ctx, cancel := context.WithCancel(context.Background())
		var running sync.WaitGroup
		for _, run := range append(b.loops, b.service.Run) {
			running.Go(func() { _ = run(ctx) })
		}
		b.stop = func() { cancel(); running.Wait() }
	}
}

// Run implements zerolog.Hook.
func (w *world) Run(_ *zerolog.Event, _ zerolog.Level, message string) {
	if strings.HasPrefix(message, "failed to take") {
		w.warnings.Add(1)
	}
}

func (w *world) stop() {
	for _, b := range w.brokers {
		b.stop()
	}
}

// do changes the world.
func (w *world) do(change func()) {
	w.mu.Lock()
	defer w.mu.Unlock()
	change()
}

func (w *world) addTopic(name string, partitions int) (logs []*modelLog) {
	t := topology.Topic{Name: name, ID: uuid.NewSHA1(uuid.Nil, []byte(name)), Partitions: partitions}
	w.topics = append(w.topics, t)
	for p := range topology.Partition(partitions) {
		l := &modelLog{id: t.Log(p), token: t.PartitionToken(p), index: txnstate.NewIndex(txnstate.Checkpoint{})}
		w.logs[l.id], logs = l, append(logs, l)
	}
	return logs
}

func (w *world) generation(at token.Token) *topology.Generation {
	return &w.generations[slices.IndexFunc(w.generations, func(g topology.Generation) bool { return g.Contains(at) })]
}

func (w *world) leaderOf(key string) *broker {
	return w.brokers[w.generation(token.OfString(key)).Leader]
}

func (w *world) failOver(at token.Token) *broker {
	g := w.generation(at)
	g.Version, g.Leader = g.Version+1, (g.Leader+1)%3
	close(w.changed)
	w.changed = make(chan struct{})
	return w.brokers[g.Leader]
}

func (l *modelLog) end() topology.Offset { return topology.Offset(len(l.batches)) }

func (l *modelLog) stable() topology.Offset { return l.index.Bounds(0, l.end()).Stable }

// write appends a record, in the producer's transaction unless that is 0.
func (l *modelLog) write(producer int64, value []byte) topology.Offset {
	var b recordbatch.Builder
	b.Reset(time.Now().UnixMilli())
	b.SetCodec(recordbatch.Uncompressed)
	b.Append(&recordbatch.Record{Value: value, Timestamp: time.Now().UnixMilli()})
	if producer == 0 {
		return l.append(b.Seal(nil), txnstate.Plain)
	}
	b.SetProducer(producer, 0, 0)
	batch := b.Seal(nil)
	batch[22] |= 0x10 // the transactional attribute
	binary.BigEndian.PutUint32(batch[17:], crc32c.Checksum(batch[21:]))
	return l.append(batch, txnstate.Data)
}

func (l *modelLog) mark(producer int64, commit bool) {
	l.append(recordbatch.AppendMarker(nil, producer, 0, commit, 0), map[bool]txnstate.Kind{true: txnstate.Commit, false: txnstate.Abort}[commit])
}

func (l *modelLog) append(batch []byte, kind txnstate.Kind) topology.Offset {
	at := l.end()
	recordbatch.SetPosition(batch, at, 1)
	l.batches = append(l.batches, checked(batch))
	l.index.Append(txnstate.Batch{Kind: kind, ProducerID: l.batches[at].Header.ProducerID, Base: at, Next: at + 1})
	l.index.Advance(at + 1)
	return at
}

func checked(batch []byte) data.Batch {
	h, err := recordbatch.Check(batch)
	if err != nil {
		panic(err)
	}
	return data.Batch{Header: h, Bytes: batch}
}

func hole(at topology.Offset) data.Batch { return checked(recordbatch.AppendHole(nil, at, at+1, 0)) }

func (l *modelLog) isAborted(h recordbatch.Header) bool {
	return slices.ContainsFunc(l.index.Aborted(h.BaseOffset, h.Next()), func(t core.AbortedTxn) bool { return t.ProducerID == h.ProducerID })
}

// archive uploads the offsets below the stable one as an object with one block.
func (w *world) archive(l *modelLog) {
	o := archive.Object{First: l.archived, Next: l.stable(), Version: 1}
	if o.Next <= o.First {
		return
	}
	var body []byte
	for _, b := range l.batches[o.First:o.Next] {
		if b.Header.Control() || l.isAborted(b.Header) {
			b = hole(b.Header.BaseOffset)
		}
		body = append(body, b.Bytes...)
		recordbatch.ClearTransactional(b.Header, body[len(body)-len(b.Bytes):])
	}
	index := binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint64(nil, uint64(o.First)), uint64(len(body)))
	footer := binary.BigEndian.AppendUint32(binary.BigEndian.AppendUint32(nil, crc32c.Checksum(index)), 1)
	if err := w.store.Put(context.Background(), o.Key(l.id), slices.Concat(body, index, footer, []byte("SKA1"))); err != nil {
		w.t.Fatal(err)
	}
	l.archived = o.Next
}

// broker implements the dependencies of one Service.
type broker struct {
	statelog.Cluster // only the methods below are used
	w                *world
	self             topology.Ordinal
	service          *Service
	handlers         call.Handlers
	loops            []func(context.Context) error // besides that of service
	stop             func()
	gate             statelog.Gate

	// Under w.mu.
	rand       *rand.Rand
	blindUntil time.Time // it knows no topic, as on a new disk
	stall      time.Duration
	skew       time.Duration     // of its wall clock
	mounted    *storetest.Memory // replaces the world's store, unless it is nil
}

// ownStore is a claim that always holds.
type ownStore struct{}

func (ownStore) Confirm(context.Context) error   { return nil }
func (ownStore) Shared([]topology.Replica) error { return nil }
func (ownStore) Epoch() int64                    { return 0 }

func (b *broker) now() (t time.Time) {
	b.w.do(func() { t = time.Now().Add(b.skew) })
	return t
}

func (b *broker) store() (s *storetest.Memory) {
	b.w.do(func() { s = cmp.Or(b.mounted, b.w.store) })
	return s
}

func (b *broker) Leader(at token.Token) (leader topology.Ordinal, _ error) {
	b.w.do(func() { leader = b.w.generation(at).Leader })
	return leader, nil
}

func (b *broker) Recheck(topology.LogID, topology.Offset) {}

var errInjected = errors.New("injected fault")

// delay takes a random time, and sometimes fails.
func (b *broker) delay(ctx context.Context) (err error) {
	var d time.Duration
	b.w.do(func() {
		d, b.stall = b.stall+time.Duration(b.rand.Int64N(int64(10*time.Millisecond))), 0
		if b.w.faultRate > 0 && b.rand.IntN(b.w.faultRate) == 0 {
			err = errInjected
		}
	})
	wait.Sleep(ctx, d)
	return errors.Join(err, ctx.Err())
}

// around runs an operation whose request or response may be lost.
func around[T any](ctx context.Context, b *broker, operation func() (T, error)) (zero T, _ error) {
	if err := b.delay(ctx); err != nil {
		return zero, err
	}
	result, err := operation()
	if err := errors.Join(err, b.delay(ctx)); err != nil {
		return zero, err
	}
	return result, nil
}

func (b *broker) Call(ctx context.Context, to topology.Ordinal, name string, body []byte) ([]byte, error) {
	peer := b.w.brokers[to]
	return around(ctx, peer, func() ([]byte, error) { return peer.handlers[name](ctx, b.self, body) })
}

func (b *broker) Put(ctx context.Context, key string, data []byte) error {
	_, err := around(ctx, b, func() (any, error) { return nil, b.store().Put(ctx, key, data) })
	return err
}

func (b *broker) Delete(ctx context.Context, key string) error {
	_, err := around(ctx, b, func() (any, error) { return nil, b.store().Delete(ctx, key) })
	return err
}

func (b *broker) Get(ctx context.Context, key string, offset, length int64) ([]byte, error) {
	return around(ctx, b, func() ([]byte, error) { return b.store().Get(ctx, key, offset, length) })
}

func (b *broker) List(ctx context.Context, prefix string) ([]objectstore.Object, error) {
	return around(ctx, b, func() ([]objectstore.Object, error) { return b.store().List(ctx, prefix) })
}

func (b *broker) ListPage(ctx context.Context, prefix, after string) (page []objectstore.Object, more bool, err error) {
	_, err = around(ctx, b, func() (_ any, err error) {
		page, more, err = b.store().ListPage(ctx, prefix, after)
		return nil, err
	})
	return page, more, err
}

func (b *broker) Live() []topology.Ordinal {
	return []topology.Ordinal{(b.self + 1) % 3, (b.self + 2) % 3}
}

func (b *broker) leads(at token.Token) bool { return b.w.generation(at).Leader == b.self }

func (b *broker) Lead(at token.Token) (_ topology.Version, err error) {
	b.w.do(func() {
		if !b.leads(at) {
			err = topology.ErrNotLeader
		}
	})
	return 0, err
}

func (b *broker) Changed() (c <-chan struct{}) {
	b.w.do(func() { c = b.w.changed })
	return c
}

var clusterID = uuid.UUID{1}

func (b *broker) ClusterID() uuid.UUID { return clusterID }

func (b *broker) Generations() (list []topology.Generation) {
	b.w.do(func() { list = slices.Clone(b.w.generations) })
	return list
}

func (b *broker) Confirm(_ context.Context, ids []topology.GenerationID) (err error) {
	b.w.do(func() {
		for _, id := range ids {
			if !b.leads(id.Start) || b.w.generation(id.Start).Version != id.Version {
				err = topology.ErrNotLeader
			}
		}
	})
	return err
}

type catalog struct{ *broker }

func (c catalog) List() (list []topology.Topic) {
	c.w.do(func() {
		if time.Now().After(c.blindUntil) {
			list = slices.Clone(c.w.topics)
		}
	})
	return list
}

func (c catalog) ListLed(context.Context) (list []topology.Topic, _ error) {
	c.w.do(func() {
		list = slices.DeleteFunc(slices.Clone(c.w.topics), func(t topology.Topic) bool { return c.w.leaderOf(t.Name) != c.broker })
	})
	return list, nil
}

func (c catalog) IsDeleted(id uuid.UUID) (deleted bool) {
	c.w.do(func() { deleted = !slices.ContainsFunc(c.w.topics, func(t topology.Topic) bool { return t.ID == id }) })
	return deleted
}

func (b *broker) Snapshot(_ context.Context, log topology.LogID) (end topology.Offset, open []txnstate.Open, _ error) {
	b.w.do(func() { end, open = b.w.logs[log].end(), slices.Clone(b.w.logs[log].index.Open()) })
	return end, open, nil
}

func (b *broker) Outcomes(_ context.Context, log topology.LogID, from, to topology.Offset) (o core.TxnOutcomes, err error) {
	b.w.do(func() {
		if o.End, o.Aborted = to, b.w.logs[log].index.Aborted(from, to); from < b.w.logs[log].local {
			err = fmt.Errorf("the outcomes at offset %d are forgotten", from)
		}
	})
	return o, err
}

func (b *broker) ReadRange(_ context.Context, log topology.LogID, from, to topology.Offset, _ int, buf []byte) (r data.ReadResult, _ []byte, err error) {
	b.w.do(func() {
		l := b.w.logs[log]
		if r.Next = min(to, from+5); from < l.local {
			err = &topology.OutOfRange{Start: l.local, End: l.end()}
		} else {
			r.Batches = slices.Clone(l.batches[from:r.Next])
		}
	})
	return r, buf, err
}

func (b *broker) Archive(log topology.LogID) (s archive.State, listed bool) {
	b.w.do(func() {
		l := b.w.logs[log]
		s = archive.State{Start: l.start, End: l.archived}
		listed = b.rand.IntN(8) > 0 && b.leads(l.token) && l.unlistedBy != b
		if !listed {
			s.End = l.local
		}
	})
	return s, listed
}

func (b *broker) Local(log topology.LogID) (info data.LogInfo) {
	b.w.do(func() { info = data.LogInfo{Start: b.w.logs[log].local, End: b.w.logs[log].end()} })
	info.Bytes = b.BytesFrom(log, info.Start)
	return info
}

func (b *broker) BytesFrom(log topology.LogID, from topology.Offset) (n int64) {
	b.w.do(func() {
		for _, batch := range b.w.logs[log].batches[from:] {
			n += int64(len(batch.Bytes))
		}
	})
	return n
}

func (b *broker) NativeOffsets(context.Context, OffsetVisitor) error { return nil }

func (b *broker) KafkaOffsets(_ context.Context, visit OffsetVisitor) error {
	b.w.do(func() {
		for group, offset := range b.w.offsets {
			if b.w.leaderOf(group) == b {
				visit(group, b.w.topics[0].ID, manifest.Offset{Offset: offset})
			}
		}
	})
	return nil
}

func (b *broker) QueueLedgers(context.Context, LedgerVisitor) error { return nil }

func (b *broker) Settings(context.Context) ([]manifest.Group, error) { return nil, nil }

func (b *broker) Drain(ctx context.Context) error {
	for {
		busy := false
		b.w.do(func() {
			for key, n := range b.w.applying {
				busy = busy || n > 0 && b.w.leaderOf(key) == b
			}
		})
		if !busy {
			return nil
		} else if !wait.Sleep(ctx, time.Millisecond) {
			return errors.New("a transaction is still being applied")
		}
	}
}

func (s *Service) oldest(ctx context.Context) (archive.Cut, error) {
	return Retained(ctx, s.cfg.Store, s.cfg.Claim, s.cfg.cluster(), true)
}
