package topology

import (
	"slices"

	"github.com/google/uuid"
	"github.com/skeinmq/skein/internal/core/token"
)

// Ordinal is the number of a broker, 0..N-1, from the name of its pod or its place in the static list. It is an
// identity, not a place on the ring.
type Ordinal int

// Brokers returns the ordinals of a cluster of the given size together with others, sorted and each once.
func Brokers(size int, others ...[]Ordinal) []Ordinal {
	list := slices.Concat(others...)
	for o := range Ordinal(size) {
		list = append(list, o)
	}
	slices.Sort(list)
	return slices.Compact(list)
}

// Version numbers the generations of a token and is the leader epoch of what is written in them (O16). The first is 1.
type Version uint32

// Offset counts the records of a log, from 0. A log end offset is that of the record written next.
type Offset int64

// Partition numbers the equal parts a topic is cut into, from 0.
type Partition int32

// LogID names a log: one partition of one topic. The topic is named by id, so a re-created topic shares nothing with
// the old one (T3).
type LogID struct {
	Topic     uuid.UUID `json:"topic"`
	Partition Partition `json:"partition"`
}

// positionsSpace is the name space of the ids of positions logs.
var positionsSpace = uuid.MustParse("6f4e7a0c-3f0e-5d43-9d2c-5a1f4c0b7e11")

// PositionsTopic is the id of the companion log of a topic, which has the same partitions and holds the committed
// positions of its consumer groups (docs/internals/groups.md). It is derived, so no record needs to name it.
func PositionsTopic(topic uuid.UUID) uuid.UUID { return uuid.NewSHA1(positionsSpace, topic[:]) }

// Positions is the companion log of l.
func (l LogID) Positions() LogID {
	return LogID{Topic: PositionsTopic(l.Topic), Partition: l.Partition}
}

// ProducersTopic returns the ID of the logs that hold snapshots of a topic's producer state.
func ProducersTopic(topic uuid.UUID) uuid.UUID { return uuid.NewSHA1(topic, []byte("producers")) }

// Producers returns the log that holds snapshots of l's producer state.
func (l LogID) Producers() LogID {
	return LogID{Topic: ProducersTopic(l.Topic), Partition: l.Partition}
}

// TxnIndexTopic returns the ID of the logs that hold checkpoints of a topic's transaction state.
func TxnIndexTopic(topic uuid.UUID) uuid.UUID { return uuid.NewSHA1(topic, []byte("txn-index")) }

// TxnIndex returns the log that holds checkpoints of l's transaction state.
func (l LogID) TxnIndex() LogID {
	return LogID{Topic: TxnIndexTopic(l.Topic), Partition: l.Partition}
}

// startsVersion is the UUID version of the results of StartsTopic, and of no other topic ID.
const startsVersion = 8

// StartsTopic returns the ID of the logs that hold the logical starts of a topic's partitions.
func StartsTopic(topic uuid.UUID) uuid.UUID {
	topic[6] = startsVersion<<4 | topic[6]&0x0f // no hash, because reads derive it
	return topic
}

// Starts returns the log whose end is one above the logical start of l, or 0 while l has none (A3).
func (l LogID) Starts() LogID { return LogID{Topic: StartsTopic(l.Topic), Partition: l.Partition} }

// IsStarts reports whether l is a result of Starts.
func (l LogID) IsStarts() bool { return l.Topic.Version() == startsVersion }

// WithCompanions returns a topic's ID, followed by those of the internal logs that share its layout
// and lifetime.
func WithCompanions(topic uuid.UUID) []uuid.UUID {
	return []uuid.UUID{topic, PositionsTopic(topic), ProducersTopic(topic), TxnIndexTopic(topic), StartsTopic(topic), LedgersTopic(topic)}
}

// CompanionKinds names the results of WithCompanions.
var CompanionKinds = [...]string{"", "positions", "producers", "transactions", "starts", "queues"}

// Replica is one member of a generation: the broker and the disk it votes and acknowledges with (O12).
type Replica struct {
	Ordinal Ordinal   `json:"ordinal"`
	Disk    uuid.UUID `json:"disk"`
}

// GenerationID names a generation (docs/internals/design.md). It never repeats (O16).
type GenerationID struct {
	Start   token.Token `json:"start,string"`
	Version Version     `json:"version"`
}

// GenerationStatus tells how far the decision that makes a generation has come.
type GenerationStatus int

const (
	StatusProposed GenerationStatus = iota
	StatusAccepted
	StatusCommitted
)

var statusNames = [...]string{"proposed", "accepted", "committed"}

func (s GenerationStatus) String() string {
	if s < 0 || int(s) >= len(statusNames) {
		return "unknown"
	}
	return statusNames[s]
}

// Generation is one immutable tenure of a range: who leads it and who copies it.
type Generation struct {
	token.Range
	Version     Version          `json:"version"`
	Leader      Ordinal          `json:"leader"`
	Followers   []Ordinal        `json:"followers"`
	Replicas    []Replica        `json:"replicas"` // leader first (O12)
	Run         uuid.UUID        `json:"run"`      // the process start that leads (O15)
	Parents     []GenerationID   `json:"parents"`
	TxLeader    Ordinal          `json:"txLeader"`
	Tx          uuid.UUID        `json:"tx"`
	ClusterSize int              `json:"clusterSize"`     // N, with its epoch (R4)
	Epoch       int64            `json:"epoch,omitempty"` // of ClusterSize
	Timestamp   int64            `json:"timestamp"`       // when it was decided, ms since the epoch
	Status      GenerationStatus `json:"status"`
	Reason      string           `json:"reason,omitempty"` // genesis, restart, failover, ...
}

// ID is (Start, Version).
func (g Generation) ID() GenerationID { return GenerationID{g.Start, g.Version} }
