package logview

import (
	"math/rand/v2"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/skeinmq/skein/internal/consuming/fetch"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/recordbatch"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/data"
	"github.com/skeinmq/skein/internal/data/memfs"
	"github.com/skeinmq/skein/internal/data/timeindex"
	"github.com/skeinmq/skein/internal/data/vfs"
	"github.com/skeinmq/skein/internal/interbroker/call"
)

// segmentCounter counts how often segments are opened.
type segmentCounter struct {
	vfs.FS
	opened atomic.Int64
}

func (c *segmentCounter) Open(name string, flag int) (vfs.File, error) {
	if strings.HasSuffix(name, ".log") {
		c.opened.Add(1)
	}
	return c.FS.Open(name, flag)
}

// timedLog is a leader's log with one record of 64 KiB per segment, appended at its offset in ms.
type timedLog struct {
	*fakeReplica
	fs         *segmentCounter
	config     data.Config
	timestamps []int64
}

func newTimedLog(t *testing.T) *timedLog {
	fs := memfs.New(1, 1<<30)
	l := &timedLog{fakeReplica: newFakeReplica(t), fs: &segmentCounter{FS: fs}}
	l.config = data.Config{Dir: "/data", FS: l.fs, KV: memfs.NewKV(fs), SegmentBytes: 100 << 10, JournalBytes: 1 << 20, ReserveBytes: 64 << 10}
	l.leads = true
	l.open()
	t.Cleanup(func() { _ = l.Store.Close() })
	return l
}

func (l *timedLog) must(err error) {
	l.t.Helper()
	if err != nil {
		l.t.Fatal(err)
	}
}

func (l *timedLog) open() {
	var err error
	l.Store, err = data.Open(l.config)
	l.must(err)
	l.Times = NewTimeIndexes(l.Sources, call.NewSet(0, nil))
}

func (l *timedLog) restart() {
	l.must(l.Store.Close())
	l.open()
}

// append stores a record without committing it, and returns its header.
func (l *timedLog) append(version topology.Version, timestamp int64) recordbatch.Header {
	value := make([]byte, 64<<10)
	_, _ = rand.NewChaCha8([32]byte{}).Read(value)
	var b recordbatch.Builder
	b.Reset(timestamp)
	b.Append(&recordbatch.Record{Timestamp: timestamp, Value: value})
	a := &data.Append{Log: l.log, Version: version, Batch: b.Seal(nil)}
	recordbatch.SetAppendTime(a.Batch, int64(len(l.timestamps)), 0)
	l.Store.Commit([]*data.Append{a})
	l.must(a.Err)
	l.timestamps = append(l.timestamps, timestamp)
	h, err := recordbatch.ParseHeader(a.Batch)
	l.must(err)
	return h
}

func (l *timedLog) commit() { l.Store.SetHighWatermark(l.log, topology.Offset(len(l.timestamps))) }

// checkLookup compares a search by timestamp with Kafka's definition.
func (l *timedLog) checkLookup(timestamp int64) {
	l.t.Helper()
	info := l.Store.Info(l.log)
	least := timestamp
	if timestamp == core.TimeMax {
		least = slices.Max(l.timestamps[info.Start:])
	}
	want := topology.Offset(slices.IndexFunc(l.timestamps[info.Start:], func(ms int64) bool { return ms >= least }))
	if want >= 0 {
		want += info.Start
	}
	reader := fetch.NewReader(fetch.Config{Logs: l.Consumed(), Times: l.Times, Memory: 64 << 20})
	got, err := reader.FindTime(l.t.Context(), &l.topic, 0, data.OffsetRange{From: info.Start, To: info.HighWatermark}, timestamp)
	if err != nil || got.Offset != want {
		l.t.Errorf("timestamp %d: offset %d, %v, want %d", timestamp, got.Offset, err, want)
	}
}

func TestP20LookupsOpenFewSegmentsAfterARestart(t *testing.T) {
	const records = 200
	l := newTimedLog(t)
	for i := range int64(records) {
		timestamp := 1000 + 10*i - i*7919%300
		if i == 170 {
			timestamp = 9000
		}
		h := l.append(1, timestamp)
		if i >= 50 && i != 120 { // the others must be read, as after an upgrade
			l.Times.Committed(l.log, h, timestamp)
		}
	}
	l.commit()
	l.Times.extendAll(t.Context())

	afterRestart := func(lookup func()) {
		t.Helper()
		l.restart()
		l.fs.opened.Store(0)
		lookup()
		if n := l.fs.opened.Load(); n > 32 {
			t.Errorf("the lookup opened %d of %d segments", n, records)
		}
	}
	for _, timestamp := range []int64{0, 1400, 2100, 2600, 5000, 9001, core.TimeMax} {
		afterRestart(func() { l.checkLookup(timestamp) })
	}
	for _, ms := range []int64{0, 120, records - 1, records} {
		afterRestart(func() {
			got, err := l.Led().OffsetForTime(l.log, time.UnixMilli(ms))
			if err != nil || int64(got) != ms {
				t.Errorf("append time %d: offset %d, %v", ms, got, err)
			}
		})
	}

	// The index still has the timestamp of the deleted record.
	l.must(l.Store.SetStart(l.log, 171))
	l.checkLookup(core.TimeMax)
	l.checkLookup(5000)
}

func TestP20IndexForgetsReassignedOffsets(t *testing.T) {
	l := newTimedLog(t)
	for range 40 {
		l.Times.Committed(l.log, l.append(1, 1000), 1000)
	}
	l.Times.of(l.log).add(nil)

	// A power failure destroys the tail of the log, but not its index.
	l.must(l.Store.Truncate(l.log, 10))
	l.timestamps = l.timestamps[:10]
	l.restart()
	for range 30 {
		l.Times.Committed(l.log, l.append(2, 2000), 2000)
	}
	l.commit()
	l.checkLookup(2000)
}

func TestP20LostRecordsDoNotHideReassignedOffsets(t *testing.T) {
	l := newTimedLog(t)
	for range 60 {
		l.Times.Committed(l.log, l.append(1, 1000), 1000)
	}
	lost := unknownEntry(0, 1, l.Store.Spans(l.log))
	l.Times.of(l.log).add([]timeindex.Entry{lost})

	l.must(l.Store.Truncate(l.log, 35))
	l.timestamps = l.timestamps[:35]
	l.restart()
	for range 5 {
		l.Times.Committed(l.log, l.append(2, 2000), 2000)
	}
	l.commit()
	l.checkLookup(2000)
}
