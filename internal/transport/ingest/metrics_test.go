package ingest

import (
	"fmt"
	"testing"

	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
)

// The alert on rejected writes covers "busy", which must therefore mean a fault of the broker.
func TestExceededQuotaIsNotBusy(t *testing.T) {
	for want, err := range map[string]error{"throttled": &core.Throttled{Limit: "produce quota"}, "busy": topology.ErrBusy} {
		if got := outcomeNames[OutcomeOf(fmt.Errorf("append: %w", err))]; got != want {
			t.Errorf("%v: outcome %q, want %q", err, got, want)
		}
	}
}
