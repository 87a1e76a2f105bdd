package httpd

import (
	"fmt"

	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
)

// maxVisitorUnits is a visitor's part of its principal's share of Pools.Requests. It is twice the
// streams that a visitor may have, and a small part of the smallest pool.
const maxVisitorUnits = 64

// visitor is whoever holds the feed tokens for one key. All visitors act as the tokens' creator, so
// the pools cannot tell them apart.
type visitor struct {
	principal string
	feed      core.FeedScope
}

// visit is a request with a feed token.
type visit struct {
	visitor visitor
	units   int64 // of Pools.Requests
}

var errTooManyVisits = fmt.Errorf("%w: the key of this feed token has too many requests in progress", topology.ErrBusy)

// beginVisit counts the request toward its visitor's limit, and protects its connection until endVisit.
func (w *response) beginVisit(v visit) error {
	if !w.server.tryAddVisit(v) {
		if w.pools.Requests != nil {
			w.pools.Requests.CountRejection()
		}
		return errTooManyVisits
	}
	w.visit = &v
	w.pending.beginVisit()
	return nil
}

func (w *response) endVisit() {
	if w.visit != nil {
		w.pending.endVisit()
		w.server.removeVisit(*w.visit)
	}
}

func (s *Server) tryAddVisit(v visit) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.visitors[v.visitor]+v.units > maxVisitorUnits {
		return false
	}
	s.visitors[v.visitor] += v.units
	return true
}

func (s *Server) removeVisit(v visit) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.visitors[v.visitor] -= v.units
	if s.visitors[v.visitor] == 0 {
		delete(s.visitors, v.visitor)
	}
}
