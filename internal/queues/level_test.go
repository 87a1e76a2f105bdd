package queues

import (
	"errors"
	"testing"

	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/manifest"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/queues/catalog"
)

// A broker of level 8 would run every job of such a queue, in any order.
func TestOrderingLatestNeedsLevel9(t *testing.T) {
	co := &Coordinator{peers: &peers{cfg: Config{FeatureLevel: func() topology.FeatureLevel { return topology.BaseLevel }}}}
	queue := topology.Queue{Name: "q", QueueSettings: topology.DefaultQueueSettings("q", false)}
	queue.Ordering = topology.OrderingLatest
	ensure := core.QueueChange{Name: "q", Mode: core.QueueEnsure}
	declare := ensure
	declare.Settings = []byte(`{"ordering":"latest"}`)

	errs := map[string]error{}
	_, errs["a request"] = co.plan(t.Context(), nil, 1, &changeRequest{QueueChange: declare})
	_, errs["a restore"] = co.plan(t.Context(), nil, 1, &changeRequest{QueueChange: ensure, Restore: &queue})
	link := replaceRequest{Name: "q", Want: &manifest.Queue{Queue: queue}}
	_, errs["a link"] = (&Standby{co: co}).planReplacement(t.Context(), &catalog.Definition{Deleted: true}, 1, link)
	for source, err := range errs {
		if !errors.Is(err, topology.ErrConflict) {
			t.Errorf("%s: got %v, want a conflict", source, err)
		}
	}
}
