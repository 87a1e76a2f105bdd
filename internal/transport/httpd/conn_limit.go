package httpd

import "sync/atomic"

// ConnLimit bounds the open connections of several servers, so that the process keeps file
// descriptors for its logs. A nil ConnLimit has no bound. It is safe for concurrent use.
type ConnLimit struct {
	most  int64
	open  atomic.Int64 // <= most, but for a moment
	whole *ConnLimit   // that this is a part of, or nil

	displaceable displaceableConns // including those of the parts
}

// NewConnLimit returns a limit of the given number of connections.
func NewConnLimit(connections int64) *ConnLimit { return &ConnLimit{most: connections} }

// Part returns a further limit for one server, whose connections also count against r.
func (r *ConnLimit) Part(connections int) *ConnLimit {
	return &ConnLimit{most: int64(connections), whole: r}
}

// Take counts one more connection, or returns false if the limit is reached.
func (r *ConnLimit) Take() bool { return r.take() == nil }

// take is Take, but returns the limit that is reached.
func (r *ConnLimit) take() (reached *ConnLimit) {
	if r == nil {
		return nil
	}
	reached = r
	if r.open.Add(1) <= r.most {
		reached = r.whole.take()
	}
	if reached != nil {
		r.open.Add(-1)
	}
	return reached
}

// Leave gives back what Take has counted.
func (r *ConnLimit) Leave() {
	if r != nil {
		r.open.Add(-1)
		r.whole.Leave()
	}
}

// Limit returns the lower of most and the size of r.
func (r *ConnLimit) Limit(most int64) int64 {
	if r == nil {
		return most
	}
	return min(most, r.most)
}
