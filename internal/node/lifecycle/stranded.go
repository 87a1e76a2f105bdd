package lifecycle

import (
	"fmt"
	"slices"
	"strings"

	"github.com/google/uuid"

	"github.com/skeinmq/skein/internal/core/topology"
)

// StrandedTrouble tells an operator which volumes to keep after a drain was cut off. needed lists the
// removed brokers that may hold the records, most likely first. statefulSet is "" outside Kubernetes.
func StrandedTrouble(statefulSet string, needed []topology.Ordinal, history []topology.Generation) topology.Trouble {
	var volumes, disks []string
	for _, o := range slices.Sorted(slices.Values(needed)) {
		volume := fmt.Sprintf("the data directory of broker %d", o)
		if statefulSet != "" {
			volume = fmt.Sprintf("the volume data-%s-%d", statefulSet, o)
		}
		volumes = append(volumes, volume)
		if disk, ok := lastDisk(o, history); ok {
			disks = append(disks, fmt.Sprintf("--lost %d=%s", o, disk))
		}
	}
	resume := fmt.Sprintf("Start broker %d again to resume its drain.", needed[0])
	if statefulSet != "" {
		resume = fmt.Sprintf("Scale to %d brokers, and check the status, which may then name a higher count. Once 'broker cluster verify' passes, scale down again.", needed[0]+1)
	}
	return topology.Trouble{
		What: "it lacks records that no running broker has, as after a drain that was cut off; keep " + strings.Join(volumes, ", "),
		Do: fmt.Sprintf("%s Consumers wait for those records. If the disks are gone, run 'broker cluster recover %s'.",
			resume, strings.Join(disks, " ")),
		Fails: topology.WorkReads,
	}
}

// lastDisk returns the disk with which a broker was last a replica.
func lastDisk(o topology.Ordinal, history []topology.Generation) (uuid.UUID, bool) {
	for _, g := range slices.Backward(history) {
		if r, ok := g.Replica(o); ok {
			return r.Disk, true
		}
	}
	return uuid.Nil, false
}
