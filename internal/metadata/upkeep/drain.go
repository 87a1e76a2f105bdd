package upkeep

import (
	"cmp"
	"fmt"
	"time"

	"github.com/skeinmq/skein/internal/core/topology"
)

// The estimate assumes these defaults for the settings of a broker that does not respond.
const (
	defaultRepairRate   = 32 << 20
	defaultDrainTimeout = 10 * time.Minute
)

// DefaultCopyRate is the assumed speed at which one broker copies data, in bytes per second.
const DefaultCopyRate = 64 << 20

// Drain estimates how long decommissioning brokers must keep running.
type Drain struct {
	Seconds        int64 `json:"seconds"`        // until the slowest receiver has finished
	TimeoutSeconds int64 `json:"timeoutSeconds"` // lowest drain-timeout of the decommissioning brokers
}

// repairRate returns the rate limit of a broker. One that has not started yet is assumed to have the
// settings of the others, without their overrides.
func (v *View) repairRate(broker topology.Ordinal) int64 {
	if own := v.Surveys[broker].Repair; own != nil {
		return own.RateLimit
	}
	for o := range topology.Ordinal(v.Size) {
		if other := v.Surveys[o].Repair; other != nil && !other.Overridden {
			return other.RateLimit
		}
	}
	return defaultRepairRate
}

// EstimateTime completes a plan to scale to n brokers, and adds a risk if a drain would time out.
// copyRate (positive, in bytes per second) is what a broker's disk and network sustain.
func (p *Plan) EstimateTime(v View, n int, copyRate int64) {
	drains := n < v.Size
	p.CopySeconds = 0
	for _, c := range p.Copies {
		limit := v.repairRate(c.Broker)
		if drains {
			limit = cmp.Or(v.Surveys[c.Broker].DrainRate, defaultRepairRate)
		}
		rate := min(copyRate, limit)
		p.CopySeconds = max(p.CopySeconds, (c.Bytes+rate-1)/rate)
	}
	if !drains {
		return
	}
	d := Drain{Seconds: p.CopySeconds}
	for o := topology.Ordinal(n); int(o) < v.Size; o++ {
		seconds := cmp.Or(v.Surveys[o].DrainTimeoutMS, defaultDrainTimeout.Milliseconds()) / 1000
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
