package upkeep

import (
	"cmp"
	"fmt"
	"time"

	"github.com/skeinmq/skein/internal/core/topology"
)

// Brokers that predate drain-rate report no drain settings. They drain at repair-rate, so the
// estimate uses their defaults.
const (
	legacyDrainRate    = 32 << 20
	legacyDrainTimeout = 10 * time.Minute
)

// DefaultCopyRate is the assumed speed at which one broker copies data, in bytes per second.
const DefaultCopyRate = 64 << 20

// Drain estimates how long decommissioning brokers must keep running.
type Drain struct {
	Seconds        int64 `json:"seconds"`        // until the slowest receiver has finished
	TimeoutSeconds int64 `json:"timeoutSeconds"` // lowest drain-timeout of the decommissioning brokers
}

// EstimateDrain completes a plan to scale down to n brokers, and adds a risk if the drain would
// time out. copyRate (positive, in bytes per second) is what a broker's disk and network sustain.
func (p *Plan) EstimateDrain(v View, n int, copyRate int64) {
	if n >= v.Size {
		return
	}
	var d Drain
	for _, c := range p.Copies {
		rate := min(copyRate, cmp.Or(v.Surveys[c.Broker].DrainRate, legacyDrainRate))
		d.Seconds = max(d.Seconds, (c.Bytes+rate-1)/rate)
	}
	for o := topology.Ordinal(n); int(o) < v.Size; o++ {
		seconds := cmp.Or(v.Surveys[o].DrainTimeoutMS, legacyDrainTimeout.Milliseconds()) / 1000
		d.TimeoutSeconds = min(seconds, cmp.Or(d.TimeoutSeconds, seconds))
	}
	p.Drain = &d
	if d.Seconds > d.TimeoutSeconds {
		p.Risks = append(p.Risks, Risk{Where: "cluster", What: fmt.Sprintf(
			"the grace period is too short: draining takes about %ds, but drain-timeout is %ds; "+
				"raise it (drainSeconds in the Helm chart) and restart the brokers before scaling down",
			d.Seconds, d.TimeoutSeconds)})
	}
}
