package consuming

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/google/uuid"

	"github.com/skeinmq/skein/internal/consuming/fetch"
	"github.com/skeinmq/skein/internal/consuming/offsets"
	"github.com/skeinmq/skein/internal/core/recordbatch"
	"github.com/skeinmq/skein/internal/core/token"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/data"
)

// fakeTopics is a catalogue.
type fakeTopics struct {
	mu     sync.Mutex
	byID   map[uuid.UUID]topology.Topic
	owners map[uuid.UUID]uuid.UUID
}

func (f *fakeTopics) create(name string, partitions int) topology.Topic {
	f.mu.Lock()
	defer f.mu.Unlock()
	t := topology.Topic{Name: name, ID: uuid.New(), Partitions: partitions, State: topology.TopicActive}
	if f.byID == nil {
		f.byID, f.owners = map[uuid.UUID]topology.Topic{}, map[uuid.UUID]uuid.UUID{}
	}
	for _, id := range topology.WithCompanions(t.ID) {
		f.owners[id] = t.ID
	}
	f.byID[t.ID] = t
	return t
}

func (f *fakeTopics) delete(id uuid.UUID) {
	f.mu.Lock()
	defer f.mu.Unlock()
	delete(f.byID, id)
}

func (f *fakeTopics) Lookup(name string) (topology.Topic, bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	for _, t := range f.byID {
		if t.Name == name {
			return t, true
		}
	}
	return topology.Topic{}, false
}

func (f *fakeTopics) ByID(id uuid.UUID) (topology.Topic, bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	t, ok := f.byID[id]
	if id == topology.TopicsTopic.ID {
		return topology.TopicsTopic, true
	}
	return t, ok
}

func (f *fakeTopics) Owner(id uuid.UUID) (topology.Topic, bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	t, ok := f.byID[f.owners[id]]
	return t, ok
}

func (f *fakeTopics) List() []topology.Topic {
	f.mu.Lock()
	defer f.mu.Unlock()
	return slices.Collect(maps.Values(f.byID))
}

// fakeLogs is a store and an appender in memory. It survives restarts of the service, as a disk does.
type fakeLogs struct {
	mu        sync.Mutex
	logs      map[topology.LogID]*fakeLog
	listeners []func(topology.LogID, topology.Offset)
	now       func() time.Time
	version   topology.Version
	off       time.Duration // of the clock of who makes the batches

	reads      int
	appends    int
	failRead   func(topology.LogID) error
	failAppend func(topology.LogID) error // before anything is written
	lost       func(topology.LogID) error // after it is written: the outcome is unknown
	hold       chan struct{}              // appends wait until it is closed
	crash      func(step string)          // panics where a crash is wanted
}

type fakeLog struct {
	start, end topology.Offset
	batches    []data.Batch
	damaged    []data.OffsetRange
}

func newFakeLogs() *fakeLogs {
	return &fakeLogs{logs: map[topology.LogID]*fakeLog{}, now: time.Now, version: 1}
}

// restart forgets who listens.
func (f *fakeLogs) restart() {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.listeners = nil
	f.version++
}

func (f *fakeLogs) step(name string) {
	if f.crash != nil {
		f.crash(name)
	}
}

// add appends one batch and tells the listeners.
func (f *fakeLogs) add(id topology.LogID, records ...recordbatch.Record) topology.Offset {
	f.mu.Lock()
	l := f.logs[id]
	if l == nil {
		l = &fakeLog{}
		f.logs[id] = l
	}
	var b recordbatch.Builder
	b.Reset(f.now().Add(f.off).UnixMilli())
	for i := range records {
		b.Append(&records[i])
	}
	batch := b.Seal(nil)
	recordbatch.SetAppendTime(batch, f.now().UnixMilli(), 0)
	base := l.end
	recordbatch.SetPosition(batch, base, f.version)
	h, err := recordbatch.Check(batch)
	if err != nil {
		panic(err)
	}
	l.batches = append(l.batches, data.Batch{Header: h, Bytes: batch})
	l.end = h.Next()
	listeners, end := f.listeners, l.end
	f.mu.Unlock()
	for _, fn := range listeners {
		fn(id, end)
	}
	return base
}

func (f *fakeLogs) AppendIn(ctx context.Context, _ topology.Version, id topology.LogID, _ token.Token, records []recordbatch.Record) (topology.Offset, error) {
	f.mu.Lock()
	f.appends++
	hold, fail, lost := f.hold, f.failAppend, f.lost
	f.mu.Unlock()
	if hold != nil {
		select {
		case <-hold:
		case <-ctx.Done():
			return 0, fmt.Errorf("%w: %w", topology.ErrOutcomeUnknown, ctx.Err())
		}
	}
	if fail != nil {
		if err := fail(id); err != nil {
			return 0, err
		}
	}
	f.step("before append")
	base := f.add(id, records...)
	f.step("after append")
	if lost != nil {
		if err := lost(id); err != nil {
			return 0, err
		}
	}
	return base, nil
}

func (f *fakeLogs) InternalTopics() (list []uuid.UUID) {
	f.mu.Lock()
	defer f.mu.Unlock()
	for id := range f.logs {
		if id.Topic.Version() == 5 {
			list = append(list, id.Topic)
		}
	}
	return list
}

func (f *fakeLogs) Info(id topology.LogID) data.LogInfo {
	f.mu.Lock()
	defer f.mu.Unlock()
	l := f.logs[id]
	if l == nil {
		return data.LogInfo{}
	}
	return data.LogInfo{Start: l.start, End: l.end, HighWatermark: l.end, Version: f.version}
}

func (f *fakeLogs) Read(id topology.LogID, from topology.Offset, maxBytes int, buf []byte) (data.ReadResult, []byte, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.reads++
	if f.failRead != nil {
		if err := f.failRead(id); err != nil {
			return data.ReadResult{}, buf, err
		}
	}
	r := data.ReadResult{Next: from}
	l := f.logs[id]
	if l == nil {
		l = &fakeLog{}
	}
	if from < l.start || from > l.end {
		return r, buf, &topology.OutOfRange{Start: l.start, End: l.end}
	}
	buf = buf[:0]
	for _, c := range l.batches {
		if c.Header.Next() <= r.Next {
			continue
		}
		if len(r.Batches) > 0 && len(buf)+len(c.Bytes) > maxBytes {
			break
		}
		if slices.ContainsFunc(l.damaged, func(d data.OffsetRange) bool { return d.From == c.Header.BaseOffset }) {
			r.Damaged = append(r.Damaged, data.OffsetRange{From: max(r.Next, c.Header.BaseOffset), To: c.Header.Next()})
			r.Next = c.Header.Next()
			continue
		}
		buf = append(buf, c.Bytes...)
		r.Batches = append(r.Batches, data.Batch{Header: c.Header, Bytes: bytes.Clone(c.Bytes)})
		r.Next = c.Header.Next()
	}
	return r, buf, nil
}

func (*fakeLogs) Locate(_ topology.LogID, _, _ topology.Offset, _ int, _ *data.Pins) (data.Batch, bool) {
	return data.Batch{}, false
}

func (f *fakeLogs) OffsetForTime(id topology.LogID, t time.Time) (topology.Offset, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	l := f.logs[id]
	if l == nil {
		return 0, nil
	}
	for _, c := range l.batches {
		if c.Header.AppendTime() >= t.UnixMilli() && c.Header.Next() > l.start {
			return c.Header.BaseOffset, nil
		}
	}
	return l.end, nil
}

func (f *fakeLogs) SetStart(id topology.LogID, start topology.Offset) error {
	f.step("before start")
	defer f.step("after start")
	f.mu.Lock()
	defer f.mu.Unlock()
	l := f.logs[id]
	if l == nil || start > l.end {
		return &topology.OutOfRange{}
	}
	l.start = max(l.start, start)
	l.batches = slices.DeleteFunc(l.batches, func(c data.Batch) bool { return c.Header.Next() <= l.start })
	return nil
}

func (f *fakeLogs) OnAdvance(fn func(topology.LogID, topology.Offset)) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.listeners = append(f.listeners, fn)
}

// damage makes the batch at base unreadable.
func (f *fakeLogs) damage(id topology.LogID, base topology.Offset) {
	f.mu.Lock()
	defer f.mu.Unlock()
	for _, c := range f.logs[id].batches {
		if c.Header.BaseOffset == base {
			f.logs[id].damaged = append(f.logs[id].damaged, data.OffsetRange{From: base, To: c.Header.Next()})
		}
	}
}

func (f *fakeLogs) counts() (reads, appends int) {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.reads, f.appends
}

// fakeKV is a local database in memory. It survives restarts too, without what was not synced if forget is called.
type fakeKV struct {
	mu      sync.Mutex
	entries map[string][]byte
	before  map[string][]byte // at the last sync or forget
	updates int
	fail    error
	crash   func(step string)
}

func newFakeKV() *fakeKV {
	return &fakeKV{entries: map[string][]byte{}, before: map[string][]byte{}}
}

func (f *fakeKV) Get(key []byte) ([]byte, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	return bytes.Clone(f.entries[string(key)]), f.fail
}

func (f *fakeKV) Scan(prefix []byte, fn func(key, value []byte) error) error {
	f.mu.Lock()
	if f.fail != nil {
		f.mu.Unlock()
		return f.fail
	}
	entries := map[string][]byte{}
	for k, v := range f.entries {
		if bytes.HasPrefix([]byte(k), prefix) {
			entries[k] = v
		}
	}
	f.mu.Unlock()
	for _, k := range slices.Sorted(maps.Keys(entries)) {
		if err := fn([]byte(k), entries[k]); err != nil {
			return err
		}
	}
	return nil
}

func (f *fakeKV) Update(sync bool, fn func(put func(key, value []byte), del func(key []byte))) error {
	if f.crash != nil {
		f.crash("before update")
		defer f.crash("after update")
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.fail != nil {
		return f.fail
	}
	f.updates++
	ops := 0
	next := maps.Clone(f.entries)
	fn(func(key, value []byte) { ops++; next[string(key)] = bytes.Clone(value) }, func(key []byte) { ops++; delete(next, string(key)) })
	if ops > 1000 {
		return errors.New("transaction is too large")
	}
	f.entries = next
	if sync {
		f.before = maps.Clone(next)
	}
	return nil
}

// forget drops what was not synced, as a power cut may.
func (f *fakeKV) forget() {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.entries = maps.Clone(f.before)
}

// fakeLead leads everything, unless told otherwise.
type fakeLead struct {
	mu      sync.Mutex
	version topology.Version
	err     error
}

func (f *fakeLead) Lead(token.Token) (topology.Version, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.version, f.err
}

func (f *fakeLead) set(v topology.Version, err error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.version, f.err = v, err
}

// appendFunc makes an Appender of a function; lost is asked whether the outcome of an append stays unknown.
func appendFunc(fn func(context.Context, appendArgs) (topology.Offset, error), lost func() bool) offsets.Appender {
	return funcAppender{fn, lost}
}

type funcAppender struct {
	fn   func(context.Context, appendArgs) (topology.Offset, error)
	lost func() bool
}

func (f funcAppender) AppendIn(ctx context.Context, _ topology.Version, id topology.LogID, _ token.Token, records []recordbatch.Record) (topology.Offset, error) {
	return f.fn(ctx, appendArgs{id, records, f.lost()})
}

// clusterOfOne is a cluster whose only broker leads whatever Leadership reports. It has no peers to call.
type clusterOfOne struct {
	offsets.Leadership
	Peers
	fetch.Remote
}

func (c clusterOfOne) Serve(start token.Token) (topology.Version, error) { return c.Lead(start) }

func (c clusterOfOne) Confirm(_ context.Context, start token.Token, _ time.Time) error {
	if _, err := c.Lead(start); err != nil {
		return topology.ErrUnavailable
	}
	return nil
}

func (clusterOfOne) LogStart(context.Context, topology.LogID, token.Token) (topology.Offset, error) {
	return 0, nil
}

func (clusterOfOne) Leader(token.Token) (topology.Ordinal, error) { return 0, nil }

func (clusterOfOne) Replicas() []topology.Ordinal { return []topology.Ordinal{0} }

func (clusterOfOne) Copies(token.Token) bool { return true }

func (clusterOfOne) Live() []topology.Ordinal { return nil }

func (clusterOfOne) Begin(topology.LogID, token.Token) (topology.Offset, bool) { return 0, true }

// Names of the calls that carry the messages of a Gossiper.
const (
	callMembers  = "consumers/members"
	callRegister = "consumers/register"
	callSettle   = "consumers/settle"
	callGoodbye  = "consumers/goodbye"
)

// gossiper sends the messages of a Gossiper as named calls, as package interbroker does.
type gossiper struct{ Peers }

func (g gossiper) SendConsumerRegister(ctx context.Context, to topology.Ordinal, body []byte) ([]byte, error) {
	return g.Call(ctx, to, callRegister, body)
}

func (g gossiper) SendConsumerUnregister(ctx context.Context, to topology.Ordinal, body []byte) ([]byte, error) {
	return g.Call(ctx, to, callGoodbye, body)
}

func (g gossiper) SendConsumerGroups(ctx context.Context, to topology.Ordinal, body []byte) ([]byte, error) {
	return g.Call(ctx, to, callMembers, body)
}

func (g gossiper) SendConsumerCommit(ctx context.Context, to topology.Ordinal, body []byte) ([]byte, error) {
	return g.Call(ctx, to, callSettle, body)
}

func peerHandlers(s *Service) map[string]Handler {
	h := s.Calls()
	h[callMembers], h[callRegister] = s.OnConsumerInfoFromPeer, s.OnRegisterFromPeer
	h[callSettle], h[callGoodbye] = s.OnCommitFromPeer, s.OnUnregisterFromPeer
	return h
}
