package native

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"reflect"
	"slices"
	"testing"
	"time"

	"github.com/skeinmq/skein/internal/core/token"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/interbroker/call"
	"github.com/skeinmq/skein/internal/lag"
)

// ring is some brokers in one process, without a wire, and what they lead.
type ring struct {
	t       *testing.T
	now     time.Time
	brokers []*broker
	stands  []Standing // each is told by the broker that partition modulo brokers names, or the next one that is up
	gone    map[string]bool

	deletedID [16]byte // of a topic whose name is in use again
}

type broker struct {
	*Monitor
	r    *ring
	self topology.Ordinal
	down bool
	file string

	unready bool // it leads its ranges, but cannot serve them

	beforeCall func() // optional
}

func newRing(t *testing.T, n int) *ring {
	r := &ring{t: t, now: time.Unix(1_700_000_000, 0), gone: map[string]bool{}, deletedID: [16]byte{0xff}}
	dir := t.TempDir()
	for i := range n {
		b := &broker{r: r, self: topology.Ordinal(i), file: filepath.Join(dir, fmt.Sprint(i))}
		b.open()
		r.brokers = append(r.brokers, b)
	}
	return r
}

func (b *broker) open() {
	m, err := New(Config{
		Self: b.self, Peers: b, Ring: b, File: b.file, State: lag.Config{Cluster: "skein", Now: func() time.Time { return b.r.now }},
		HasID:   func(topic string, id [16]byte) bool { return !b.r.gone[topic] && id != b.r.deletedID },
		TokenOf: func(_ string, p int32) (token.Token, bool) { return b.r.rangeOf(p).Start, true },
		Sample: func(_ context.Context, yield func(Standing)) error {
			b.standings("", yield)
			return nil
		},
		Look: func(_ context.Context, group string, _ call.Ranges, yield func(Standing)) error {
			b.standings(group, yield)
			return nil
		},
		Names: func(_ context.Context, _ call.Ranges, yield func(string)) error {
			b.standings("", func(s Standing) { yield(s.Group) })
			return nil
		},
	})
	if err != nil {
		b.r.t.Fatal(err)
	}
	b.Monitor, b.down = m, false
}

// standings yields those of a group, or of all groups, on the partitions that b serves.
func (b *broker) standings(group string, yield func(Standing)) {
	for _, s := range b.r.stands {
		isSelected := group == "" || group == s.Group
		if isSelected && !b.unready && b.r.leader(s.Partition) == b {
			s.At = b.r.now.UnixMilli()
			yield(s)
		}
	}
}

func (r *ring) leader(p int32) *broker {
	for i := range r.brokers {
		if b := r.brokers[(int(p)+i)%len(r.brokers)]; !b.down {
			return b
		}
	}
	return nil
}

// rangeOf returns the range of a partition. The ring has one range for each broker.
func (r *ring) rangeOf(p int32) token.Range {
	return token.Ranges(len(r.brokers))[int(p)%len(r.brokers)]
}

func (b *broker) Leaders() (leaders []call.Leader) {
	for i := range int32(len(b.r.brokers)) {
		leaders = append(leaders, call.Leader{Range: b.r.rangeOf(i), Broker: b.r.leader(i).self})
	}
	return leaders
}

func (b *broker) Serving(context.Context, token.Range, call.Needs) (topology.Version, error) {
	if b.unready {
		return 0, topology.ErrUnavailable
	}
	return 1, nil
}

func (*broker) Confirm(context.Context, token.Range) error { return nil }

func (b *broker) Live() (live []topology.Ordinal) {
	for _, o := range b.r.brokers {
		if o != b && !o.down {
			live = append(live, o.self)
		}
	}
	return live
}

func (b *broker) Call(ctx context.Context, to topology.Ordinal, name string, body []byte) ([]byte, error) {
	if b.beforeCall != nil {
		b.beforeCall()
	}
	peer := b.r.brokers[to]
	if peer.down {
		return nil, errors.New("down")
	}
	return peer.Calls()[name](ctx, b.self, body)
}

// pass lets looks go by.
func (r *ring) pass(looks int, each func()) {
	r.t.Helper()
	for range looks {
		r.now = r.now.Add(10 * time.Second)
		if each != nil {
			each()
		}
		for _, b := range r.brokers {
			if b.down {
				continue
			}
			if err := b.look(r.t.Context()); err != nil {
				r.t.Fatal(err)
			}
		}
	}
}

// ask wants the same verdict of each broker that is up.
func (r *ring) ask(group string, want lag.Status) (g lag.GroupStatus) {
	r.t.Helper()
	for _, b := range r.brokers {
		if b.down {
			continue
		}
		got, ok := b.Group(r.t.Context(), group)
		if ok != (want != lag.NotFound) || got.Status != want {
			r.t.Errorf("broker %d says %v %+v, want %s", b.self, ok, got, want)
		}
		for i := range got.Partitions {
			got.Partitions[i].Listed = false // not told to others
		}
		if g.Group != "" && !reflect.DeepEqual(got, g) {
			r.t.Errorf("broker %d says\n%+v, another\n%+v", b.self, got, g)
		}
		g = got
	}
	return g
}

func (r *ring) judge(group string) *broker {
	i := slices.IndexFunc(r.brokers, func(b *broker) bool { return !b.down && b.judges(group, b.live()) })
	return r.brokers[i]
}

func TestAllBrokersGiveOneVerdict(t *testing.T) {
	r := newRing(t, 4)
	for p := range int32(6) {
		r.stands = append(r.stands, Standing{Group: "g", Topic: "t", Partitions: 6, Partition: p, Committed: r.now.UnixMilli()})
	}
	produce := func() {
		for i := range r.stands {
			r.stands[i].End += 10
		}
	}
	read := func() {
		produce()
		for i := range r.stands {
			r.stands[i].Offset, r.stands[i].Committed = r.stands[i].End, r.now.UnixMilli()
		}
	}
	r.pass(12, read)
	if g := r.ask("g", lag.OK); g.Lag != 0 || g.Complete != 1 || len(g.Partitions) != 6 {
		t.Errorf("%+v", g)
	}
	r.pass(12, produce)
	if g := r.ask("g", lag.Err); g.Lag != 6*120 || g.Partitions[0].Status != lag.Stop {
		t.Errorf("%+v", g)
	}

	before := r.judge("g")
	before.down = true
	r.ask("g", lag.Err) // at once, by the one that kept the same window
	r.pass(1, produce)
	g := r.ask("g", lag.Err)
	if g.Lag != 6*130 || g.Complete != 1 {
		t.Errorf("after the judge went: %+v", g)
	}
	before.open()
	r.pass(1, produce)
	if g := r.ask("g", lag.Err); r.judge("g") != before || g.Complete != 1 {
		t.Errorf("after it is back without a memory: %+v", g)
	}

	held := 0
	for _, b := range r.brokers {
		if list, err := b.Groups(t.Context()); err != nil || !slices.Equal(list, []string{"g"}) {
			t.Errorf("broker %d lists %q, %v", b.self, list, err)
		}
		held += len(b.All())
	}
	if held != 1 {
		t.Errorf("%d brokers show the group in their metrics", held)
	}
}

func TestWhatIsGoneGoes(t *testing.T) {
	r := newRing(t, 3)
	r.stands = []Standing{{Group: "g", Topic: "t", Partitions: 3, End: 9, Committed: r.now.UnixMilli()}}
	r.pass(5, nil)
	r.ask("g", lag.Err)
	r.stands = nil
	r.pass(2, nil)
	r.ask("g", lag.Err) // perhaps its leader has just changed
	r.pass(3, nil)
	r.ask("g", lag.NotFound)
	for _, b := range r.brokers {
		if rep := b.Report(); rep.Windows != 0 {
			t.Errorf("broker %d keeps %+v", b.self, rep)
		}
	}
}

// TestStalled: a member that polls and commits nothing has not stopped, it is stuck.
func TestStalled(t *testing.T) {
	r := newRing(t, 1)
	r.stands = []Standing{{Group: "g", Topic: "t", Partitions: 1, End: 9, Committed: r.now.UnixMilli(), Member: "c-3", Bytes: 900, Since: r.now.UnixMilli()}}
	r.pass(12, nil)
	g := r.ask("g", lag.Err)
	if p := g.Partitions[0]; p.Status != lag.Stall || p.Member != "c-3" || g.Members != 1 || g.Bytes != 900 || g.Seconds != 120 || p.Method != "exact" {
		t.Errorf("%+v", g)
	}
	r.brokers[0].save()
	r.brokers[0].open()
	r.pass(1, nil)
	if g := r.ask("g", lag.Err); g.Partitions[0].Status != lag.Stall || g.Complete != 1 {
		t.Errorf("after a restart: %+v", g)
	}
}

func TestStallOutlastsTheLossOfItsWindow(t *testing.T) {
	r := newRing(t, 1)
	began := r.now.UnixMilli()
	r.stands = []Standing{{Group: "g", Topic: "t", Partitions: 1, End: 9, Committed: began, Since: began, Member: "c"}}
	r.pass(12, nil)
	r.brokers[0].open() // without a snapshot
	r.pass(1, nil)
	r.ask("g", lag.Err)
}

// TestNoGroups: a broker without groups tells nobody anything.
func TestNoGroups(t *testing.T) {
	r := newRing(t, 3)
	m := r.brokers[0].Monitor
	if n := testing.AllocsPerRun(100, func() { _ = m.look(t.Context()) }); n > 2 { // the empty reporter and its callback
		t.Errorf("%g allocations a look", n)
	}
}

// TestQuestionsAreAnsweredWithWhatIsNow: between two looks too, and however often somebody asks, windows stay as they are.
func TestQuestionsAreAnsweredWithWhatIsNow(t *testing.T) {
	r := newRing(t, 3)
	for p := range int32(3) {
		r.stands = append(r.stands, Standing{Group: "g", Topic: "t", Partitions: 3, Partition: p, End: 5, Committed: r.now.UnixMilli(), Member: "c"})
	}
	r.pass(12, nil)
	r.ask("g", lag.Err)
	for i := range 20 {
		r.now = r.now.Add(100 * time.Millisecond)
		for p := range r.stands {
			s := &r.stands[p]
			s.End += 7
			s.Offset, s.Committed, s.Reached = s.End-int64(p), r.now.UnixMilli(), s.End
		}
		g := r.ask("g", lag.OK)
		if g.Lag != 0+1+2 || g.Complete != 1 || len(g.Partitions[0].Window) != 10 {
			t.Fatalf("question %d: %+v", i, g)
		}
		if w := g.Partitions[1].Window; w[9].Lag != 1 || w[9].Time != r.now.UnixMilli() || w[0].Time > r.now.Add(-80*time.Second).UnixMilli() {
			t.Fatalf("question %d: window %+v", i, w)
		}
	}
}

// TestLagIsThatOfTheCommit: a group that reads all there is just before each load of records is never judged by the load after it.
func TestLagIsThatOfTheCommit(t *testing.T) {
	r := newRing(t, 1)
	r.stands = []Standing{{Group: "g", Topic: "t", Partitions: 1}}
	s := &r.stands[0]
	load := int64(0)
	r.pass(30, func() {
		at := r.now.Add(-time.Second).UnixMilli()
		s.Offset, s.Committed, s.Reached, s.CaughtUp = s.End, at, s.End, at
		load += 10
		s.End += load
		s.Since = r.now.UnixMilli()
	})
	g := r.ask("g", lag.OK)
	if w := g.Partitions[0].Window; g.Lag != load || len(w) != 10 || w[9].Lag != 0 {
		t.Errorf("%+v", g)
	}

	// It reads on before it commits last, each time: what counts is that it had everything in between.
	r.pass(30, func() {
		at := r.now.Add(-2 * time.Second).UnixMilli()
		load += 10
		s.Offset, s.Committed, s.Reached, s.CaughtUp = s.End, at+1000, s.End+load, at
		s.End += load
	})
	r.ask("g", lag.OK)
	r.pass(12, func() {
		load += 10
		s.Offset, s.Committed, s.Reached = s.End, r.now.UnixMilli(), s.End+load
		s.End += load
	})
	r.ask("g", lag.Warn)
}

func TestRefreshOfMoreGroupsThanOneCallHolds(t *testing.T) {
	r := newRing(t, 2)
	const groups = standingsPerCall + 10
	for i := range int64(groups) {
		r.stands = append(r.stands, Standing{Group: fmt.Sprint(i), Topic: "t", Partitions: 1, Offset: groups - i, End: groups, Committed: r.now.UnixMilli()})
	}
	r.pass(1, nil)
	all := slices.Concat(r.brokers[0].All(), r.brokers[1].All())
	if len(all) != groups {
		t.Fatalf("%d groups are monitored, want %d", len(all), groups)
	}
	for _, g := range all {
		if fmt.Sprint(g.Lag) != g.Group {
			t.Fatalf("group %s has lag %d", g.Group, g.Lag)
		}
	}
}
