// Package kafkagroups serves Kafka consumer groups. A group's name selects a partition of
// topology.GroupsTopic, and the leader of that partition is the group's coordinator.
//
// Package classic makes the protocol's decisions. A shard connects one classic.Machine to its log
// and to the clock, Coordinator routes client requests to the shards, and Admin presents Kafka
// groups together with native ones.
package kafkagroups

import (
	"context"
	"time"

	"github.com/google/uuid"
	"github.com/prometheus/client_golang/prometheus"
	"github.com/rs/zerolog"
	"github.com/skeinmq/skein/internal/data"
	"github.com/skeinmq/skein/internal/recordbatch"
	"github.com/skeinmq/skein/internal/token"
	"github.com/skeinmq/skein/internal/topology"
)

// Config holds the dependencies of a Coordinator. The fields from Retention on are optional.
type Config struct {
	Self     topology.Ordinal
	Cluster  Cluster
	Topics   Topics
	Logs     Logs
	Appender Appender
	Native   NativeGroups
	// ReadLog reads a log, taking the ranges that are missing locally from other replicas.
	ReadLog func(ctx context.Context, log topology.LogID, layout topology.Layout, from topology.Offset, maxBytes int, buf []byte) (data.ReadResult, []byte, error)
	// TopicDeleted is false for a topic that this broker has not heard of yet.
	TopicDeleted func(uuid.UUID) bool
	FeatureLevel func() topology.FeatureLevel
	Retention    time.Duration // of unused groups; 0 keeps them
	MemoryBytes  int64         // limit on the groups and offsets of all shards together; default 120 MiB
	Logger       zerolog.Logger
	Registerer   prometheus.Registerer
}

// Cluster reports leadership and carries calls to peers.
type Cluster interface {
	Leader(start token.Token) (topology.Ordinal, error)
	// Lead returns the generation in which this broker leads the range of start.
	Lead(start token.Token) (topology.Version, error)
	// Serve is like Lead, but also requires the lease (P8).
	Serve(start token.Token) (topology.Version, error)
	// Begin returns where that generation begins in log, and whether the earlier records are here.
	Begin(log topology.LogID, start token.Token) (begin topology.Offset, complete bool)
	// Changed returns a channel that is closed at the next change of leadership.
	Changed() <-chan struct{}
	Live() []topology.Ordinal
	Call(ctx context.Context, to topology.Ordinal, name string, body []byte) ([]byte, error)
}

// Topics is the topic catalog.
type Topics interface {
	Lookup(name string) (topology.Topic, bool)
	// Find is like Lookup, but asks other brokers for an unknown topic.
	Find(ctx context.Context, name string) (topology.Topic, error)
}

// Logs is the local log store.
type Logs interface {
	Info(log topology.LogID) data.LogInfo
	HighWatermark(log topology.LogID) topology.Offset
	SetStart(log topology.LogID, start topology.Offset) error
}

// Appender writes records to an internal log in the given generation only. Calls are ordered, even
// after one has failed with an unknown outcome.
type Appender interface {
	AppendIn(ctx context.Context, generation topology.Version, log topology.LogID, start token.Token, records []recordbatch.Record) (topology.Offset, error)
}

// NativeGroups administers the groups of the HTTP consumer API.
type NativeGroups interface {
	Groups(ctx context.Context) []topology.GroupSummary
	Group(ctx context.Context, name string) (topology.GroupDetail, bool)
	Seek(ctx context.Context, group string, r topology.SeekRequest) ([]topology.PositionChange, error)
	DeleteGroup(ctx context.Context, group string) error
	GroupSettings(ctx context.Context, group string) (topology.GroupSettings, error)
	PatchGroup(ctx context.Context, group string, patch []byte) (topology.GroupSettings, error)
	Redeliver(ctx context.Context, group string, r topology.RedeliverRequest) error

	// PlanSeek resolves the targets of a seek for a group with the given committed offsets.
	PlanSeek(ctx context.Context, group string, r topology.SeekRequest, from map[topology.Partition]topology.Offset) ([]topology.PositionChange, error)
	// Bounds fetches the Start and HighWatermark of the topics' logs from their leaders.
	Bounds(ctx context.Context, topics []topology.Topic) func(topology.LogID) data.LogInfo
}
