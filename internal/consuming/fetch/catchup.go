package fetch

import (
	"context"
	"runtime"
)

// Those that are far behind get large answers, one after the other, and what is at the tail is small. So whoever reads much is
// worked on in turns: few at a time, a piece of a log each, first come first served. What is small never waits for a turn, and
// finds a processor and the disk free soon, however many drain.

// CatchUpBytes is how large an answer is of a consumer that counts as far behind. An answer is gathered without turns up to there,
// unless the one before it was as large.
const CatchUpBytes = 128 << 10

// ReadBytes is how much is read of a log at a time.
const ReadBytes = 256 << 10

// Semaphore are the pieces that may be worked on at one time.
type Semaphore chan struct{}

// newSemaphore leaves a processor to the others, where there are several.
func newSemaphore() Semaphore { return make(Semaphore, max(1, runtime.GOMAXPROCS(0)-1)) }

// Slot is the turn of one answer. The zero value has none and needs none.
type Slot struct {
	Semaphore Semaphore
	held      bool
}

// Acquire waits for a turn when far says that one is needed.
func (t *Slot) Acquire(ctx context.Context, far bool) error {
	if !far || t.Semaphore == nil {
		return nil
	}
	select {
	case t.Semaphore <- struct{}{}:
		t.held = true
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

// Release frees the slot if it is held.
func (t *Slot) Release() {
	if t.held {
		t.held = false
		<-t.Semaphore
	}
}
