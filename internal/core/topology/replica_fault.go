package topology

import "time"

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
