package memory

import (
	"context"
	"errors"
	"runtime"
	"testing"
	"time"
)

func TestBudget(t *testing.T) {
	b := Budget{Limit: 100}
	if err := b.Reserve(500); err != nil {
		t.Errorf("one large request alone: %v", err)
	}
	if err := b.Reserve(1); !errors.Is(err, ErrBusy) {
		t.Errorf("past the budget: %v", err)
	}
	b.Release(500)
	if err := errors.Join(b.Reserve(60), b.Reserve(40)); err != nil {
		t.Error(err)
	}
	if err := b.Wait(t.Context(), 50, time.Millisecond); !errors.Is(err, ErrBusy) {
		t.Errorf("waited in vain: %v", err)
	}
	got := make(chan error)
	go func() { got <- b.Wait(t.Context(), 50, time.Minute) }()
	for b.waiting.Load() != 1 {
		runtime.Gosched()
	}
	b.Release(60)
	if err := <-got; err != nil {
		t.Error(err)
	}
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	if err := b.Wait(ctx, 50, time.Minute); !errors.Is(err, ErrBusy) {
		t.Errorf("given up: %v", err)
	}
	b.Release(90)
	if n := b.Used(); n != 0 {
		t.Errorf("%d bytes held at the end", n)
	}
}
