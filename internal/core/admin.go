package core

import (
	"context"
	"errors"
	"fmt"

	"github.com/skeinmq/skein/internal/core/topology"
)

// TopicAdmin changes topics.
type TopicAdmin interface {
	// CreateTopic creates a topic; 0 partitions means the default. If an identical topic exists,
	// created is false.
	CreateTopic(ctx context.Context, c Caller, name string, partitions int, cfg topology.TopicConfig) (_ TopicInfo, created bool, _ error)
	// UpdateTopic changes settings or adds partitions.
	UpdateTopic(ctx context.Context, c Caller, name string, patch topology.TopicPatch) (TopicInfo, error)
	DeleteTopic(ctx context.Context, c Caller, name string) error
	// ValidateCreateTopic is a dry run of CreateTopic. If any topic has the name, isNew is false.
	ValidateCreateTopic(ctx context.Context, c Caller, name string, partitions int, cfg topology.TopicConfig) (_ TopicInfo, isNew bool, _ error)
	// ValidateUpdateTopic is a dry run of UpdateTopic.
	ValidateUpdateTopic(ctx context.Context, c Caller, name string, patch topology.TopicPatch) (TopicInfo, error)
}

// ErrPartialList is returned by GroupAdmin.ListGroups together with the groups that it could read.
var ErrPartialList = fmt.Errorf("%w: some groups or queues may be missing", topology.ErrUnavailable)

// ErrGroupUnconfirmed means that a group was not found, but may exist in a range that cannot be read.
var ErrGroupUnconfirmed = fmt.Errorf("%w: cannot tell whether the group exists", topology.ErrUnavailable)

// IsGroupNotFound reports whether err says that no group was found, with or without certainty.
func IsGroupNotFound(err error) bool {
	return errors.Is(err, topology.ErrUnknownGroup) || errors.Is(err, ErrGroupUnconfirmed)
}

// GroupAdmin inspects and changes consumer groups. Errors include topology.ErrUnknownGroup, and
// topology.ErrConflict for a change that requires a group without members.
type GroupAdmin interface {
	// ListGroups returns the groups and queues that read a topic, or all of them if topic is empty.
	ListGroups(ctx context.Context, c Caller, topic string) ([]topology.GroupSummary, error)
	DescribeGroup(ctx context.Context, c Caller, group string) (topology.GroupDetail, error)
	// SeekGroup sets committed offsets.
	SeekGroup(ctx context.Context, c Caller, group string, r topology.SeekRequest) ([]topology.PositionChange, error)
	DeleteGroup(ctx context.Context, c Caller, group string) error
	// DeleteGroupTopic deletes a native group's offsets and retries in one topic, which no member may
	// subscribe to.
	DeleteGroupTopic(ctx context.Context, c Caller, group, topic string) error
	GroupSettings(ctx context.Context, c Caller, group string) (topology.GroupSettings, error)
	// UpdateGroup applies a JSON merge patch to the group's settings.
	UpdateGroup(ctx context.Context, c Caller, group string, patch []byte) (topology.GroupSettings, error)
	// Redeliver delivers one record to the group again.
	Redeliver(ctx context.Context, c Caller, group string, r topology.RedeliverRequest) error
}

// ClusterAdmin inspects this broker's replicas and changes the cluster.
type ClusterAdmin interface {
	// Readiness returns the reasons why this broker is not ready. With caughtUp, its replicas must
	// also have caught up since it started.
	Readiness(ctx context.Context, c Caller, caughtUp bool) []string
	// DescribeBroker returns this broker's status and its view of the ring.
	DescribeBroker(ctx context.Context, c Caller) (topology.Survey, error)
	// ListLogs returns up to limit local logs in topology.CompareLogs order. A nil after starts at
	// the first. If any topics are named, it returns only the logs of their records.
	ListLogs(ctx context.Context, c Caller, after *topology.LogID, limit int, topics ...string) (topology.Holdings, error)
	// ChecksumLog reads about maxBytes of the local offsets [from, to) and sums their batch headers.
	ChecksumLog(ctx context.Context, c Caller, log topology.LogID, from, to topology.Offset, maxBytes int) (topology.Sum, error)
	// Recover declares disks permanently lost and closes the ranges that lost their quorum (O17).
	// Each log skips margin offsets, so that none is reused; 0 means the default.
	Recover(ctx context.Context, c Caller, lost []topology.Replica, margin topology.Offset) (topology.Recovered, error)
	// Upgrade raises the cluster to the latest feature level.
	Upgrade(ctx context.Context, c Caller) (topology.FeatureLevels, error)
	// SetRepairRate overrides repair-rate and drain-rate on each running broker until it restarts.
	// A rate of 0 restores the settings.
	SetRepairRate(ctx context.Context, c Caller, bytesPerSecond int64) (topology.RepairRateChange, error)
}
