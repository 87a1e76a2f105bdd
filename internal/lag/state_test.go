package lag

import (
	"errors"
	"reflect"
	"strings"
	"testing"
	"time"
)

// world is a state with a clock and one topic of two partitions.
type world struct {
	*State
	t     *testing.T
	now   time.Time
	end   int64
	order int64
}

func newWorld(t *testing.T, cfg Config) *world {
	w := &world{t: t, now: time.Unix(1_700_000_000, 0)}
	cfg.Cluster, cfg.Now = "c", func() time.Time { return w.now }
	s, err := NewState(cfg)
	if err != nil {
		t.Fatal(err)
	}
	w.State = s
	s.Observe(Topics{[]Topic{{Name: "t", ID: [16]byte{1}, Partitions: 2}}})
	w.ends()
	return w
}

func (w *world) ends() {
	w.Observe(Ends{Partitions: []PartitionEnd{{Topic: "t", End: w.end}, {Topic: "t", Partition: 1}}})
}

// pass lets time go by, with produced records and a commit each ten seconds; commit below zero for none.
func (w *world) pass(rounds int, produced int64, commit func() int64) {
	for range rounds {
		w.now = w.now.Add(5 * time.Second)
		w.end += produced
		if offset := commit(); offset >= 0 {
			w.order++
			w.Observe(Commits{[]Commit{{Group: "g", Topic: "t", Offset: offset, Time: w.now, Order: w.order}}})
		}
		w.now = w.now.Add(5 * time.Second)
		w.ends()
	}
}

func (w *world) expect(status Status, what string) GroupStatus {
	w.t.Helper()
	g, ok := w.Group("g")
	if !ok && status != NotFound || len(g.Partitions) > 0 && g.Partitions[0].Status != status {
		w.t.Errorf("%s: %+v, want %s", what, g, status)
	}
	return g
}

func none() int64 { return -1 }

func TestVerdicts(t *testing.T) {
	w := newWorld(t, Config{})
	w.pass(12, 10, func() int64 { return w.end })
	if g := w.expect(OK, "keeps up"); g.Lag != 0 || g.Complete != 1 {
		t.Errorf("%+v", g)
	}
	w.pass(360, 0, none)
	w.expect(OK, "nothing to do for an hour")
	w.pass(3, 10, none)
	w.expect(OK, "records came just now")
	w.pass(20, 10, none)
	if g := w.expect(Stop, "no commit for minutes"); g.Lag != 230 || g.Seconds < 220 || g.Seconds > 240 || !strings.Contains(g.Cause, "(unassigned)") {
		t.Errorf("%+v", g)
	}
	at := w.end - 230
	w.pass(12, 10, func() int64 { return at })
	w.expect(Stall, "the same offset")
	w.pass(12, 10, func() int64 { at += 5; return at })
	if g := w.expect(Warn, "half as fast as the producers"); g.Partitions[0].Window[9].Lag == Unknown {
		t.Errorf("%+v", g)
	}
	w.pass(2, 10, func() int64 { at -= 20; return at })
	w.expect(Rewind, "went back")
	w.pass(1, 10, func() int64 { return w.end })
	w.expect(OK, "at the end")
}

// TestShortWindow: two quick commits, and one alone, are no reason for an alarm.
func TestShortWindow(t *testing.T) {
	w := newWorld(t, Config{})
	w.pass(1, 100, func() int64 { return 10 })
	w.expect(OK, "one commit")
	w.pass(2, 0, none)
	w.expect(OK, "twenty-five seconds")
	w.pass(1, 0, none)
	w.expect(Stop, "thirty-five seconds")

	w = newWorld(t, Config{})
	quick := func(commits int) {
		for range commits {
			w.now = w.now.Add(time.Second)
			w.order++
			w.Observe(Commits{[]Commit{{Group: "g", Topic: "t", Offset: 10, Time: w.now, Order: w.order}}})
		}
	}
	w.end = 100
	w.ends()
	quick(9)
	w.expect(OK, "nine seconds with the first records")
	quick(1)
	w.expect(OK, "a full window of ten seconds")
	quick(91)
	w.expect(Stall, "the time of a whole window")
}

// TestClocksDiffer: commits bear the time of the cluster, which may be behind that of the monitor. A group that reads what is new has not stopped.
func TestClocksDiffer(t *testing.T) {
	w := newWorld(t, Config{})
	for range 30 {
		w.now, w.end = w.now.Add(5*time.Second), w.end+10
		w.order++
		w.Observe(Commits{[]Commit{{Group: "g", Topic: "t", Offset: w.end, Time: w.now.Add(-2 * time.Minute), Order: w.order}}})
		w.now, w.end = w.now.Add(5*time.Second), w.end+10
		w.ends()
		if w.expect(OK, "ten records behind"); t.Failed() {
			return
		}
	}
	w.pass(10, 10, none)
	w.expect(Stop, "no commit for longer than the window")
}

// TestOutage: while the cluster is away a verdict stays what it was, though the monitor takes a while to notice.
func TestOutage(t *testing.T) {
	w := newWorld(t, Config{})
	w.Observe(Health{Up: true, Ready: true})
	w.pass(3, 100, func() int64 { return w.end - 50 })
	before := w.expect(OK, "fifty records behind").Seconds
	w.now = w.now.Add(time.Minute)
	w.Observe(Health{Err: errors.New("no answer")})
	w.expect(OK, "just noticed")
	w.now = w.now.Add(time.Hour)
	if g := w.expect(OK, "an hour later"); g.Seconds != before {
		t.Errorf("records wait for %gs, and did for %gs", g.Seconds, before)
	}
	w.Observe(Health{Up: true})
	w.now = w.now.Add(10 * time.Second)
	w.ends()
	w.expect(OK, "back for ten seconds")
	w.pass(3, 0, none)
	w.expect(Stop, "back, but the group is not")
}

func TestLagOfCommits(t *testing.T) {
	w := newWorld(t, Config{})
	w.Observe(Commits{[]Commit{
		{Group: "g", Topic: "t", Offset: 5, Time: w.now.Add(-time.Hour), Order: 1},
		{Group: "g", Topic: "t", Offset: 20, Time: w.now.Add(2 * time.Second), Order: 2},
		{Group: "g", Topic: "t", Offset: 30, Time: w.now.Add(3 * time.Second), Order: 3, End: 31},
	}})
	w.now, w.end = w.now.Add(10*time.Second), 200
	w.ends()
	g := w.expect(OK, "soon after the start")
	var lags []int64
	for _, c := range g.Partitions[0].Window {
		lags = append(lags, c.Lag)
	}
	// Before the monitor: not known; in between: between the ends; told by the source: exact.
	if want := []int64{Unknown, 20, 1}; !reflect.DeepEqual(lags, want) {
		t.Errorf("lags %d, want %d", lags, want)
	}
}

func TestWhatIsGone(t *testing.T) {
	w := newWorld(t, Config{})
	fill := func() { w.pass(12, 10, func() int64 { return 1 }) }
	fill()
	w.Observe(Topics{[]Topic{{Name: "t", ID: [16]byte{2}, Partitions: 2}}})
	if g, ok := w.Group("g"); !ok || len(g.Partitions) != 0 || g.Status != OK {
		t.Errorf("topic made again: %+v", g)
	}
	w.now = w.now.Add(6 * time.Minute)
	w.expect(NotFound, "no topic for minutes")
	fill()
	w.expect(Stall, "on the new topic")
	w.Observe(CommitGone{"g", "t", 0})
	w.expect(NotFound, "the only position is gone")
	fill()
	w.Observe(Groups{[]string{"other"}})
	w.expect(Stall, "committed after the list was asked for")
	w.now = w.now.Add(time.Minute)
	w.Observe(Groups{[]string{"other"}})
	w.expect(NotFound, "not in the list")
	fill()
	w.Observe(GroupGone{"g"})
	w.expect(NotFound, "deleted")
	w.Observe(Topics{})
	w.Observe(Commits{[]Commit{{Group: "g", Topic: "t", Offset: 1, Time: w.now.Add(-time.Minute), Order: 1}}})
	w.expect(NotFound, "a commit from before the topic was deleted")
	if r := w.Report(); r.Windows != 0 || len(w.TopicsHeld()) != 0 {
		t.Errorf("left behind: %+v", r)
	}
}

// TopicsHeld lists topics with readers that are left.
func (s *State) TopicsHeld() (list []string) {
	for name, t := range s.topics {
		for i := range t.parts {
			if len(t.parts[i].readers) > 0 {
				list = append(list, name)
			}
		}
	}
	return list
}

func TestMembers(t *testing.T) {
	w := newWorld(t, Config{})
	w.Observe(Members{"g", []Member{{ID: "c-3", Host: "/h", ClientID: "c", Partitions: []TopicPartitions{{"t", []int32{0, 7}}}}}})
	if g, ok := w.Group("g"); !ok || g.Status != OK || g.Complete != 0 {
		t.Errorf("members without a commit: %+v", g)
	}
	w.pass(12, 10, func() int64 { return 1 })
	if g := w.expect(Stall, "stuck"); !strings.HasPrefix(g.Cause, "offset has not advanced from 1") ||
		!strings.HasSuffix(g.Cause, "(assigned to member c-3)") || g.Members != 1 {
		t.Errorf("%+v", g)
	}
	w.Observe(Members{"g", []Member{{ID: "c-4", Partitions: []TopicPartitions{{"t", []int32{1}}}}}})
	if g := w.expect(Stop, "moved away"); g.Partitions[0].Member != "" || g.Partitions[1].Member != "c-4" {
		t.Errorf("%+v", g)
	}
}

func TestMemoryIsBounded(t *testing.T) {
	w := newWorld(t, Config{MaxPartitions: 64})
	for i := range 1000 {
		w.now = w.now.Add(time.Second)
		w.Observe(Commits{[]Commit{{Group: strings.Repeat("g", i+1), Topic: "t", Offset: 1, Time: w.now, Order: 1}}})
	}
	if r := w.Report(); r.Windows > 64 || r.Evicted == 0 || len(w.Groups()) != r.Groups {
		t.Errorf("%+v", r)
	}
	if _, ok := w.Group(strings.Repeat("g", 1000)); !ok {
		t.Error("the newest group had to go")
	}
}

func TestSnapshot(t *testing.T) {
	w := newWorld(t, Config{})
	w.pass(12, 10, func() int64 { return 1 })
	w.Observe(Reading{Partition: 3, Next: 7, End: 9})
	b, err := w.Snapshot()
	if err != nil {
		t.Fatal(err)
	}
	again := newWorld(t, Config{})
	again.now, again.end = w.now, w.end
	if err := again.Restore(b); err != nil {
		t.Fatal(err)
	}
	again.ends()
	if got, want := again.expect(Stall, "after a restart"), w.expect(Stall, "before"); !reflect.DeepEqual(got.Partitions[0].Window, want.Partitions[0].Window) {
		t.Errorf("%+v, want %+v", got, want)
	}
	if r := again.Readings(); len(r) != 1 || r[0].Next != 7 {
		t.Errorf("readings %+v", r)
	}
	b[len(b)-5] ^= 1
	if err := again.Restore(b); !errors.Is(err, ErrSnapshot) {
		t.Errorf("a damaged snapshot: %v", err)
	}
}

// TestTopicThatIsNotReadAnyMore: a group that has left a topic does not alarm for ever.
func TestTopicThatIsNotReadAnyMore(t *testing.T) {
	w := newWorld(t, Config{})
	w.Observe(Topics{[]Topic{{Name: "t", ID: [16]byte{1}, Partitions: 2}, {Name: "old", Partitions: 1}}})
	w.Observe(Ends{Partitions: []PartitionEnd{{Topic: "old", End: 100}}}, Commits{[]Commit{{Group: "g", Topic: "old", Offset: 1, Time: w.now, Order: 1}}})
	w.pass(12, 10, func() int64 { return w.end })
	if g, _ := w.Group("g"); g.Status != Err {
		t.Errorf("just stopped: %+v", g)
	}
	w.pass(24*360, 10, func() int64 { return w.end })
	if g, _ := w.Group("g"); g.Status != OK || len(g.Partitions) != 2 {
		t.Errorf("after a day: %+v", g)
	}
}
