package queues

import (
	"context"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"
)

func TestBatcher(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var mu sync.Mutex
		var sizes []int
		b := batcher[string, int, int]{linger: time.Millisecond}
		b.run = func(ctx context.Context, key string, items []int) ([]int, error) {
			if key == "hung" {
				<-ctx.Done()
				return nil, ctx.Err()
			}
			mu.Lock()
			defer mu.Unlock()
			sizes = append(sizes, len(items))
			return items, ctx.Err()
		}

		gone, cancel := context.WithCancel(t.Context())
		cancel() // a caller that leaves must not fail the others of its batch
		var callers sync.WaitGroup
		for item := range maxBatchItems + 3 {
			callers.Go(func() {
				if got, ok := b.do(gone, "healthy", item); !ok || got != item {
					t.Errorf("item %d has the result %d, %t", item, got, ok)
				}
			})
			callers.Go(func() {
				if _, ok := b.do(t.Context(), "hung", item); ok {
					t.Errorf("item %d of a failed batch has a result", item)
				}
			})
		}
		callers.Wait()
		slices.Sort(sizes)
		if !slices.Equal(sizes, []int{3, maxBatchItems}) || len(b.open) > 0 {
			t.Errorf("the batches had the sizes %v, and %d are still open", sizes, len(b.open))
		}
	})
}
