package topology

import (
	"fmt"
	"time"
)

// ReplicaFaultCause is the way in which a follower does not keep up with its leader.
type ReplicaFaultCause string

const (
	FaultFailing ReplicaFaultCause = "failing" // it rejects records, because its writes fail
	FaultLagging ReplicaFaultCause = "lagging" // it stores records long after they are committed
)

// ReplicaFault is a leader's evidence that a follower does not store what it is sent (P22).
type ReplicaFault struct {
	Cause   ReplicaFaultCause `json:"cause"`
	Detail  string            `json:"detail"` // the latest observation, for operators
	Since   time.Time         `json:"since"`
	Lasting bool              `json:"lasting,omitempty"` // it is more than one brief stall
}

// FaultyFollower is the part of a ReplicaFault that ownership acts on (O24).
type FaultyFollower struct {
	Ordinal Ordinal `json:"ordinal"`
	Lasting bool    `json:"lasting,omitempty"`
}

// Trouble describes the fault as a trouble of the follower.
func (f *ReplicaFault) Trouble(leader Ordinal) Trouble {
	return Trouble{
		What:  fmt.Sprintf("it does not keep up with broker %d: %s", leader, f.Detail),
		Do:    "Check its disk, its log and the bandwidth of its network. It gets ranges again once it keeps up.",
		Fails: WorkReplication,
	}
}
