package httpd

import "sync/atomic"

// Room is what several servers may have open at a time, all together: each connection is a file of the process, and one that has no
// files left cannot write its logs either. A nil Room has no bound. Calls may overlap.
type Room struct {
	most int64
	open atomic.Int64 // <= most, but for a moment
}

// NewRoom makes a Room for so many connections.
func NewRoom(connections int64) *Room { return &Room{most: connections} }

// Take counts one more connection and tells whether there is room for it; if not it counts nothing.
func (r *Room) Take() bool {
	if r == nil {
		return true
	}
	if r.open.Add(1) > r.most {
		r.open.Add(-1)
		return false
	}
	return true
}

// Leave gives back what Take has counted.
func (r *Room) Leave() {
	if r != nil {
		r.open.Add(-1)
	}
}

// Limit returns the lower of most and the size of r.
func (r *Room) Limit(most int64) int64 {
	if r == nil {
		return most
	}
	return min(most, r.most)
}
