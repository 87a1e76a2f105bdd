package client

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"time"
)

// Work and Consume share the way in which they call a handler, interrupt it and give it up.
const (
	defaultStopTimeout = 30 * time.Second
	// timeoutGrace lets a handler clean up before its record can be handled again.
	timeoutGrace = 6 * time.Second
	// maxAbandoned handlers that ignore their context stop a worker or consumer. Only a restart of the
	// process frees what they hold.
	maxAbandoned = 100
)

// An interruption is why a handler's context was canceled. It wraps the context's error.
type interruption struct {
	reason string
	err    error
}

func (i *interruption) Error() string { return i.reason }
func (i *interruption) Unwrap() error { return i.err }

// explainInterruption adds the interruption of ctx, if any, to the error of a handler.
func explainInterruption(ctx context.Context, err error) error {
	if err == nil {
		return nil
	}
	if cause, ok := context.Cause(ctx).(*interruption); ok {
		return fmt.Errorf("%w: %w", cause, err)
	}
	return err
}

var errHandlerExited = errors.New("the handler called runtime.Goexit")

// startCall runs call in a new goroutine, and returns a channel for its result. If it panics, onPanic is
// called with that result first, even if nobody waits for it any more.
func startCall(call func() error, onPanic func(error)) <-chan error {
	result := make(chan error, 1)
	go func() {
		err := errHandlerExited
		defer func() {
			if p := recover(); p != nil {
				err = newPanicError(p)
				onPanic(err)
			}
			result <- err
		}()
		err = call()
	}()
	return result
}

// abandonedCalls counts the handlers that continue without a slot.
type abandonedCalls struct{ count atomic.Int32 }

var errTooManyAbandoned = fmt.Errorf("%d handlers ignore the end of their context and are still running", maxAbandoned)

// add counts a call until it has a result. It fails if the limit is reached.
func (a *abandonedCalls) add(result <-chan error) error {
	count := a.count.Add(1)
	go func() {
		<-result
		a.count.Add(-1)
	}()
	if count >= maxAbandoned {
		return errTooManyAbandoned
	}
	return nil
}
