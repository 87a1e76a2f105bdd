package topology

import "github.com/google/uuid"

// Overview is a cluster as the broker sees it that is asked: what of the answer of GET /v1/cluster those need who check it.
type Overview struct {
	Size   int           `json:"size"`
	Epoch  int64         `json:"epoch"`
	Waits  string        `json:"waits,omitempty"` // for whom, until the cluster has begun (O11)
	Ranges []RangeStatus `json:"ranges"`

	Brokers       []BrokerStatus `json:"brokers"`
	FeatureLevels FeatureLevels  `json:"featureLevels"`

	// StaleList says why Size may be out of date. It is set only if the request asked for that check.
	StaleList string `json:"staleList,omitempty"`
}

// Survey is what one broker tells of itself to those who check a cluster: BrokerStatus with the ranges as this broker knows
// them, and which cluster it believes to be in.
type Survey struct {
	BrokerStatus
	Cluster uuid.UUID `json:"clusterId"`
	Size    int       `json:"size"` // N and its epoch (R4)
	Epoch   int64     `json:"epoch"`

	DrainRate      int64 `json:"drainRate,omitempty"` // bytes per second
	DrainTimeoutMS int64 `json:"drainTimeoutMs,omitempty"`

	Settings map[string]string `json:"settings,omitempty"` // those that all brokers must share, by name
	Kafka    KafkaAddresses    `json:"kafka,omitzero"`
}

// Holding is what one broker holds of a log.
type Holding struct {
	Log           LogID  `json:"log"`
	Name          string `json:"name"`                // of the topic
	Positions     bool   `json:"positions,omitempty"` // the log is the companion of the topic, with the positions of its groups
	Layout        Layout `json:"partitions"`
	Start         Offset `json:"start"`
	End           Offset `json:"end"`
	HighWatermark Offset `json:"highWatermark"`
	Bytes         int64  `json:"bytes"`
	Lacks         int64  `json:"lacks"` // records from Start to End that are not on this disk, or damaged

	// Expired is the part of Bytes that is kept only for consumer groups, and goes when space is low.
	Expired int64 `json:"expired,omitempty"`

	// Recent counts the records that were appended within RateWindow. Unless it is 0, TopicPartitions is
	// the topic's partition count. Internal logs have neither.
	Recent          int64 `json:"recent,omitempty"`
	TopicPartitions int   `json:"topicPartitions,omitempty"`

	// Decided holds the log's bounds at the last change of leader, if this broker is a replica. It
	// reveals a tail that every replica has lost.
	Decided OffsetSpan `json:"decided,omitzero"`
}

// LogEnd is what the holder knows of where the log ends, for a decision.
func (h *Holding) LogEnd() LogEnd {
	return LogEnd{Log: h.Log, Layout: h.Layout, Start: h.Start, End: max(h.End, h.HighWatermark)}
}

// Holdings is one page of what a broker holds, by topic id and partition.
type Holdings struct {
	Logs []Holding `json:"logs"`
	More bool      `json:"more"` // ask again, after the last of them
}

// Sum compares a part of a log between replicas without moving it. Sums of parts that follow each other add up to that of the
// whole, wherever they were cut.
type Sum struct {
	From    Offset       `json:"from"`       // as asked, or the start of the log where that is higher (P9)
	To      Offset       `json:"to"`         // up to here; below what was asked when the bound of bytes or the end of the log came first
	Records int64        `json:"records"`    // that are there, whole batches
	Bytes   int64        `json:"bytes"`      // of them
	Sum     uint64       `json:"sum,string"` // of the batches that are there
	Lacks   []OffsetSpan `json:"lacks"`      // what is not there, or damaged

	// Below Compaction.Target, sums are comparable only between replicas in the same finished state.
	Compaction Compaction `json:"compaction,omitzero"`
}

// OffsetSpan is the offsets from From up to To, without To.
type OffsetSpan struct {
	From Offset `json:"from"`
	To   Offset `json:"to"`
}
