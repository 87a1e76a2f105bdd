package topics

import (
	"cmp"
	"sync"

	"github.com/google/uuid"
	"github.com/skeinmq/skein/internal/core/token"
	"github.com/skeinmq/skein/internal/core/topology"
)

const (
	// rotations bounds the slots at which topics start, and so the tokens that place looks up.
	rotations = 768
	// candidates is the number of rotations that place compares.
	candidates = 48
)

// placer chooses the layouts of new topics (T4). It is safe for concurrent use.
//
// It counts only topics that do not cover the ring evenly by themselves. Otherwise the rounding
// errors of many large topics would add up and attract all small topics to one broker.
type placer struct {
	leader  func(token.Token) topology.Ordinal
	brokers func() int

	mu      sync.Mutex
	counted map[uuid.UUID]int   // partitions by topic
	byToken map[token.Token]int // partitions of the counted topics
	total   int
}

func newPlacer(cfg *Config) *placer {
	leader := func(start token.Token) topology.Ordinal {
		if o, err := cfg.Leadership.Leader(start); err == nil {
			return o
		}
		return -1 // all ranges without a leader count as one broker
	}
	return &placer{leader: leader, brokers: cfg.Brokers, counted: map[uuid.UUID]int{}, byToken: map[token.Token]int{}}
}

// minBase is the smallest base of a new topic. Smaller topics are always rotated, so that they
// also reach brokers that join later.
const minBase = 6

// place sets the layout of t. It counts t at once, so concurrent creations see each other.
func (pl *placer) place(t *topology.Topic) {
	n, brokers := t.Partitions, max(pl.brokers(), 1)
	if token.ValidSize(n) && n >= minBase && (n%brokers == 0 || n >= topology.DefaultPartitions(brokers)) {
		return // a base lets clients that compute the ring reach a key's leader directly
	}
	pl.mu.Lock()
	defer pl.mu.Unlock()
	t.FixedLayout = topology.RotatedLayout(pl.bestSlot(n))
	pl.count(t, n)
}

// bestSlot returns the rotation for n partitions that minimizes the sum of squared leader counts.
// Ties continue after the previous topics' slots, which keeps the spread even at other cluster sizes.
func (pl *placer) bestSlot(n int) int {
	first := pl.total % rotations
	if n == 3 {
		first = (first + 2) / 3 * 3 // keeps each partition in the third of the ring that holds its keys
	}
	load := map[topology.Ordinal]int{}
	for start, count := range pl.byToken {
		load[pl.leader(start)] += count
	}
	leaders := make([]topology.Ordinal, n+candidates-1)
	for i := range leaders {
		leaders[i] = pl.leader(topology.RotatedLayout(first + i).Token(0))
	}
	for _, o := range leaders[:n] {
		load[o]++
	}
	// Slide the window. Each step moves one partition, and cost is half the change of the sum.
	best, bestCost, cost := 0, 0, 0
	for i, to := range leaders[n:] {
		from := leaders[i]
		load[from]--
		cost += load[to] - load[from]
		load[to]++
		if cost < bestCost {
			best, bestCost = i+1, cost
		}
	}
	return first + best
}

// resize records that t has n partitions; 0 removes it.
func (pl *placer) resize(t *topology.Topic, n int) {
	if t.FixedLayout == 0 && t.Layout() >= minBase {
		return
	}
	pl.mu.Lock()
	defer pl.mu.Unlock()
	pl.count(t, n)
}

// count is resize with mu held.
func (pl *placer) count(t *topology.Topic, n int) {
	before := pl.counted[t.ID]
	for p := min(before, n); p < max(before, n); p++ {
		pl.byToken[t.PartitionToken(topology.Partition(p))] += cmp.Compare(n, before)
	}
	pl.total += n - before
	if pl.counted[t.ID] = n; n == 0 {
		delete(pl.counted, t.ID)
	}
}
