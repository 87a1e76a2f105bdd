package queues

import (
	"context"
	"errors"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/skeinmq/skein/internal/core/topology"
)

func TestBatcher(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		owner := new(tasks)
		owner.ctx, owner.stop = context.WithCancel(t.Context())
		var sizes []int
		b := batcher[string, int, int]{tasks: owner, linger: time.Millisecond, timeout: time.Minute, maxSize: 8}
		b.run = func(ctx context.Context, key string, items []int) ([]int, error) {
			if key == "hung" {
				<-ctx.Done()
				return nil, ctx.Err()
			}
			sizes = append(sizes, len(items))
			time.Sleep(time.Second)
			return items, ctx.Err()
		}

		hung := b.add("hung", 0, 1)
		var results []func() (int, error)
		for item := range 12 {
			results = append(results, b.add("slow", item, 1))
			time.Sleep(10 * time.Millisecond)
		}
		for item, result := range results {
			if got, err := result(); err != nil || got != item {
				t.Errorf("item %d has the result %d, %v", item, got, err)
			}
		}
		if _, err := hung(); !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("the hung batch returned %v", err)
		}
		if !slices.Equal(sizes, []int{1, 8, 3}) || len(b.last) > 0 {
			t.Errorf("the batches had the sizes %v, and %d are left", sizes, len(b.last))
		}

		owner.end()
		if _, err := b.add("slow", 0, 1)(); !errors.Is(err, topology.ErrShuttingDown) {
			t.Errorf("an item after the stop returned %v", err)
		}
	})
}
