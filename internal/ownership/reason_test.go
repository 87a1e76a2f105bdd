package ownership

import (
	"testing"

	"github.com/prometheus/client_golang/prometheus/testutil"
	"github.com/skeinmq/skein/internal/core/topology"
)

// The names are stored and are labels of a released metric, so they are spelled out here.
func TestDecisionsAreCountedByReason(t *testing.T) {
	labels := map[string]string{"no quorum for a lease": "lost", "cannot write: disk": "lost"}
	for _, name := range []string{
		"genesis", "failover", "restart", "goodbye", "new disk", "finish", "catch-up",
		"return", "replicas", "drain", "split", "join", "recover", "power loss",
	} {
		labels[name] = name
	}
	for stored, label := range labels {
		m := newMetrics(nil)
		m.decided(&topology.Decision{Next: []topology.Generation{{Reason: stored}}})
		if got := testutil.ToFloat64(m.decisions.WithLabelValues(label)); got != 1 {
			t.Errorf("the reason %q is counted %v times as %q, want once", stored, got, label)
		}
	}
}
