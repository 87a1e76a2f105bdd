package upkeep

import (
	"testing"

	"github.com/skeinmq/skein/internal/core/topology"
)

func TestEstimateTime(t *testing.T) {
	for name, tc := range map[string]struct {
		rate, timeoutMS int64
		want            Drain
		risks           int
	}{
		"limited by hardware":   {1 << 30, 600_000, Drain{512, 600}, 0},
		"limited by drain-rate": {64 << 20, 600_000, Drain{1024, 600}, 1},
		"short timeout":         {1 << 30, 60_000, Drain{512, 60}, 1},
		"settings not reported": {0, 0, Drain{2048, 600}, 1},
	} {
		v := View{Overview: topology.Overview{Size: 4}, Surveys: map[topology.Ordinal]topology.Survey{
			1: {DrainRate: tc.rate}, 3: {DrainTimeoutMS: tc.timeoutMS},
		}}
		p := Plan{Copies: []Copy{{Broker: 1, Bytes: 64 << 30}, {Broker: 2, Bytes: 1 << 30}}}
		if p.EstimateTime(v, 5, 128<<20); p.Drain != nil || p.CopySeconds != 2048 {
			t.Errorf("%s: scaling up takes %d s and drains: %+v", name, p.CopySeconds, p.Drain)
		}
		if p.EstimateTime(v, 3, 128<<20); *p.Drain != tc.want || len(p.Risks) != tc.risks {
			t.Errorf("%s: got %+v with risks %v, want %+v with %d", name, p.Drain, p.Risks, tc.want, tc.risks)
		}
	}
}
