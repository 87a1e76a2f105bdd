package admin

import (
	"fmt"
	"slices"
	"strings"

	"github.com/skeinmq/skein/internal/core/topology"
)

// markIfStalled reports a range as waiting if stalled disks leave it without a quorum. Its leader
// cannot tell, because a stalled broker that has not withdrawn still responds to heartbeats (O22).
func markIfStalled(r *topology.RangeStatus, brokers []topology.BrokerStatus) {
	var missing []string
	stalled := false
	for _, replica := range r.Generation.Replicas {
		i := slices.IndexFunc(brokers, func(b topology.BrokerStatus) bool { return b.Ordinal == replica.Ordinal })
		switch {
		case i >= 0 && brokers[i].Impaired != nil && brokers[i].Impaired.Cause == topology.CauseDiskStalled:
			stalled = true
			missing = append(missing, fmt.Sprintf("broker %d: its disk has stalled", replica.Ordinal))
		case i < 0 || brokers[i].Run == nil: // it did not respond
			missing = append(missing, fmt.Sprintf("broker %d: down", replica.Ordinal))
		}
	}
	replicas := len(r.Generation.Replicas)
	if stalled && replicas-len(missing) < topology.Majority(replicas) {
		r.State = topology.RangeWaiting
		r.Waits = strings.Join(missing, "; ")
	}
}
