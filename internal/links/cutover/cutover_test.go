package cutover

import (
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/skeinmq/skein/internal/base/seeds"
	"github.com/skeinmq/skein/internal/core/topology"
)

// world is one mirror partition, its source, all leaders that it ever had, and competing promotions.
// Deposed leaders keep running with outdated views. Each step that needs a message is a task, and
// tasks run in random order.
type world struct {
	rng     *rand.Rand
	now     time.Time
	states  []topology.TopicImport // the last is current
	leaders []*Leader              // the last is current
	source  []int
	mirror  []int
	acked   []int
	writes  int
	tasks   []func()
}

func (w *world) state() topology.TopicImport { return w.states[len(w.states)-1] }
func (w *world) leads(l *Leader) bool        { return l == w.leaders[len(w.leaders)-1] }
func (w *world) later(task func())           { w.tasks = append(w.tasks, task) }
func (w *world) anyLeader() *Leader          { return w.leaders[max(0, len(w.leaders)-1-w.rng.IntN(3))] }

func (w *world) elect() {
	l := &Leader{View: w.states[w.rng.IntN(len(w.states))], End: topology.Offset(len(w.mirror))}
	w.leaders = append(w.leaders, l)
	w.later(func() { l.View, l.Confirmed = w.state(), true })
}

func (w *world) write(l *Leader) {
	w.writes++
	id := w.writes
	if l.View.State == topology.ImportDone && w.leads(l) {
		w.mirror, w.acked = append(w.mirror, id), append(w.acked, id)
	}
	if !l.MayForward() {
		return
	}
	l.Forwards++
	w.later(func() {
		w.source = append(w.source, id)
		end := topology.Offset(len(w.source))
		w.later(func() { // it is acknowledged or times out
			if l.Forwards--; l.MayAcknowledge(end) {
				w.acked = append(w.acked, id)
			}
		})
	})
}

func (w *world) fetch(l *Leader) {
	if l.MayImport() && w.leads(l) && int(l.End) == len(w.mirror) && len(w.mirror) < len(w.source) {
		w.mirror = append(w.mirror, w.source[len(w.mirror):]...)
		l.End = topology.Offset(len(w.mirror))
	}
}

func (w *world) promote(p *Promotion) {
	again := func() { w.promote(p) }
	switch action := p.Next(w.now); {
	case action.Count:
		p.Counted("")
		w.later(again)
	case action.Move != "" && w.state() == p.State:
		w.states = append(w.states, topology.TopicImport{State: action.Move, Epoch: p.State.Epoch + 1})
		p.Moved(w.state(), 1, w.now)
		w.later(again)
	case action.Ask != nil && p.State.State == topology.ImportFollowing:
		p.Answered(0, "")
		w.later(again)
	case action.Ask != nil:
		l := w.anyLeader()
		quiesced := l.Quiesced(p.State)
		w.later(func() {
			confirmed, end := w.leads(l), topology.Offset(len(w.source))
			w.later(func() {
				if quiesced && confirmed && l.End >= end {
					p.Answered(0, "")
				} else {
					p.Answered(0, "not drained")
				}
				w.later(again)
			})
		})
	}
}

// run returns whether the topic was promoted, and a broken promise if there is one.
func run(seed uint64) (promoted bool, broken string) {
	w := &world{rng: rand.New(rand.NewPCG(seed, 0)), states: []topology.TopicImport{{State: topology.ImportFollowing}}}
	w.elect()
	var opened []int // the mirror when the first client wrote to it
	for range 600 {
		w.now = w.now.Add(50 * time.Millisecond)
		l, before := w.anyLeader(), len(w.mirror)
		switch n := w.rng.IntN(100); {
		case n < 3:
			w.elect()
		case n < 5:
			w.promote(New(w.state(), 1, w.now))
		case n < 12:
			l.View = w.state()
		case n < 30:
			if w.write(l); len(w.mirror) > before && opened == nil {
				opened = slices.Clone(w.mirror)
			}
		case n < 45:
			if w.fetch(l); opened != nil && len(w.mirror) > before {
				return true, "records of the source follow those of clients"
			}
		case len(w.tasks) > 0:
			i := w.rng.IntN(len(w.tasks))
			task := w.tasks[i]
			w.tasks = slices.Delete(w.tasks, i, i+1)
			task()
		}
	}
	for _, id := range w.acked {
		if !slices.Contains(w.mirror, id) {
			return true, "an acknowledged write is not in the mirror"
		}
	}
	return w.state().State == topology.ImportDone, ""
}

func TestM8M9PromotionWithPausedLeadersAndStaleViews(t *testing.T) {
	promoted := uint64(0)
	list := seeds.Range(0, 400)
	for _, seed := range list {
		done, broken := run(seed)
		if broken != "" {
			t.Fatalf("seed %d: %s", seed, broken)
		}
		if done {
			promoted++
		}
	}
	if promoted < uint64(len(list)/4) {
		t.Errorf("only %d of %d runs were promoted", promoted, len(list))
	}
}

func TestM10PromotionGivesUp(t *testing.T) {
	now, following := time.Now(), topology.TopicImport{State: topology.ImportFollowing}
	p := New(following, 2, now)
	p.Answered(0, "")
	p.Answered(1, "the source has an open transaction")
	if a := p.Next(now); a.Move != "" || a.Ask != nil || p.Reason == "" {
		t.Errorf("a partition is not ready, and the promotion goes on with %+v", a)
	}

	p = New(topology.TopicImport{State: topology.ImportDraining, Epoch: 1}, 2, now)
	p.Answered(0, "")
	p.Answered(1, "behind")
	if a := p.Next(now.Add(Timeout - 1)); !slices.Equal(a.Ask, []topology.Partition{1}) {
		t.Errorf("before the timeout: %+v", a)
	}
	if a := p.Next(now.Add(Timeout)); a.Move != topology.ImportFollowing {
		t.Errorf("at the timeout: %+v", a)
	}
}

func TestM10PartitionsAreCountedLast(t *testing.T) {
	now := time.Now()
	for reason, want := range map[string]topology.ImportState{"": topology.ImportDone, "one more": topology.ImportFollowing} {
		p := New(topology.TopicImport{State: topology.ImportDraining, Epoch: 1}, 1, now)
		if p.Answered(0, ""); !p.Next(now).Count {
			t.Fatalf("after draining: %+v", p.Next(now))
		}
		if p.Counted(reason); p.Next(now).Move != want || p.Reason != reason {
			t.Errorf("after %q: %+v, because %q", reason, p.Next(now), p.Reason)
		}
	}
}
