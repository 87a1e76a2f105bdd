package logview

import (
	"math"
	"testing"
	"time"

	"github.com/google/uuid"

	"github.com/skeinmq/skein/internal/core/recordbatch"
	"github.com/skeinmq/skein/internal/core/token"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/data"
	"github.com/skeinmq/skein/internal/data/memfs"
)

// fakeReplica is one broker's copy of a topic with one partition.
type fakeReplica struct {
	*Sources
	t     *testing.T
	topic topology.Topic
	log   topology.LogID

	leads     bool
	decided   map[topology.LogID]topology.LogEnd
	lostFrom  topology.Offset // all later offsets are lost, unless it is 0
	onInherit func()
}

func newFakeReplica(t *testing.T) *fakeReplica {
	fs := memfs.New(1, 1<<30)
	store, err := data.Open(data.Config{Dir: "/data", FS: fs, KV: memfs.NewKV(fs), JournalBytes: 64 << 10, ReserveBytes: 64 << 10})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = store.Close() })
	r := &fakeReplica{t: t, topic: topology.Topic{ID: uuid.New(), Partitions: 1}, decided: map[topology.LogID]topology.LogEnd{}, onInherit: func() {}}
	r.log = r.topic.Log(0)
	r.Sources = &Sources{Store: store, Topics: r, Replication: r}
	return r
}

// write stores n records without committing them.
func (r *fakeReplica) write(log topology.LogID, n int) {
	for range n {
		var b recordbatch.Builder
		b.Reset(1)
		b.Append(&recordbatch.Record{})
		a := &data.Append{Log: log, Version: 1, Batch: b.Seal(nil)}
		if r.Store.Commit([]*data.Append{a}); a.Err != nil {
			r.t.Fatal(a.Err)
		}
	}
}

// hold makes the local copy cover the committed offsets [start, end).
func (r *fakeReplica) hold(start, end topology.Offset) {
	r.write(r.log, int(end-r.Store.Info(r.log).End))
	r.Store.SetHighWatermark(r.log, end)
	if err := r.Store.SetStart(r.log, start); err != nil {
		r.t.Fatal(err)
	}
}

func (r *fakeReplica) ByID(id uuid.UUID) (topology.Topic, bool) { return r.topic, id == r.topic.ID }
func (r *fakeReplica) Layout(uuid.UUID) topology.Layout         { return r.topic.Layout() }
func (r *fakeReplica) HasInternalLogs(token.Token) bool         { return true }

func (r *fakeReplica) LocalRetention(t *topology.Topic) (time.Duration, int64, bool) {
	return 0, 0, r.HasArchive && t.Config.Tiered()
}

func (r *fakeReplica) Inherited(log topology.LogID, _ topology.Layout) (topology.LogEnd, bool) {
	if r.onInherit(); !r.leads {
		return topology.LogEnd{}, false
	}
	return r.decided[log], true
}

func (r *fakeReplica) DecidedEnd(log topology.LogID, _ topology.Layout) (topology.LogEnd, bool) {
	return r.decided[log], true
}

func (r *fakeReplica) BeginIn(log topology.LogID, _ token.Token, _ topology.Version) (topology.Offset, bool) {
	return r.decided[log].End, r.leads
}

func (r *fakeReplica) Lost(_ topology.LogID, at topology.Offset) (topology.Offset, bool) {
	return math.MaxInt64, r.lostFrom > 0 && at >= r.lostFrom
}
