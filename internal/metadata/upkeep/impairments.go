package upkeep

import (
	"cmp"
	"fmt"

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

// firstFit returns the candidate that would lead, or false if all are impaired, fail or lag.
func (v *View) firstFit(candidates []topology.Ordinal) (topology.Ordinal, bool) {
	for _, o := range candidates {
		if cmp.Or(v.checkUnimpaired(o), v.checkReplicates(o), v.checkKeepsUp(o)) == nil {
			return o, true
		}
	}
	return 0, false
}
