package client

import (
	"bytes"
	"fmt"
	"runtime"
	"strconv"
	"sync"
)

// callers are the goroutines that call back functions of the program, by their ids, and for whom. Some calls wait for callbacks: one
// that comes from a callback would wait for itself, for ever, and is refused instead.
type callers struct{ by sync.Map }

// enter notes that the goroutine calls back for whom, a *producerTopic or a *Consumer, until leave is called.
func (c *callers) enter(whom any) (leave func()) {
	id := goroutine()
	before, nested := c.by.Swap(id, whom)
	return func() {
		if nested { // as OnLost within the Close of a consumer, which a callback of a send calls
			c.by.Store(id, before)
			return
		}
		c.by.Delete(id)
	}
}

// whom is for whom this goroutine calls back; nil: it does not.
func (c *callers) whom() any {
	whom, _ := c.by.Load(goroutine())
	return whom
}

func errWithin(what string) error {
	return fmt.Errorf("client: %w %s: calling it from a callback would deadlock; use a separate goroutine", ErrInvalid, what)
}

// goroutine is the id of this goroutine, which the runtime tells in a stack trace only: "goroutine 18 [running]:".
func goroutine() uint64 {
	var b [64]byte
	text, _, _ := bytes.Cut(bytes.TrimPrefix(b[:runtime.Stack(b[:], false)], []byte("goroutine ")), []byte(" "))
	id, _ := strconv.ParseUint(string(text), 10, 64)
	return id
}
