package ledger

import "github.com/skeinmq/skein/internal/base/fair"

// minBudgetBytes is how much of a Budget a queue may use in each partition even when that is full.
const minBudgetBytes = 4 << 10

// A Budget is memory that the queues of a broker share. Its pool divides it among their creators.
// Beyond that, a queue may grow only while it holds less than its creator has left. One queue thus stops
// at half of the limit, and the next at a quarter. It is safe for concurrent use.
type Budget struct {
	ByCreator *fair.Pool
	byQueue   *fair.Pool // only counts
}

// NewBudget returns an empty Budget. name is its label in the metrics of pools.
func NewBudget(name string, limit int64) *Budget {
	return &Budget{ByCreator: fair.NewPool(name, limit), byQueue: fair.NewPool(name, limit)}
}

// room returns how many more records a queue may add, given the bytes that it holds in the partition.
func (b *Budget) room(d *Definition, held int64) int {
	left := b.ByCreator.Limit() - b.ByCreator.Held(d.Creator)
	switch {
	case b.byQueue.Held(d.Name) < left && b.ByCreator.Allows(d.Creator, minBudgetBytes):
		return MaxPage
	case held < minBudgetBytes:
		return minEntries
	}
	return 0
}

// resize changes what a queue is charged for one partition.
func (b *Budget) resize(d *Definition, charged *int64, bytes int64) {
	b.ByCreator.Charge(d.Creator, bytes-*charged)
	b.byQueue.Charge(d.Name, bytes-*charged)
	*charged = bytes
}
