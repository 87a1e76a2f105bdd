// Package groupadmin inspects and changes native consumer groups across the cluster: describe, list,
// seek, redeliver, delete, export and import. Committed offsets live at the leader of each partition,
// so most operations have a part that runs at every leader. It sees consumers only through Members.
package groupadmin

import (
	"sync/atomic"
	"time"

	"github.com/rs/zerolog"

	"github.com/skeinmq/skein/internal/consuming/clusterview"
	"github.com/skeinmq/skein/internal/consuming/groupstate"
	"github.com/skeinmq/skein/internal/consuming/offsets"
	"github.com/skeinmq/skein/internal/consuming/read"
	"github.com/skeinmq/skein/internal/core/topology"
)

// Config configures an Admin. All fields but Logger are required.
type Config struct {
	Cluster    *clusterview.View
	Reads      *read.Service
	Store      *offsets.Store
	State      *groupstate.State
	Members    Members
	MaxRetries int // pending retries per group and partition
	Now        func() time.Time
	Logger     zerolog.Logger
}

// Members is the table of the consumers on this broker. Its methods do no I/O, and neither may the
// functions that they run.
type Members interface {
	groupstate.Members
	// LiveMembers returns the number of the group's members that have an open session.
	LiveMembers(group string) int
	// Summaries returns the name, topics and member count of every group that has members.
	Summaries() []topology.GroupSummary
	// Describe returns the group's members and their current assignment, or false if it has none.
	Describe(group string) (Assignment, bool)
	// Owner returns the owner of p in the group's last computed assignment, or "". subscribed reports
	// whether the group has members that consume the topic.
	Owner(group, topic string, p topology.Partition) (member string, subscribed bool)
	// Seek runs store while no consumer can join the group or commit, and makes its members resume at
	// the new offsets. Unless force is set, it does nothing if there are live members, and returns
	// their number.
	Seek(group string, t *topology.Topic, changes []topology.PositionChange, force bool, store func()) (live int)
}

// Assignment describes a group that has members.
type Assignment struct {
	Epoch   uint64
	Members []topology.GroupMember // sorted by id
	Topics  []topology.Topic       // the subscribed topics that exist
	Owners  map[topology.LogID]string
}

// Admin inspects and changes consumer groups across the cluster. It is safe for concurrent use.
type Admin struct {
	cfg     Config
	reloads atomic.Int32 // calls of Progress that must still load all partitions
}

// New returns an Admin.
func New(cfg Config) *Admin {
	ad := &Admin{cfg: cfg}
	ad.reloads.Store(1)
	return ad
}

// LeadershipChanged makes Progress load the offsets of newly led partitions. It does not block.
func (ad *Admin) LeadershipChanged() { ad.reloads.Store(progressReloads) }

// Peer calls of this package. Bodies are JSON.
const (
	callListOffsets = "consumers/positions"    // group, or "" for all → []offsetInfo
	callTotals      = "consumers/totals"       // nothing → []topicTotal; from feature level 4 on
	callSeek        = "consumers/seek"         // seekCall → []topology.PositionChange
	callPreviewSeek = "consumers/preview-seek" // callSeek for a dry run, which an older broker would execute
	callDeleteGroup = "consumers/delete"       // group → nothing, or topology.ErrUnknownGroup
	callRedeliver   = "consumers/redeliver"    // redeliverCall → nothing
)

// AddCalls adds the handlers of the package's peer calls to calls.
func (ad *Admin) AddCalls(calls map[string]clusterview.Handler) {
	calls[callListOffsets] = clusterview.Decoded(ad.handleListOffsets)
	calls[callTotals] = ad.handleTotals
	calls[callEnds] = clusterview.Decoded(ad.handleEnds)
	calls[callSeek] = clusterview.Decoded(ad.handleSeek)
	calls[callPreviewSeek] = calls[callSeek]
	calls[callDeleteGroup] = clusterview.Decoded(ad.handleDeleteGroup)
	calls[callRedeliver] = clusterview.Decoded(ad.handleRedeliver)
}
