package replication

import "sync/atomic"

// Ref counts who still needs some buffers: the Core, a connection, the store. The last Release frees them. A nil Ref counts
// nothing.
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
