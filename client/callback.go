package client

import (
	"bytes"
	"fmt"
	"runtime"
	"strconv"
	"sync"
)

// callbackRegistry tracks the goroutines that are running application callbacks. Calls such as
// Flush wait for callbacks, so from a callback they would deadlock; they return an error instead.
type callbackRegistry struct{ owners sync.Map }

// enter registers this goroutine as running the callbacks of owner, a *producerTopic or a
// *Consumer, until leave is called.
func (c *callbackRegistry) enter(owner any) (leave func()) {
	id := goroutineID()
	before, nested := c.owners.Swap(id, owner)
	return func() {
		if nested { // for example OnLost, when a send callback closes a consumer
			c.owners.Store(id, before)
			return
		}
		c.owners.Delete(id)
	}
}

// owner returns the owner of the callback that this goroutine is running, or nil.
func (c *callbackRegistry) owner() any {
	owner, _ := c.owners.Load(goroutineID())
	return owner
}

func errInCallback(op string) error {
	return fmt.Errorf("client: %w %s: calling it from a callback would deadlock; use a separate goroutine", ErrInvalid, op)
}

// goroutineID returns the current goroutine's ID. The runtime exposes it only in a stack trace:
// "goroutine 18 [running]:".
func goroutineID() uint64 {
	var b [64]byte
	text, _, _ := bytes.Cut(bytes.TrimPrefix(b[:runtime.Stack(b[:], false)], []byte("goroutine ")), []byte(" "))
	id, _ := strconv.ParseUint(string(text), 10, 64)
	return id
}
