package archive

import (
	"context"
	"slices"
	"sync"
	"time"
)

const (
	// encoderBytes is the size of an encoder's buffer, unless a batch is larger than a block.
	encoderBytes = (maxBlocks + 1) * blockBytes
	minPatience  = 5 * time.Second
)

// encoders bounds the concurrent uploads, and thereby their memory. Logs wait for an encoder in turn.
// Buffers exist only while a backlog needs them.
type encoders struct {
	inUse chan struct{} // a semaphore

	mu      sync.Mutex
	idle    []*encoder    // the most recently used comes last
	slowest time.Duration // of the recent uploads
}

// newEncoders allows as many uploads as fit in an eighth of a memory limit, from 2 to 8.
func newEncoders(memoryLimit int64) *encoders {
	n := int64(8)
	if memoryLimit > 0 {
		n = min(n, max(2, memoryLimit/8/encoderBytes))
	}
	return &encoders{inUse: make(chan struct{}, n)}
}

func (p *encoders) get(ctx context.Context) (*encoder, error) {
	select {
	case p.inUse <- struct{}{}:
		return p.pop(), nil
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

// tryGet returns nil unless an encoder is free.
func (p *encoders) tryGet() *encoder {
	select {
	case p.inUse <- struct{}{}:
		return p.pop()
	default:
		return nil
	}
}

func (p *encoders) pop() (e *encoder) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if len(p.idle) == 0 {
		return new(encoder)
	}
	last := len(p.idle) - 1
	e = p.idle[last]
	p.idle = slices.Delete(p.idle, last, last+1)
	return e
}

// release ends the use of e, and keeps its buffers if reuse is set.
func (p *encoders) release(e *encoder, reuse bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if reuse && cap(e.buf) <= 2*maxBlocks*blockBytes && cap(e.read) <= 2*blockBytes {
		p.idle = append(p.idle, &encoder{builder: builder{buf: e.buf[:0]}, read: e.read, used: time.Now()})
	}
	<-p.inUse
}

// freeIdle releases the buffers that no upload has used lately. A sync.Pool would drop them between
// two uploads, and allocating one costs more than filling it.
func (p *encoders) freeIdle() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.idle = slices.DeleteFunc(p.idle, func(e *encoder) bool { return time.Since(e.used) > idleInterval })
}

// observe records the duration of a successful upload.
func (p *encoders) observe(d time.Duration) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.slowest = max(d, p.slowest-p.slowest/32)
}

// patience returns after how long an upload counts as hung, and gives its encoder to the next.
func (p *encoders) patience() time.Duration {
	p.mu.Lock()
	defer p.mu.Unlock()
	return max(minPatience, 4*p.slowest)
}
