package links

import (
	"context"

	"golang.org/x/sync/errgroup"
)

// mapConcurrently returns the results of fn in the order of items. It runs up to limit calls at once.
func mapConcurrently[T, R any](items []T, limit int, fn func(T) R) []R {
	results := make([]R, len(items))
	var all errgroup.Group
	all.SetLimit(limit)
	for i, item := range items {
		all.Go(func() error {
			results[i] = fn(item)
			return nil
		})
	}
	_ = all.Wait() // none returns an error
	return results
}

// concurrently calls fn for up to concurrentTopics items at once.
func concurrently[T any](items []T, fn func(T)) {
	mapConcurrently(items, concurrentTopics, func(item T) struct{} {
		fn(item)
		return struct{}{}
	})
}

// background runs the passes of one copy in turn. A pass can outlast the sync that has asked for it.
type background chan func(context.Context)

// run makes the requested passes until ctx ends.
func (b background) run(ctx context.Context) {
	for {
		select {
		case <-ctx.Done():
			return
		case pass := <-b:
			pass(ctx)
		}
	}
}

// do starts pass after the previous one, and reports whether it has finished before ctx ends. The
// context of pass is that of run.
func (b background) do(ctx context.Context, pass func(context.Context)) (finished bool) {
	done := make(chan struct{})
	request := func(ctx context.Context) {
		pass(ctx)
		close(done)
	}
	select {
	case b <- request:
	case <-ctx.Done():
	}
	select {
	case <-done:
		return true
	case <-ctx.Done():
		return false
	}
}
