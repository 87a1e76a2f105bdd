package upkeep

import (
	"fmt"
	"slices"

	"github.com/skeinmq/skein/internal/core/topology"
)

// impairment returns why a broker is impaired, or nil. Its survey is newer than the overview, but
// only the overview includes what its peers report.
func (v *View) impairment(broker topology.Ordinal) *topology.Impairment {
	if own := v.Surveys[broker].Impaired; own != nil {
		return own
	}
	for _, b := range v.Brokers {
		if b.Ordinal == broker {
			return b.Impaired
		}
	}
	return nil
}

// isStalled reports whether a broker stores nothing, so that no quorum can count on it. A broker
// with any other impairment is a slow but working follower.
func (v *View) isStalled(broker topology.Ordinal) bool {
	impairment := v.impairment(broker)
	return impairment != nil && impairment.Cause == topology.CauseDiskStalled
}

// checkUnimpaired returns an error that names an impaired broker and the cause.
func (v *View) checkUnimpaired(broker topology.Ordinal) error {
	if impairment := v.impairment(broker); impairment != nil {
		return fmt.Errorf("broker %d is impaired (%s)", broker, impairment.Cause)
	}
	return nil
}

// firstUnimpaired returns the candidate that would lead, or false if all are impaired.
func (v *View) firstUnimpaired(candidates []topology.Ordinal) (topology.Ordinal, bool) {
	i := slices.IndexFunc(candidates, func(o topology.Ordinal) bool { return v.impairment(o) == nil })
	if i < 0 {
		return 0, false
	}
	return candidates[i], true
}
