package consuming

import (
	"errors"
	"testing"

	"github.com/skeinmq/skein/internal/core/topology"
)

// An older broker rejects all settings of a partition if one group has such a dead-letter topic.
func TestDoubleUnderscoreRequiresLevel4(t *testing.T) {
	w := newTestBroker(t, func(c *testConfig) { c.FeatureLevel = func() topology.FeatureLevel { return topology.Level3 } })
	if _, err := w.s.Admin.PatchGroup(t.Context(), "g", []byte(`{"deadLetterTopic":"__dead"}`)); !errors.Is(err, topology.ErrConflict) {
		t.Errorf("dead-letter topic: %v", err)
	}
	var r registration
	r.ID, r.Group, r.Topics = "c", "g", []string{"__heartbeat"}
	if _, err := w.s.registrar.register(t.Context(), r); !errors.Is(err, topology.ErrConflict) {
		t.Errorf("subscription: %v", err)
	}
}
