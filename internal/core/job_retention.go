package core

import (
	"time"

	"github.com/skeinmq/skein/internal/core/topology"
)

// TopicRetention says what unfinished jobs keep of a topic (Q10). Sizes are of one replica, and include
// archived records.
type TopicRetention struct {
	Topic           string `json:"topic"`
	RetainUnsettled bool   `json:"retainUnsettled"`      // retention waits for jobs, by the setting or by default
	LimitBytes      int64  `json:"limitBytes,omitempty"` // retentionBytes, if it rejects producers instead of deleting
	HeldBytes
	// DeadBytes precede the held ones, and are kept for jobs that have died within the retention.
	DeadBytes int64 `json:"deadBytes"`
	// Queues are those that hold any bytes, largest first.
	Queues []QueueRetention `json:"queues"`
	// UnreportedPartitions are missing from the sizes, because their leaders did not respond.
	UnreportedPartitions int `json:"unreportedPartitions"`
}

// HeldBytes is the size of some partitions from their oldest unfinished jobs on.
type HeldBytes struct {
	Bytes   int64 `json:"heldBytes"`
	Largest int64 `json:"largestPartitionBytes"`
}

// Add includes further partitions.
func (h *HeldBytes) Add(o HeldBytes) {
	h.Bytes += o.Bytes
	h.Largest = max(h.Largest, o.Largest)
}

// QueueRetention is what one queue keeps of a topic.
type QueueRetention struct {
	Queue string `json:"queue,omitempty"` // empty if the caller may not see it
	HeldBytes
	// Job is the oldest unfinished one in the largest partition. State is empty if it was not read.
	Job   string              `json:"job"`
	State topology.QueueState `json:"state,omitempty"`
	Due   time.Time           `json:"due,omitzero"`
}
