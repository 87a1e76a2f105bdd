package topology

// The bounds of a repair rate, in bytes per second.
const (
	MinRepairRate = 1 << 10
	MaxRepairRate = 1 << 40 // in effect unlimited
)

// The reasons for which repair waits.
const (
	RepairWaitsForSpace  = "free disk space"
	RepairWaitsForSource = "a replica that can supply the records"
	RepairWaitsForDisk   = "a disk that accepts writes"
)

// LossAdvice tells an operator what RepairStatus.LostOffsets means.
const LossAdvice = "Any records at those offsets are lost, and consumers skip them. 'broker cluster verify' names the partitions."

// RepairStatus is the progress of a broker in copying the records that its replicas lack (P6).
type RepairStatus struct {
	MissingRecords int64  `json:"missingRecords"`
	MissingBytes   int64  `json:"missingBytes"`   // estimated; -1 if unknown
	CopiedBytes    int64  `json:"copiedBytes"`    // since the broker last lacked nothing, or started
	BytesPerSecond int64  `json:"bytesPerSecond"` // recently achieved
	SecondsLeft    int64  `json:"secondsLeft"`    // at that speed; -1 if unknown
	Waits          string `json:"waits,omitempty"`

	// Incomplete means that some logs have not been checked yet, so more records may be missing.
	Incomplete bool `json:"incomplete,omitempty"`
	// LostOffsets counts the retained offsets that no broker can supply (P4). They are not missing.
	LostOffsets int64 `json:"lostOffsets,omitempty"`

	RateLimit  int64 `json:"rateLimit"`            // bytes per second
	Overridden bool  `json:"overridden,omitempty"` // RateLimit was set at run time

	AvailableBytes int64 `json:"availableBytes"` // free disk space outside the reserve
}

// RepairRateChange lists the brokers that confirmed a new repair rate, and the others.
type RepairRateChange struct {
	Confirmed   []Ordinal `json:"confirmed"`
	Unconfirmed []Ordinal `json:"unconfirmed"`
}

// RepairHeadroom returns the free bytes, beyond the reserve, that a copy leaves to producers. It is
// a fortieth of the disk, but no more than the copy itself, so that a nearly full broker still makes
// small repairs.
func RepairHeadroom(diskBytes, copyBytes int64) int64 { return min(diskBytes/40, copyBytes) }

// RepairShortfall returns by how many bytes a copy and its headroom exceed the available space.
func RepairShortfall(diskBytes, availableBytes, copyBytes int64) int64 {
	return max(0, copyBytes+RepairHeadroom(diskBytes, copyBytes)-availableBytes)
}
