package node

import (
	"errors"
	"strings"
	"testing"

	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/ownership"
)

func TestReadinessAfterAPowerLoss(t *testing.T) {
	waiting := ownership.RangeInfo{Waits: "broker 1: restarted after a power loss; broker 2: down"}
	var w quorumWatch
	for _, step := range []struct {
		name             string
		ranges           []ownership.RangeInfo
		laterPods, ready bool
	}{
		{"no range can serve", []ownership.RangeInfo{waiting, waiting}, false, false},
		{"the missing pod starts only after this one is ready", []ownership.RangeInfo{waiting, waiting}, true, true},
		{"one range serves", []ownership.RangeInfo{waiting, {}}, false, true},
		{"the quorum is lost again", []ownership.RangeInfo{waiting, waiting}, true, false},
	} {
		_, err := w.checkRanges(step.ranges, func() bool { return step.laterPods })
		if (err == nil) != step.ready || err != nil && !(errors.Is(err, topology.ErrUnavailable) && strings.Contains(err.Error(), waiting.Waits)) {
			t.Errorf("%s: got %v, want ready: %v", step.name, err, step.ready)
		}
	}
}
