package consumingtest

import (
	"bytes"
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/google/uuid"

	"github.com/skeinmq/skein/internal/core/recordbatch"
	"github.com/skeinmq/skein/internal/core/token"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/data"
)

// Logs is an in-memory clusterview.Logs, offsets.Logs and offsets.Appender. It survives restarts of a
// service, as a disk does. While a service runs, access its fields within Locked.
type Logs struct {
	mu        sync.Mutex
	ByID      map[topology.LogID]*Log
	listeners []func(topology.LogID, topology.Offset)
	now       func() time.Time
	Version   topology.Version
	ClockSkew time.Duration // of the producer's clock

	reads      int
	appends    int
	FailRead   func(topology.LogID) error
	FailAppend func(topology.LogID) error // before anything is written
	Lost       func(topology.LogID) error // after it is written: the outcome is unknown
	Hold       chan struct{}              // appends wait until it is closed
	Crash      func(step string)          // panics where a crash is wanted
}

// Log is one log of Logs.
type Log struct {
	Start, End topology.Offset
	Batches    []data.Batch
	Damaged    []data.OffsetRange
}

// NewLogs returns an empty store in generation 1.
func NewLogs() *Logs {
	return &Logs{ByID: map[topology.LogID]*Log{}, now: time.Now, Version: 1}
}

// Locked runs fn while no other method runs.
func (f *Logs) Locked(fn func()) {
	f.mu.Lock()
	defer f.mu.Unlock()
	fn()
}

// Restart drops the listeners and starts the next generation.
func (f *Logs) Restart() {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.listeners = nil
	f.Version++
}

// Step marks a point at which Crash may panic.
func (f *Logs) Step(name string) {
	if f.Crash != nil {
		f.Crash(name)
	}
}

// Add appends one batch and notifies the listeners.
func (f *Logs) Add(id topology.LogID, records ...recordbatch.Record) topology.Offset {
	f.mu.Lock()
	l := f.ByID[id]
	if l == nil {
		l = &Log{}
		f.ByID[id] = l
	}
	var b recordbatch.Builder
	b.Reset(f.now().Add(f.ClockSkew).UnixMilli())
	for i := range records {
		b.Append(&records[i])
	}
	batch := b.Seal(nil)
	recordbatch.SetAppendTime(batch, f.now().UnixMilli(), 0)
	base := l.End
	recordbatch.SetPosition(batch, base, f.Version)
	h, err := recordbatch.Check(batch)
	if err != nil {
		panic(err)
	}
	l.Batches = append(l.Batches, data.Batch{Header: h, Bytes: batch})
	l.End = h.Next()
	listeners, end := f.listeners, l.End
	f.mu.Unlock()
	for _, fn := range listeners {
		fn(id, end)
	}
	return base
}

func (f *Logs) AppendIn(ctx context.Context, _ topology.Version, id topology.LogID, _ token.Token, records []recordbatch.Record) (topology.Offset, error) {
	f.mu.Lock()
	f.appends++
	hold, fail, lost := f.Hold, f.FailAppend, f.Lost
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
	f.Step("before append")
	base := f.Add(id, records...)
	f.Step("after append")
	if lost != nil {
		if err := lost(id); err != nil {
			return 0, err
		}
	}
	return base, nil
}

func (f *Logs) InternalTopics() (list []uuid.UUID) {
	f.mu.Lock()
	defer f.mu.Unlock()
	for id := range f.ByID {
		if id.Topic.Version() == 5 {
			list = append(list, id.Topic)
		}
	}
	return list
}

func (f *Logs) Info(id topology.LogID) data.LogInfo {
	f.mu.Lock()
	defer f.mu.Unlock()
	l := f.ByID[id]
	if l == nil {
		return data.LogInfo{}
	}
	return data.LogInfo{Start: l.Start, End: l.End, HighWatermark: l.End, Version: f.Version}
}

func (f *Logs) Read(id topology.LogID, from topology.Offset, maxBytes int, buf []byte) (data.ReadResult, []byte, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.reads++
	if f.FailRead != nil {
		if err := f.FailRead(id); err != nil {
			return data.ReadResult{}, buf, err
		}
	}
	r := data.ReadResult{Next: from}
	l := f.ByID[id]
	if l == nil {
		l = &Log{}
	}
	if from < l.Start || from > l.End {
		return r, buf, &topology.OutOfRange{Start: l.Start, End: l.End}
	}
	buf = buf[:0]
	for _, c := range l.Batches {
		if c.Header.Next() <= r.Next {
			continue
		}
		if len(r.Batches) > 0 && len(buf)+len(c.Bytes) > maxBytes {
			break
		}
		if slices.ContainsFunc(l.Damaged, func(d data.OffsetRange) bool { return d.From == c.Header.BaseOffset }) {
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

func (*Logs) Locate(_ topology.LogID, _, _ topology.Offset, _ int, _ *data.Pins) (data.Batch, bool) {
	return data.Batch{}, false
}

func (f *Logs) OffsetForTime(id topology.LogID, t time.Time) (topology.Offset, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	l := f.ByID[id]
	if l == nil {
		return 0, nil
	}
	for _, c := range l.Batches {
		if c.Header.AppendTime() >= t.UnixMilli() && c.Header.Next() > l.Start {
			return c.Header.BaseOffset, nil
		}
	}
	return l.End, nil
}

func (f *Logs) SetStart(id topology.LogID, start topology.Offset) error {
	f.Step("before start")
	defer f.Step("after start")
	f.mu.Lock()
	defer f.mu.Unlock()
	l := f.ByID[id]
	if l == nil || start > l.End {
		return &topology.OutOfRange{}
	}
	l.Start = max(l.Start, start)
	l.Batches = slices.DeleteFunc(l.Batches, func(c data.Batch) bool { return c.Header.Next() <= l.Start })
	return nil
}

func (f *Logs) OnAdvance(fn func(topology.LogID, topology.Offset)) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.listeners = append(f.listeners, fn)
}

// Damage makes the batch at base unreadable.
func (f *Logs) Damage(id topology.LogID, base topology.Offset) {
	f.mu.Lock()
	defer f.mu.Unlock()
	for _, c := range f.ByID[id].Batches {
		if c.Header.BaseOffset == base {
			f.ByID[id].Damaged = append(f.ByID[id].Damaged, data.OffsetRange{From: base, To: c.Header.Next()})
		}
	}
}

// Counts returns the number of reads and appends so far.
func (f *Logs) Counts() (reads, appends int) {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.reads, f.appends
}

// ReadHeaders returns nothing, because the logs have no files.
func (*Logs) ReadHeaders(topology.LogID, data.HeaderRead) []data.Batch { return nil }

func (f *Logs) HighWatermark(id topology.LogID) topology.Offset { return f.Info(id).HighWatermark }

// Compaction reports that no log was compacted.
func (*Logs) Compaction(topology.LogID) topology.Compaction { return topology.Compaction{} }
