package read

import (
	"context"
	"fmt"
	"sync"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
)

// maxVisitorStreams leaves room for a visitor's tabs and devices, and for connections that have broken
// unnoticed.
const maxVisitorStreams = 32

// visitors divides a principal's streams and reads among the holders of its feed tokens. The pools
// cannot, because all holders act as that principal.
type visitors struct {
	maxStreams        int // of one visitor
	rejected, delayed prometheus.Counter

	mu   sync.Mutex
	open map[visitorKey]*visitor
}

// visitorKey names a feed and not a token, because a visitor can get any number of tokens.
type visitorKey struct {
	principal string
	feed      core.FeedScope
}

// visitor is the open streams of one feed. Nil stands for a stream without a feed token, which has no
// such limits.
type visitor struct {
	set     *visitors
	key     visitorKey
	streams int           // under set.mu
	turn    chan struct{} // holds an element while one of the streams reads
}

// enter counts a stream of c. The caller must call exit on the result.
func (vs *visitors) enter(c core.Caller) (*visitor, error) {
	if c.Feed == nil {
		return nil, nil
	}
	key := visitorKey{c.Principal, *c.Feed}
	vs.mu.Lock()
	defer vs.mu.Unlock()
	v := vs.open[key]
	if v == nil {
		v = &visitor{set: vs, key: key, turn: make(chan struct{}, 1)}
		vs.open[key] = v
	}
	if v.streams == vs.maxStreams {
		vs.rejected.Inc()
		return nil, fmt.Errorf("%w: the key of this feed token has %d open streams at this broker", topology.ErrBusy, v.streams)
	}
	v.streams++
	return v, nil
}

func (v *visitor) exit() {
	if v == nil {
		return
	}
	v.set.mu.Lock()
	defer v.set.mu.Unlock()
	v.streams--
	if v.streams == 0 {
		delete(v.set.open, v.key)
	}
}

// inTurn calls read once no other stream of v is reading. A read by key may scan the whole topic, so a
// visitor could otherwise fill the readers of several brokers. read must wait neither for new records
// nor for a client.
func (v *visitor) inTurn(ctx context.Context, read func() error) error {
	if v == nil {
		return read()
	}
	if len(v.turn) > 0 {
		v.set.delayed.Inc()
	}
	select {
	case v.turn <- struct{}{}:
		defer func() { <-v.turn }()
		return read()
	case <-ctx.Done():
		return ctx.Err()
	}
}
