package call

import (
	"context"
	"errors"
	"maps"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/skeinmq/skein/internal/core/token"
	"github.com/skeinmq/skein/internal/core/topology"
)

// sixths is a cluster of four brokers. Its query counts the sixths of the ring that it is asked about.
type sixths struct {
	queries []Query[None, int]

	mu       sync.Mutex
	leaders  []Leader
	version  topology.Version
	unready  map[token.Range]bool
	deposed  bool // no quorum confirms any leader
	calls    map[topology.Ordinal]int
	whenRead func(broker topology.Ordinal) // runs under mu
}

type sixthsBroker struct {
	*sixths
	self topology.Ordinal
}

var thirds = token.Ranges(3)

// newSixths returns a cluster whose brokers 0 to 2 lead a third each.
func newSixths() *sixths {
	c := &sixths{unready: map[token.Range]bool{}, calls: map[topology.Ordinal]int{}}
	c.leaders = []Leader{{thirds[0], 0}, {thirds[1], 1}, {thirds[2], 2}}
	for self := range topology.Ordinal(4) {
		b := sixthsBroker{c, self}
		c.queries = append(c.queries, NewQuery(NewSet(self, b), "test/count", b, InternalLogs, b.count))
	}
	return c
}

func (c *sixths) after(d time.Duration, change func()) {
	time.AfterFunc(d, func() {
		c.mu.Lock()
		defer c.mu.Unlock()
		change()
	})
}

func (b sixthsBroker) count(_ context.Context, _ None, ranges Ranges) (n int, _ error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.whenRead != nil {
		b.whenRead(b.self)
	}
	for i := range 6 {
		if ranges.Contains(token.At(6, i)) {
			n++
		}
	}
	return n, nil
}

func (b sixthsBroker) Leaders() []Leader {
	b.mu.Lock()
	defer b.mu.Unlock()
	return slices.Clone(b.leaders)
}

func (b sixthsBroker) Serving(_ context.Context, r token.Range, _ Needs) (topology.Version, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.unready[r] || !slices.Contains(b.leaders, Leader{r, b.self}) {
		return 0, topology.ErrUnavailable
	}
	return b.version, nil
}

func (b sixthsBroker) Confirm(context.Context, token.Range) error {
	if b.deposed {
		return topology.ErrUnavailable
	}
	return nil
}

func (b sixthsBroker) Call(ctx context.Context, to topology.Ordinal, name string, body []byte) ([]byte, error) {
	b.mu.Lock()
	b.calls[to]++
	b.mu.Unlock()
	return b.queries[to].set.Calls()[name](ctx, b.self, body)
}

func TestGatherCountsEachRangeOnceOrNamesIt(t *testing.T) {
	const patience = time.Second
	const soon = 120 * time.Millisecond
	halves := token.Ranges(6)[:2] // of the first third
	for name, tc := range map[string]struct {
		prepare func(c *sixths)
		missing Ranges
	}{
		"healthy":   {prepare: func(*sixths) {}},
		"no leader": {func(c *sixths) { c.leaders[1].Broker = NoLeader }, Ranges{thirds[1]}},
		"one of a broker's two ranges is not ready": {func(c *sixths) {
			c.leaders[1].Broker = 2
			c.unready[thirds[1]] = true
		}, Ranges{thirds[1]}},
		"the generation changes during every read": {func(c *sixths) {
			c.leaders = []Leader{{thirds[0], 0}, {thirds[1], 0}, {thirds[2], 0}}
			c.whenRead = func(topology.Ordinal) { c.version++ }
		}, thirds},
		"a failover": {prepare: func(c *sixths) {
			c.leaders[1].Broker = NoLeader
			c.after(soon, func() { c.leaders[1].Broker = 2 })
		}},
		"a broker takes over a range that was read": {prepare: func(c *sixths) {
			c.leaders[1].Broker = NoLeader
			c.after(soon, func() { c.leaders = []Leader{{thirds[0], 2}, {thirds[1], 2}, {thirds[2], 2}} })
		}},
		"a range that was read splits": {prepare: func(c *sixths) {
			c.leaders[1].Broker = NoLeader
			c.after(soon, func() { c.leaders = []Leader{{halves[0], 0}, {halves[1], 3}, {thirds[1], 1}, {thirds[2], 2}} })
		}},
		"a range that was read merges with a missing one": {prepare: func(c *sixths) {
			c.leaders = []Leader{{halves[0], 0}, {halves[1], NoLeader}, {thirds[1], 1}, {thirds[2], 2}}
			c.after(soon, func() { c.leaders = []Leader{{thirds[0], 1}, {thirds[1], 1}, {thirds[2], 2}} })
		}},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := newSixths()
				tc.prepare(c)
				g := c.queries[3].Gather(t.Context(), All, None{}, patience)
				counted := 0
				for _, part := range g.Parts {
					counted += part.Value
				}
				if want := 6 - 2*len(tc.missing); counted != want || !slices.Equal(g.Missing, tc.missing) {
					t.Errorf("counted %d and missed %v, want %d and %v", counted, g.Missing, want, tc.missing)
				}
				if errors.Is(g.Err(), topology.ErrUnavailable) != (len(tc.missing) > 0) {
					t.Errorf("error %v with %d missing ranges", g.Err(), len(tc.missing))
				}
			})
		})
	}
}

func TestGatherAsksOnlyTheLeadersThatItLacks(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newSixths()
		c.leaders[1].Broker = NoLeader
		c.after(120*time.Millisecond, func() { c.leaders[1].Broker = 1 })
		notLast := func(r token.Range) bool { return r != thirds[2] }
		g := c.queries[3].Gather(t.Context(), notLast, None{}, time.Second)
		if want := map[topology.Ordinal]int{0: 1, 1: 1}; g.Err() != nil || !maps.Equal(c.calls, want) {
			t.Errorf("calls by broker: %v, want %v (error: %v)", c.calls, want, g.Err())
		}
	})
}

func TestP12ConfirmedGatherNeedsMoreThanALease(t *testing.T) {
	c := newSixths()
	c.deposed = true
	if err := c.queries[0].Gather(t.Context(), All, None{}, 0).Err(); err != nil {
		t.Errorf("under a lease: %v", err)
	}
	if g := c.queries[0].Confirmed().Gather(t.Context(), All, None{}, 0); len(g.Missing) != 3 {
		t.Errorf("confirmed: %d ranges are missing, want 3", len(g.Missing))
	}
}
