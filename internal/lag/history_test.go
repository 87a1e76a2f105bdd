package lag

import (
	"strings"
	"testing"
)

// restarted returns a world that continues w from a snapshot.
func (w *world) restarted() *world {
	next := newWorld(w.t, Config{})
	next.now, next.end, next.order = w.now, w.end, w.order
	next.ends()
	b, err := w.Snapshot()
	if err == nil {
		err = next.Restore(b)
	}
	if err != nil {
		w.t.Fatal(err)
	}
	return next
}

func (w *world) expectCause(status Status, text string) {
	w.t.Helper()
	if g := w.expect(status, text); !strings.Contains(g.Cause, text) {
		w.t.Errorf("cause is %q, want %q", g.Cause, text)
	}
}

func TestStallReportsItsWholeDuration(t *testing.T) {
	w := newWorld(t, Config{})
	at := func(offset int64) func() int64 { return func() int64 { return offset } }
	w.pass(61, 10, at(1))
	w.expectCause(Stall, "from 1 for 10m5s")
	w = w.restarted()
	w.pass(90, 10, at(1))
	w.expectCause(Stall, "from 1 for 25m5s")
	w.pass(19, 10, at(2))
	w.expectCause(Stall, "from 2 for 3m5s")

	idle := at(w.end)
	w.pass(360, 0, idle)
	w.pass(60, 10, idle)
	w.expectCause(Stall, "for 9m55s") // the idle hour does not count
}

func TestGrowingLagReportsItsWholeDuration(t *testing.T) {
	w := newWorld(t, Config{})
	w.pass(20, 10, func() int64 { return w.end })
	offset := w.end
	w.pass(60, 10, func() int64 { offset++; return offset })
	w.expectCause(Warn, "not decreased for 9m50s")
}

func TestHistoryCoversTheLastHour(t *testing.T) {
	w := newWorld(t, Config{})
	stuck := func() int64 { return 0 }
	w.pass(720, 10, stuck)
	w = w.restarted()
	w.pass(60, 10, stuck)
	g, _ := w.Windows("g")
	points := g.History["t"]
	first, last := points[0], points[len(points)-1]
	if len(points) > 62 || last.At-first.At < HistorySpan.Milliseconds() || last.Value < w.end-70 || last.Value-first.Value < 3590 {
		t.Errorf("%d points from %v to %v, want one per minute for an hour, ending near %d", len(points), first, last, w.end)
	}

	w.pass(720, 0, func() int64 { return w.end })
	if g, _ := w.Windows("g"); len(g.History["t"]) != 2 || g.History["t"][1].Value != 0 {
		t.Errorf("an idle group has the history %v, want two zeros", g.History)
	}
}
