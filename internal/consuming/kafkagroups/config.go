// Package kafkagroups serves Kafka consumer groups. A group's name selects a partition of
// topology.GroupsTopic, and the leader of that partition is the group's coordinator.
//
// Packages classic and consumergroup make the decisions. Package statelog connects each classic.Machine to
// its log and to the clock. Coordinator routes client requests to the machines, and Admin reaches
// the groups of the whole cluster.
package kafkagroups

import (
	"context"
	"time"

	"github.com/google/uuid"
	"github.com/prometheus/client_golang/prometheus"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/data/committed"
	"github.com/skeinmq/skein/internal/interbroker/call"
	"github.com/skeinmq/skein/internal/replication/statelog"
)

// Config holds the dependencies of a Coordinator. The fields from Retention on are optional.
type Config struct {
	statelog.Config
	// Retention returns how long unused groups are kept; 0 keeps them, and so does nil. No group expires
	// unless the period is confirmed (T11).
	Retention func() (_ time.Duration, confirmed bool)
	// ExpiryTime returns the current time for the purposes of that period; default time.Now.
	ExpiryTime func(period time.Duration) time.Time

	Ring   call.Ring
	Topics Topics
	Native NativeGroups
	// CheckName returns core.ErrInconsistentProtocol if a native group or a queue has the name.
	CheckName func(ctx context.Context, name string) error
	// HighWatermark returns the committed end of the local replica of a log.
	HighWatermark func(topology.LogID) topology.Offset
	// LogStart returns the start of the local replica of a log, or 0 without one. It is optional.
	LogStart func(topology.LogID) topology.Offset
	// TopicDeleted is false for a topic that this broker has not heard of yet.
	TopicDeleted func(uuid.UUID) bool
	MemoryBytes  int64 // limit on the groups and offsets of all shards together; default 120 MiB
	Registerer   prometheus.Registerer
	// TxnKnown reports whether the transaction coordinator has yet to deliver a transaction's markers.
	TxnKnown func(context.Context, core.KafkaTxn) (bool, error)
}

// Topics is the topic catalog.
type Topics interface {
	core.PartitionFinder
	Lookup(name string) (topology.Topic, bool)
	// List returns the user topics, sorted by name.
	List() []topology.Topic
	// Find is like Lookup, but asks other brokers for an unknown topic.
	Find(ctx context.Context, name string) (topology.Topic, error)
}

// NativeGroups is implemented by *groupadmin.Admin.
type NativeGroups interface {
	// HasGroup reports whether a group exists, as far as the ranges can be read now.
	HasGroup(ctx context.Context, name string) bool
	// PlanSeek resolves the targets of a seek for a group with the given committed offsets.
	PlanSeek(ctx context.Context, group string, r topology.SeekRequest, from map[topology.Partition]topology.Offset) ([]topology.PositionChange, error)
	// Bounds fetches the bounds of the topics' logs from their leaders, and says which are known.
	// It adds the backlogs at the given offsets, for the logs that this broker lacks.
	Bounds(ctx context.Context, topics []topology.Topic, backlogs map[topology.LogID][]topology.Offset) func(*topology.Topic, topology.Partition) (committed.Report, bool)
}
