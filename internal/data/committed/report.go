package committed

import (
	"time"

	"github.com/skeinmq/skein/internal/core/topology"
)

// Report is what a leader reports about one of its partitions.
type Report struct {
	Bounds
	Size *Size // nil if the leader is still copying records

	Backlogs map[topology.Offset]Backlog // those that were requested, if the leader could measure them
}

// Backlog describes the records of a partition from some offset on. The zero value means unknown.
type Backlog struct {
	Bytes int64 `json:"bytes"`
	Since int64 `json:"since"` // append time of the first, in Unix ms
}

// Size describes a complete copy of a partition.
type Size struct {
	Bytes    int64     `json:"bytes,omitempty"`
	Segments int       `json:"segments,omitempty"`
	Oldest   time.Time `json:"oldest,omitzero"` // append times
	Newest   time.Time `json:"newest,omitzero"`
}
