package committed

import "time"

// Report is what a leader reports about one of its partitions.
type Report struct {
	Bounds
	Size *Size // nil if the leader is still copying records, or is of release 0.6.0 or earlier
}

// Size describes a complete copy of a partition.
type Size struct {
	Bytes    int64     `json:"bytes,omitempty"`
	Segments int       `json:"segments,omitempty"`
	Oldest   time.Time `json:"oldest,omitzero"` // append times
	Newest   time.Time `json:"newest,omitzero"`
}
