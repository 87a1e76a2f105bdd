package node

import (
	"context"

	"golang.org/x/sync/errgroup"
)

// A layer is a set of components that stop together.
type layer []func(context.Context) error

// layered runs all layers concurrently and stops them in reverse order: each is canceled only after
// all later ones have returned. A layer that returns early stops all of them.
func layered(ctx context.Context, layers ...func(context.Context) error) error {
	if len(layers) == 0 {
		<-ctx.Done()
		return nil
	}
	base, stopBase := context.WithCancel(context.WithoutCancel(ctx))
	defer stopBase()
	above, stopAbove := context.WithCancel(ctx)
	defer stopAbove()
	var g errgroup.Group
	g.Go(func() error { defer stopAbove(); return layers[0](base) })
	g.Go(func() error { defer stopBase(); return layered(above, layers[1:]...) })
	return g.Wait()
}

// parallel combines functions into one layer. The first to return cancels the others.
func parallel(runs ...func(context.Context) error) func(context.Context) error {
	return func(ctx context.Context) error {
		ctx, stop := context.WithCancel(ctx)
		defer stop()
		var g errgroup.Group
		for _, run := range runs {
			g.Go(func() error { defer stop(); return run(ctx) })
		}
		return g.Wait()
	}
}

// optional returns run, or for a component that is turned off a function that only waits.
func optional(enabled bool, run func(context.Context) error) func(context.Context) error {
	if enabled {
		return run
	}
	return func(ctx context.Context) error {
		<-ctx.Done()
		return nil
	}
}
