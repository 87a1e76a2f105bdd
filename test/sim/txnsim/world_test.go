package txnsim

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"sort"
	"time"

	"github.com/skeinmq/skein/internal/core/topology"
)

const (
	ms          = time.Millisecond
	callTimeout = 80 * ms
)

var errLost = fmt.Errorf("%w: no response", topology.ErrUnavailable)

// world is the clock and the network.
type world struct {
	*rand.Rand
	now    time.Time
	events []event // latest first
	faulty bool
	trace  func(format string, args ...any) // may be nil
	counts map[string]int
}

type event struct {
	at  time.Time
	run func()
}

// note counts an event, and traces it with its details.
func (w *world) note(name string, details ...any) {
	if w.counts[name]++; w.trace != nil {
		w.trace("%s %s %+v", w.now.Format("05.000000"), name, details)
	}
}

func (w *world) upTo(d time.Duration) time.Duration { return 1 + time.Duration(w.Int64N(int64(d))) }

func (w *world) oneIn(n int) bool { return w.IntN(n) == 0 }

func (w *world) after(d time.Duration, run func()) {
	at := w.now.Add(d)
	i := sort.Search(len(w.events), func(i int) bool { return !w.events[i].at.After(at) })
	w.events = slices.Insert(w.events, i, event{at, run})
}

// every runs fn at random intervals.
func (w *world) every(most time.Duration, fn func()) {
	w.after(w.upTo(most), func() {
		fn()
		w.every(most, fn)
	})
}

func (w *world) runFor(d time.Duration) {
	end := w.now.Add(d)
	for n := len(w.events); n > 0 && w.events[n-1].at.Before(end); n = len(w.events) {
		e := w.events[n-1]
		w.events, w.now = w.events[:n-1], e.at
		e.run()
	}
	w.now = end
}

// send delivers a message any number of times.
func (w *world) send(deliver func()) {
	switch {
	case w.faulty && w.oneIn(40):
	case w.faulty && w.oneIn(30):
		w.after(w.upTo(1000*ms), deliver)
	default:
		w.after(w.upTo(4*ms), deliver)
	}
	if w.faulty && w.oneIn(12) {
		w.after(w.upTo(ms<<w.IntN(11)), deliver)
	}
}

// call makes a remote call. done runs once: with the first response, or with errLost.
func call[T any](w *world, serve func(reply func(T, error)), done func(T, error)) {
	finished := false
	finish := func(value T, err error) {
		if !finished {
			finished = true
			done(value, err)
		}
	}
	w.send(func() {
		serve(func(value T, err error) { w.send(func() { finish(value, err) }) })
	})
	w.after(callTimeout, func() { finish(*new(T), errLost) })
}
