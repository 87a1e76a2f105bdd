package consuming

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"testing"

	"pgregory.net/rapid"

	"github.com/skeinmq/skein/internal/base/integration"
	"github.com/skeinmq/skein/internal/consuming/consumingtest"
	"github.com/skeinmq/skein/internal/consuming/offsets"
	"github.com/skeinmq/skein/internal/core/recordbatch"
	"github.com/skeinmq/skein/internal/core/token"
	"github.com/skeinmq/skein/internal/core/topology"
)

// errCrash is what a crash in a fake panics with.
var errCrash = errors.New("crash")

// crashing runs fn, which a crash may end anywhere.
func crashing(fn func()) (crashed bool) {
	defer func() {
		if r := recover(); r != nil {
			if r != errCrash { //nolint:errorlint // the very value
				panic(r)
			}
			crashed = true
		}
	}()
	fn()
	return false
}

// history is all that was ever appended to positions logs, what lies before their start included.
type history struct {
	logs map[topology.LogID][]recordbatch.Record
}

// fold is what the view of a log must be: the last record of each group.
func (h *history) fold(id topology.LogID) map[string]topology.Offset {
	view := map[string]topology.Offset{}
	for _, r := range h.logs[id] {
		if r.Value == nil {
			delete(view, string(r.Key))
			continue
		}
		p, err := offsets.DecodeEntry(r.Value)
		if err != nil {
			panic(err)
		}
		view[string(r.Key)] = p.Offset
	}
	return view
}

// note adds records that reach the log.
func (h *history) note(id topology.LogID, records []recordbatch.Record) {
	for _, r := range records {
		h.logs[id] = append(h.logs[id], recordbatch.Record{Key: r.Key, Value: r.Value})
	}
}

// placed is a group on a partition.
type placed struct {
	group     string
	partition topology.Partition
}

// F14.3, F14.4; docs/internals/groups.md: whatever step a crash comes between, and whatever of the local database it
// takes, the view is a function of the log, and a commit that was answered is there.
func TestPositionsSurviveCrashesAnywhere(t *testing.T) {
	integration.Test(t)
	rapid.Check(t, func(rt *rapid.T) {
		h := &history{logs: map[topology.LogID][]recordbatch.Record{}}
		w := newTestBroker(t, func(c *testConfig) { c.SnapshotAfter = 8 })
		w.cfg.Appender = appendFunc(func(ctx context.Context, a appendArgs) (topology.Offset, error) {
			// A crash before the append leaves nothing, one after it leaves the record.
			w.logs.Step("before append")
			h.note(a.id, a.records)
			base := w.logs.Add(a.id, a.records...)
			w.logs.Step("after append")
			if a.lost {
				return 0, topology.ErrOutcomeUnknown
			}
			return base, nil
		}, func() bool { return rapid.IntRange(0, 9).Draw(rt, "lost") == 0 })
		w.open()
		topic := w.topics.Create("t", 2)
		for p := range topology.Partition(2) {
			w.produce(topic, p, `1`)
		}
		countdown := -1
		crash := func(string) {
			if countdown--; countdown == 0 {
				panic(errCrash)
			}
		}
		w.logs.Crash, w.kv.Crash = crash, crash
		acked := map[placed]topology.Offset{}
		next := topology.Offset(1)
		cover := func() *offsets.Topic {
			tp := w.s.store.Topic(topic)
			for p := range topology.Partition(2) {
				if _, err := w.s.store.Load(tp, p); err != nil {
					rt.Fatalf("%v", err)
				}
			}
			return tp
		}
		step := func() {
			tp := cover()
			group := fmt.Sprint("g", rapid.IntRange(0, 3).Draw(rt, "group"))
			p := topology.Partition(rapid.IntRange(0, 1).Draw(rt, "partition"))
			key := placed{group, p}
			switch rapid.SampledFrom([]string{"commit", "commit", "set", "flush", "save", "snapshot", "delete"}).Draw(rt, "step") {
			case "commit":
				c := offsets.Change{Entry: offsets.Entry{Offset: next, Reason: offsets.ByCommit}}
				next++
				delete(acked, key) // from here on either
				l := w.s.store.Set(tp, p, group, c)
				if w.s.store.Flush(context.Background(), []*offsets.Log{l}) == nil {
					acked[key] = c.Offset
				}
			case "set":
				delete(acked, key)
				w.s.store.Set(tp, p, group, offsets.Change{Entry: offsets.Entry{Offset: next, Reason: offsets.ByPoll}})
				next++
			case "delete":
				delete(acked, key)
				w.s.store.Set(tp, p, group, offsets.Change{Deleted: true})
			case "flush":
				for p := range topology.Partition(2) { // one by one, so that a crash is this goroutine's
					if l := tp.Lookup(p); l != nil {
						_ = w.s.store.Write(context.Background(), l, false)
					}
				}
			case "save":
				_ = w.s.store.SaveCache()
			case "snapshot":
				if l := tp.Lookup(p); l != nil {
					_ = w.s.store.Write(context.Background(), l, true)
				}
			}
		}
		for range rapid.IntRange(1, 60).Draw(rt, "steps") {
			countdown = rapid.SampledFrom([]int{-1, -1, -1, 1, 2, 3, 4}).Draw(rt, "crash")
			crashed := crashing(step)
			countdown = -1
			if !crashed && rapid.IntRange(0, 9).Draw(rt, "restart") > 0 {
				continue
			}
			if rapid.Bool().Draw(rt, "power cut") {
				w.kv.Forget()
			}
			w.restart()
			tp := cover()
			for p := range topology.Partition(2) {
				want := h.fold(topic.Log(p).Positions())
				got := map[string]topology.Offset{}
				if l := tp.Lookup(p); l != nil {
					for g, pos := range l.Durable() {
						got[g] = pos.Offset
					}
				}
				if !maps.Equal(got, want) {
					rt.Fatalf("partition %d: the view is %v, the log says %v", p, got, want)
				}
				for g, at := range got {
					if want, ok := acked[placed{g, p}]; ok && at != want {
						rt.Fatalf("partition %d, group %s: at %d, %d was acknowledged", p, g, at, want)
					}
				}
			}
			for key, at := range acked {
				if pos, ok := w.s.store.Get(tp, key.partition, key.group); !ok || pos.Offset != at {
					rt.Fatalf("%v is at %+v (%v), %d was acknowledged", key, pos, ok, at)
				}
			}
		}
	})
}

type appendArgs struct {
	id      topology.LogID
	records []recordbatch.Record
	lost    bool
}

// Snapshots keep a positions log small and change nothing.
func TestSnapshotsKeepOffsetsLogsSmall(t *testing.T) {
	w := newTestBroker(t, func(c *testConfig) { c.SnapshotAfter = 10 })
	topic := w.topics.Create("t", 1)
	w.produce(topic, 0, `1`)
	tp := w.s.store.Topic(topic)
	if _, err := w.s.store.Load(tp, 0); err != nil {
		t.Fatal(err)
	}
	w.s.store.Set(tp, 0, "once", offsets.Change{Entry: offsets.Entry{Offset: 7, Reason: offsets.ByCommit}})
	for i := range 500 {
		w.s.store.Set(tp, 0, fmt.Sprint("g", i%3), offsets.Change{Entry: offsets.Entry{Offset: topology.Offset(i), Reason: offsets.ByPoll}})
		w.flush()
		w.s.store.Compact(t.Context())
	}
	info := w.logs.Info(topic.Log(0).Positions())
	if n := info.End - info.Start; n > 80 || n < 4 {
		t.Errorf("the log has %d records of 4 groups", n)
	}
	w.kv.Forget() // the log alone says it all
	w.restart()
	if at := w.committed("once", topic, 0); at != 7 {
		t.Errorf("a group that committed once is at %d, want 7", at)
	}
	for i, want := range []topology.Offset{498, 499, 497} {
		if at := w.committed(fmt.Sprint("g", i), topic, 0); at != want {
			t.Errorf("group %d is at %d, want %d", i, at, want)
		}
	}
}

// F14.1: positions that cannot be read are not "none": polls fail instead of taking the reset policy.
func TestOffsetsThatCannotBeRead(t *testing.T) {
	w := newTestBroker(t)
	topic := w.topics.Create("t", 1)
	for range 5 {
		w.produce(topic, 0, `1`)
	}
	w.register("c", "g", earliest, "t")
	w.poll("c")
	w.poll("c")
	w.flush()
	w.restart()
	w.logs.FailRead = func(id topology.LogID) error {
		if id == topic.Log(0).Positions() {
			return errors.New("i/o error")
		}
		return nil
	}
	w.kv.Forget()
	r := w.do(context.Background(), "PUT", "/v1/consumer/register?consumerId=c&group=g&topic=t&onNewGroup=startFromLatest", "", "")
	if r.status != 503 {
		t.Errorf("register: %d %s", r.status, r.body)
	}
	w.logs.FailRead = nil
	w.kv.Fail = errors.New("database is broken")
	r = w.do(context.Background(), "PUT", "/v1/consumer/register?consumerId=c&group=g&topic=t&onNewGroup=startFromLatest", "", "")
	if r.status != 503 {
		t.Errorf("register: %d %s", r.status, r.body)
	}
	w.kv.Fail = nil
	w.register("c", "g", latest, "t")
	w.want(w.poll("c"), "t@1=1")
}

// A damaged batch of a positions log costs the positions in it, and no others.
func TestDamagedOffsets(t *testing.T) {
	w := newTestBroker(t)
	topic := w.topics.Create("t", 1)
	w.produce(topic, 0, `1`)
	tp := w.s.store.Topic(topic)
	if _, err := w.s.store.Load(tp, 0); err != nil {
		t.Fatal(err)
	}
	for i, g := range []string{"a", "b", "a"} {
		w.s.store.Set(tp, 0, g, offsets.Change{Entry: offsets.Entry{Offset: topology.Offset(i + 1)}})
		w.flush()
	}
	w.logs.Damage(topic.Log(0).Positions(), 2)
	w.kv.Forget()
	w.restart()
	if a, b := w.committed("a", topic, 0), w.committed("b", topic, 0); a != 1 || b != 2 {
		t.Errorf("a is at %d, b at %d, want 1 and 2", a, b)
	}
}

// A view that is ahead of its log, which a power cut has shortened, is not used (F14.3).
func TestAViewAheadOfItsLog(t *testing.T) {
	w := newTestBroker(t)
	topic := w.topics.Create("t", 1)
	w.produce(topic, 0, `1`, `2`, `3`)
	tp := w.s.store.Topic(topic)
	if _, err := w.s.store.Load(tp, 0); err != nil {
		t.Fatal(err)
	}
	for i := range 3 {
		w.s.store.Set(tp, 0, "g", offsets.Change{Entry: offsets.Entry{Offset: topology.Offset(i + 1)}})
		w.flush()
	}
	l := w.logs.ByID[topic.Log(0).Positions()]
	l.Batches, l.End = l.Batches[:1], 1
	w.restart()
	if at := w.committed("g", topic, 0); at != 1 {
		t.Errorf("the group is at %d, the log says 1", at)
	}
}

// 5,000 topics with a position each cost nothing at the start, and little to list.
func TestManyTopics(t *testing.T) {
	integration.Test(t)
	t.Parallel()
	w := newTestBroker(t)
	value := offsets.AppendEntry(nil, offsets.Entry{Offset: 1, Version: 1, Reason: offsets.ByPoll, Member: "c"})
	topics := 5000
	if testing.Short() { // under the race detector
		topics = 500
	}
	for i := range topics {
		topic := w.topics.Create(fmt.Sprintf("topic-%d", i), 24)
		w.logs.Add(topic.Log(0), recordbatch.Record{Value: []byte("x")}, recordbatch.Record{Value: []byte("y")})
		w.logs.Add(topic.Log(0).Positions(), recordbatch.Record{Key: []byte("g"), Value: value})
	}
	w.restart()
	if reads, _ := w.logs.Counts(); reads != 0 || w.kv.Updates != 0 || len(w.s.store.LoadedTopics()) != 0 {
		t.Errorf("%d reads and %d topics loaded at the start", reads, len(w.s.store.LoadedTopics()))
	}
	groups := listGroups(t, w.s)
	if len(groups) != 1 || groups[0].Name != "g" || int(groups[0].Lag) != topics || len(groups[0].Topics) != topics {
		t.Errorf("groups: %d, %+v", len(groups), groups[0].Lag)
	}
	reads, _ := w.logs.Counts()
	w.restart() // the views are in the local database now
	listGroups(t, w.s)
	if again, _ := w.logs.Counts(); again != reads {
		t.Errorf("%d reads to list the groups after another start", again-reads)
	}
	if n := len(w.s.store.LoadedTopics()); n != 0 {
		t.Errorf("%d topics loaded to list the groups", n)
	}
}

// A view with more groups than one transaction takes is stored in several, and a crash in between does no harm.
func TestLargeCaches(t *testing.T) {
	integration.Test(t)
	for crashAt := range 12 {
		w := newTestBroker(t)
		topic := w.topics.Create("t", 1)
		w.produce(topic, 0, `1`)
		tp := w.s.store.Topic(topic)
		if _, err := w.s.store.Load(tp, 0); err != nil {
			t.Fatal(err)
		}
		for round := range 2 {
			for i := range 3000 {
				w.s.store.Set(tp, 0, fmt.Sprintf("group-with-a-long-name-%d", i), offsets.Change{Entry: offsets.Entry{Offset: topology.Offset(i + round)}})
			}
			if err := w.s.store.FlushDirty(t.Context()); err != nil {
				t.Fatal(err)
			}
			countdown := -1
			if round == 1 {
				countdown = crashAt
			}
			w.kv.Crash = func(string) {
				if countdown--; countdown == 0 {
					panic(errCrash)
				}
			}
			crashing(func() {
				if err := w.s.store.SaveCache(); err != nil {
					t.Error(err)
				}
			})
			w.kv.Crash = nil
		}
		w.restart()
		for _, i := range []int{0, 1500, 2999} {
			if at := w.committed(fmt.Sprintf("group-with-a-long-name-%d", i), topic, 0); at != topology.Offset(i+1) {
				t.Errorf("crash %d: group %d is at %d", crashAt, i, at)
			}
		}
	}
}

var _ Logs = (*consumingtest.Logs)(nil)

// openingGeneration is a single broker whose generation is not open until open is set.
type openingGeneration struct {
	clusterOfOne
	open *bool
}

func (g openingGeneration) Begin(topology.LogID, token.Token) (topology.Offset, bool) {
	return 0, *g.open
}

// After a crash, the high watermarks are those of the last checkpoint until the generation opens. A
// cache that agrees with them may still lack commits.
func TestCacheIsNotTrustedBeforeTheGenerationOpens(t *testing.T) {
	w := newTestBroker(t)
	topic := w.topics.Create("t", 1)
	tp := w.s.store.Topic(topic)
	if _, err := w.s.store.Load(tp, 0); err != nil {
		t.Fatal(err)
	}
	w.s.store.Set(tp, 0, "g", offsets.Change{Entry: offsets.Entry{Offset: 7}})
	w.flush()

	open := false
	cfg := *w.s.cfg
	cfg.Generations, cfg.Registerer = openingGeneration{open: &open}, nil
	restarted, err := New(cfg)
	if err != nil {
		t.Fatal(err)
	}
	store := restarted.store
	if list, err := store.List(t.Context(), ""); !errors.Is(err, topology.ErrUnavailable) {
		t.Errorf("before the generation opens: %v, %v; want ErrUnavailable", list, err)
	}
	open = true
	if list, err := store.List(t.Context(), ""); err != nil || len(list) != 1 {
		t.Errorf("afterwards: %v, %v; want one offset", list, err)
	}
}
