package replication

import (
	"sync"
	"sync/atomic"
)

// Ref counts the holders of some buffers: the Core, a connection, the store. The last Release frees
// the buffers. A nil Ref counts nothing.
type Ref struct {
	holders atomic.Int32
	free    func()
}

// Retain adds a holder. The caller holds r.
func (r *Ref) Retain() {
	if r != nil {
		r.holders.Add(1)
	}
}

// Release ends one hold.
func (r *Ref) Release() {
	if r == nil {
		return
	}
	switch n := r.holders.Add(-1); {
	case n < 0:
		panic("replication: negative buffer reference count")
	case n == 0 && r.free != nil:
		r.free()
	}
}

// arena lends values until n is reset to 0.
type arena[T any] struct {
	all []*T
	n   int
}

func (a *arena[T]) take() *T {
	if a.n == len(a.all) {
		a.all = append(a.all, new(T))
	}
	a.n++
	return a.all[a.n-1]
}

// freeList holds values for reuse in later Steps.
type freeList[T any] []*T

func (l *freeList[T]) take() *T {
	n := len(*l) - 1
	if n < 0 {
		return new(T)
	}
	v := (*l)[n]
	*l = (*l)[:n]
	return v
}

// pool is a sync.Pool of *T.
type pool[T any] struct{ sync.Pool }

// take returns a pooled value, or a new one that setup has initialized.
func (p *pool[T]) take(setup func(*T)) *T {
	v, ok := p.Get().(*T)
	if !ok {
		v = new(T)
		setup(v)
	}
	return v
}
