package replication

import (
	"testing"

	"github.com/skeinmq/skein/internal/data"
)

// spreadItem is 4 MiB for some logs.
type spreadItem struct{ logs []*span }

func (it spreadItem) generation() *generation { return &generation{} }

func (it spreadItem) gather(s *Store) int {
	s.Appends = append(s.Appends, &data.Append{})
	return 4 * mib
}

func (it spreadItem) measure(logs map[*span]bool) int {
	for _, l := range it.logs {
		logs[l] = true
	}
	return 4 * mib
}

// A commit that is too large for the journal syncs each of its logs.
func TestStoreGrowsOnlyIntoADirectCommit(t *testing.T) {
	logs := make([]*span, 1000)
	for i := range logs {
		logs[i] = &span{}
	}
	for name, test := range map[string]struct {
		logs []int // of each waiting item
		want int   // items of the Store
	}{
		"few logs":          {[]int{4, 4, 4, 4, 4, 4, 4, 4, 4, 4}, 8},
		"many logs":         {[]int{1000, 1000, 1000, 1000, 1000, 1000}, 2},
		"many logs later":   {[]int{4, 4, 4, 1000, 4, 4}, 3},
		"direct at 24 MiB":  {[]int{192, 192, 192, 192, 192, 192}, 6},
		"too few for those": {[]int{192, 192, 192, 192, 192}, 2},
	} {
		q := writeQueue{step: &step{}, layouts: &layoutCache{}, maxDirectBytes: 32 * mib}
		for _, n := range test.logs {
			q.enqueue(spreadItem{logs[:n]})
		}
		q.start()
		if got := len(q.effect.Appends); got != test.want || len(q.inflight) != test.want {
			t.Errorf("%s: the Store has %d items, want %d", name, got, test.want)
		}
	}
}
