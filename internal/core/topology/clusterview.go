package topology

import (
	"slices"
	"time"

	"github.com/google/uuid"
)

// BrokerStatus is what a broker tells of itself to those who look at the cluster.
type BrokerStatus struct {
	Ordinal  Ordinal        `json:"ordinal"`
	Host     string         `json:"host"`
	Zone     string         `json:"zone,omitempty"`
	Ready    bool           `json:"ready"`
	Reasons  []string       `json:"reasons"`           // why it is not ready
	Leaving  bool           `json:"leaving,omitempty"` // the cluster has fewer brokers now: others take its ranges over (O10)
	Troubles []Trouble      `json:"troubles,omitempty"`
	Version  string         `json:"version,omitempty"`
	Disk     *uuid.UUID     `json:"disk,omitempty"` // O12
	Run      *uuid.UUID     `json:"run,omitempty"`  // O15
	Started  time.Time      `json:"started,omitzero"`
	Ports    map[string]int `json:"ports,omitempty"`
	Ranges   []RangeStatus  `json:"ranges,omitempty"` // of the ring, as this broker knows them

	// FormerDisks lists the ids that Disk had before power losses (O21).
	FormerDisks []uuid.UUID `json:"formerDisks,omitempty"`
	// StopRequested is set from the stop signal on. A broker that postpones its shutdown stays ready.
	StopRequested bool `json:"stopRequested,omitempty"`
	// Usage is nil for a broker that is unreachable or too old to report it.
	Usage *BrokerUsage `json:"usage,omitempty"`
	// Repair is nil in the same cases.
	Repair *RepairStatus `json:"repair,omitempty"`

	// Impaired is nil for a healthy broker (O22).
	Impaired *Impairment `json:"impaired,omitempty"`
	// Stalling is set while a broker stalls without being impaired, so that its ranges stay. The stall
	// is excused, or cannot be compared with its neighbors (O22).
	Stalling *Impairment `json:"stalling,omitempty"`
	// ImpairedPeers is this broker's view of the others. The cluster status merges it into Impaired.
	ImpairedPeers map[Ordinal]Impairment `json:"impairedPeers,omitempty"`
}

// BrokerUsage is a broker's disk usage, and the writes that it has committed since it started.
type BrokerUsage struct {
	ProducedRecords int64 `json:"producedRecords"`
	ProducedBytes   int64 `json:"producedBytes"`
	StoredBytes     int64 `json:"storedBytes"` // in segments
	DiskBytes       int64 `json:"diskBytes"`   // size of the file system
	FreeBytes       int64 `json:"freeBytes"`
}

// RateWindow is the period that TopicUsage.Recent covers.
const RateWindow = time.Minute

// TopicUsage sums up the partitions of a topic that one broker leads.
type TopicUsage struct {
	Partitions int   `json:"partitions"`
	Records    int64 `json:"records"`
	Bytes      int64 `json:"bytes"`  // on its disk
	Recent     int64 `json:"recent"` // records appended within RateWindow
}

// Trouble is what somebody should see to, also where the broker is ready.
type Trouble struct {
	What string   `json:"what"`
	Do   string   `json:"do"`
	Peer *Ordinal `json:"peer,omitempty"` // the broker that it has to do with

	// RelayedPeer is a broker that this one reaches only through a relay (O23).
	RelayedPeer *Ordinal `json:"relayedPeer,omitempty"`
	// Fails is empty if the broker does all its work despite the trouble.
	Fails Work `json:"fails,omitempty"`
}

// Work is a part of a broker's work that can fail.
type Work string

const (
	WorkWrites  Work = "writes"  // storing records (O19)
	WorkReads   Work = "reads"   // reading stored records
	WorkPeers   Work = "peers"   // connecting to Trouble.Peer, or without one to any broker
	WorkClients Work = "clients" // accepting clients' connections

	// WorkTopics is accepting records for the topics that fill its disk. The broker still stores and
	// replicates the others, so unlike WorkWrites this does not count against a quorum.
	WorkTopics Work = "topics"

	// WorkReplication is storing what its leaders send it (P22). Only they can tell, so it appears in the
	// cluster status, but not in a broker's own.
	WorkReplication Work = "replication"
)

// IsFailing reports whether any of the broker's work fails. A failure with one peer does not count,
// because both ends report it and the fault may be the other's.
func (b BrokerStatus) IsFailing() bool {
	return slices.ContainsFunc(b.Troubles, func(t Trouble) bool { return t.Fails != "" && t.Peer == nil })
}

// Failure returns the trouble for which a kind of work fails on this broker as a whole.
func (b BrokerStatus) Failure(work Work) (Trouble, bool) {
	for _, t := range b.Troubles {
		if t.Fails == work && t.Peer == nil {
			return t, true
		}
	}
	return Trouble{}, false
}

// States of a range.
const (
	RangeOpen    = "open"    // its leader takes writes
	RangeBetween = "between" // its generation is sealed or being closed: writes are held
	RangeWaiting = "waiting" // nobody can lead it now: Waits tells for whom
)

// RangeStatus is a range of the ring: who leads it, since when, why, and how its replicas stand.
type RangeStatus struct {
	Generation Generation      `json:"generation"` // the latest that is known
	State      string          `json:"state"`
	Waits      string          `json:"waits,omitempty"` // for whom or what, in words
	Replicas   []ReplicaStatus `json:"replicas"`        // as the leader sees them; empty where that is not known

	// PowerLoss is when the range last resumed after a power loss that may have lost records (O21).
	PowerLoss time.Time `json:"powerLoss,omitzero"`
}

// ReplicaStatus is how a replica of a generation stands.
type ReplicaStatus struct {
	Ordinal    Ordinal   `json:"ordinal"`
	Disk       uuid.UUID `json:"disk"`
	Role       string    `json:"role"` // leader or follower
	Connected  bool      `json:"connected"`
	InStep     bool      `json:"inStep"`     // it gets records as they are written, and nothing is missing in this generation
	LagRecords int64     `json:"lagRecords"` // written in this generation by the leader, not confirmed by the replica
	LagBytes   int64     `json:"lagBytes"`
	Missing    int64     `json:"missing"` // records of earlier generations that it still has to fetch (P6), as it says itself; -1: not known
	LastHeard  time.Time `json:"lastHeard,omitzero"`

	// Fault is nil unless the leader has evidence that this follower does not keep up (P22).
	Fault *ReplicaFault `json:"fault,omitempty"`
}
