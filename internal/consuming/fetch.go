package consuming

import (
	"context"
	"errors"
	"maps"
	"net/http"
	"net/url"
	"strconv"
	"time"

	"github.com/skeinmq/skein/internal/topology"
)

// fetch sends a repeatable request for up to maxBytes of records to another broker. The caller must
// release a response with status 200.
//
// A long poll cannot reserve memory for the time that it waits, and the HTTP/2 transport buffers a
// body that is left unread. A response that does not fit is therefore discarded, and requested
// again once its size is reserved.
func (s *Service) fetch(ctx context.Context, peer topology.Ordinal, method, path string, q url.Values, accept string, maxBytes int, wait time.Duration) (a relayed, err error) {
	q = maps.Clone(q)
	queueErr := s.proxyMemory.run(ctx, func(mem *reservation) bool {
		if mem.held > 0 {
			wait = 0
			q.Del("wait")
			if q.Has(turnParam) {
				q.Set(turnParam, s.nextTurn())
			}
		}
		q.Set("maxBytes", strconv.Itoa(s.proxyMemory.responseBytes(maxBytes)))
		a, err = s.roundTrip(ctx, peer, method, path, q, accept, nil, wait, mem)
		if err != nil || a.status != http.StatusOK {
			mem.release()
			return !errors.Is(err, errNoMemory)
		}
		mem.resize(len(a.body))
		a.mem = mem
		return true
	})
	if queueErr != nil {
		return relayed{}, queueErr
	}
	return a, err
}

// send sends a request whose response has no records to another broker.
func (s *Service) send(ctx context.Context, peer topology.Ordinal, method, path string, q url.Values, accept string, body []byte, wait time.Duration) (relayed, error) {
	return s.roundTrip(ctx, peer, method, path, q, accept, body, wait, nil)
}

// release frees the memory reserved for a response of fetch.
func (a *relayed) release() { a.mem.release() }
