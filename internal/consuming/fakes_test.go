package consuming

import (
	"context"
	"sync"
	"time"

	"github.com/skeinmq/skein/internal/consuming/clusterview"
	"github.com/skeinmq/skein/internal/consuming/fetch"
	"github.com/skeinmq/skein/internal/consuming/offsets"
	"github.com/skeinmq/skein/internal/core/recordbatch"
	"github.com/skeinmq/skein/internal/core/token"
	"github.com/skeinmq/skein/internal/core/topology"
)

// fakeLead leads everything, unless told otherwise.
type fakeLead struct {
	mu      sync.Mutex
	version topology.Version
	err     error
}

func (f *fakeLead) Lead(token.Token) (topology.Version, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.version, f.err
}

func (f *fakeLead) set(v topology.Version, err error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.version, f.err = v, err
}

// appendFunc makes an Appender of a function; lost is asked whether the outcome of an append stays unknown.
func appendFunc(fn func(context.Context, appendArgs) (topology.Offset, error), lost func() bool) offsets.Appender {
	return funcAppender{fn, lost}
}

type funcAppender struct {
	fn   func(context.Context, appendArgs) (topology.Offset, error)
	lost func() bool
}

func (f funcAppender) AppendIn(ctx context.Context, _ topology.Version, id topology.LogID, _ token.Token, records []recordbatch.Record) (topology.Offset, error) {
	return f.fn(ctx, appendArgs{id, records, f.lost()})
}

// clusterOfOne is a cluster whose only broker leads whatever Leadership reports. It has no peers to call.
type clusterOfOne struct {
	offsets.Leadership
	clusterview.Peers
	fetch.Remote
}

func (c clusterOfOne) Serve(start token.Token) (topology.Version, error) { return c.Lead(start) }

func (c clusterOfOne) Confirm(_ context.Context, start token.Token, _ time.Time) error {
	if _, err := c.Lead(start); err != nil {
		return topology.ErrUnavailable
	}
	return nil
}

func (clusterOfOne) LogStart(context.Context, topology.LogID, token.Token) (topology.Offset, error) {
	return 0, nil
}

func (clusterOfOne) Leader(token.Token) (topology.Ordinal, error) { return 0, nil }

func (clusterOfOne) Replicas() []topology.Ordinal { return []topology.Ordinal{0} }

func (clusterOfOne) HasOnlyCopy(topology.LogID) bool { return true }

func (clusterOfOne) Copies(token.Token) bool { return true }

func (clusterOfOne) Live() []topology.Ordinal { return nil }

func (clusterOfOne) Begin(topology.LogID, token.Token) (topology.Offset, bool) { return 0, true }
