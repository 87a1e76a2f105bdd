package kafka

import (
	"fmt"
	"runtime/debug"
	"sync/atomic"

	"golang.org/x/sync/errgroup"
)

// taskGroup runs the goroutines of a handler. Wait repeats their first panic in the handler's own
// goroutine, where conn.contain recovers it.
type taskGroup struct {
	errgroup.Group
	panicked atomic.Pointer[string]
}

func (g *taskGroup) Go(fn func() error) {
	g.Group.Go(func() error {
		defer func() {
			if p := recover(); p != nil {
				g.panicked.CompareAndSwap(nil, new(fmt.Sprintf("%v\n%s", p, debug.Stack())))
			}
		}()
		return fn()
	})
}

func (g *taskGroup) Wait() error {
	err := g.Group.Wait()
	if p := g.panicked.Load(); p != nil {
		panic(*p)
	}
	return err
}
