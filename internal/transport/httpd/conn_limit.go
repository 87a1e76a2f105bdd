package httpd

import "sync/atomic"

// ConnLimit bounds the open connections of several servers, so that the process keeps file
// descriptors for its logs. A nil ConnLimit has no bound. It is safe for concurrent use.
type ConnLimit struct {
	most  int64
	open  atomic.Int64 // <= most, but for a moment
	whole *ConnLimit   // that this is a part of, or nil
}

// NewConnLimit returns a limit of the given number of connections.
func NewConnLimit(connections int64) *ConnLimit { return &ConnLimit{most: connections} }

// Part returns a further limit for one server, whose connections also count against r.
func (r *ConnLimit) Part(connections int) *ConnLimit {
	return &ConnLimit{most: int64(connections), whole: r}
}

// Take counts one more connection, or returns false if the limit is reached.
func (r *ConnLimit) Take() bool {
	if r == nil {
		return true
	}
	open := r.open.Add(1)
	isTaken := open <= r.most && r.whole.Take()
	if !isTaken {
		r.open.Add(-1)
	}
	return isTaken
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
