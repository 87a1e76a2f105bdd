package topology

import "github.com/google/uuid"

// BrokerInfo is what a broker says of itself when it meets another, and what is known of it afterwards.
type BrokerInfo struct {
	Ordinal   Ordinal   `json:"ordinal"`
	Host      string    `json:"host,omitempty"`
	Cluster   uuid.UUID `json:"cluster"`   // zero before genesis is known (O11)
	Disk      uuid.UUID `json:"disk"`      // O12
	Run       uuid.UUID `json:"run"`       // O15
	Start     uint64    `json:"start"`     // number of this start of the disk: only grows (O12)
	Size      int       `json:"size"`      // N as the broker sees it (R4)
	Epoch     int64     `json:"epoch"`     // of Size
	New       bool      `json:"new"`       // its database never promised, accepted or heard anything (O11)
	Version   string    `json:"version"`   // of the program
	ReadyFrom int64     `json:"readyFrom"` // when the process started, ms since the epoch

	Levels FeatureLevels `json:"levels,omitzero"`

	Zone  string         `json:"zone,omitempty"` // R7
	Kafka KafkaAddresses `json:"kafka,omitzero"`
	// KafkaInterim replaces the host of Kafka[0] for a while after ReadyFrom; see kube.InterimPeriod.
	KafkaInterim string `json:"kafkaInterim,omitempty"`
}

// KafkaAddresses holds the advertised HOST:PORT of the internal and the external Kafka listener, or
// "" for one that is off.
type KafkaAddresses [2]string

// BrokerZone is the zone that a broker last reported (R7).
type BrokerZone struct {
	Ordinal Ordinal `json:"ordinal"`
	Zone    string  `json:"zone"`
	Started int64   `json:"started"` // ReadyFrom of the incarnation that reported it
}

// TopicDataID names the span of a log: who asks for records or ends says of which generation.
type TopicDataID struct {
	Log        LogID        `json:"log"`
	Layout     Layout       `json:"partitions"`
	Generation GenerationID `json:"generation"`
}
