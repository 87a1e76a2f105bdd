// Package groupadmin inspects and changes native consumer groups across the cluster: describe, list,
// seek, redeliver, delete, export and import. Committed offsets live at the leader of each partition,
// so most operations have a part that runs at every leader. It sees consumers only through Members.
package groupadmin

import (
	"sync/atomic"
	"time"

	"github.com/google/uuid"
	"github.com/rs/zerolog"

	"github.com/skeinmq/skein/internal/consuming/clusterview"
	"github.com/skeinmq/skein/internal/consuming/groupstate"
	"github.com/skeinmq/skein/internal/consuming/keyorder"
	"github.com/skeinmq/skein/internal/consuming/offsets"
	"github.com/skeinmq/skein/internal/consuming/read"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/interbroker/call"
)

// electionWait is how long a read waits for a range that is missing.
const electionWait = 2 * time.Second

// Config configures an Admin. All fields but Logger are required.
type Config struct {
	Cluster    *clusterview.View
	Ring       Ring
	Calls      *call.Set
	Reads      *read.Service
	Store      *offsets.Store
	State      *groupstate.State
	Members    Members
	KeyOrder   *keyorder.Gate
	Backlog    MeasureFunc
	MaxRetries int // pending retries per group and partition
	Now        func() time.Time
	Logger     zerolog.Logger
}

// Ring locates the leaders of the ranges.
type Ring interface {
	call.Ring
	// HoldsAllRecords reports whether this broker has a complete copy of a log.
	HoldsAllRecords(log topology.LogID, layout topology.Layout) bool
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
	// Owner returns the owner of p in the group's current assignment, or "". subscribed reports
	// whether the group has members that consume the topic.
	Owner(group, topic string, p topology.Partition) (member string, subscribed bool)
	// Seek runs store while no consumer can join the group or commit, and makes its members resume at
	// the new offsets. Unless force is set, it does nothing if there are live members, and returns
	// their number.
	Seek(group string, t *topology.Topic, changes []topology.PositionChange, force bool, store func()) (live int)
	// WhileUnsubscribed runs fn while no member can subscribe to the topic. It returns false if one has.
	WhileUnsubscribed(group, topic string, fn func()) bool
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

	remote    atomic.Pointer[remoteGroups] // never nil
	remoteDue atomic.Int64                 // when remote is outdated, Unix ms

	listOffsets call.Query[string, []offsetInfo]         // of a group, or of all for ""
	totals      call.Query[*totalsRequest, []topicTotal] // of all topics for null
	ends        call.Query[[]uuid.UUID, []topicBounds]
	seek        call.Call[seekCall, []topology.PositionChange]
	previewSeek call.Call[seekCall, []topology.PositionChange] // a dry run
	holdOrder   call.Query[keyorder.Hold, call.None]
	deleteGroup call.Call[string, call.None]
	deleteTopic call.Call[groupTopic, bool]
	redeliver   call.Call[redeliverCall, call.None]
}

// New returns an Admin, and adds its peer calls to cfg.Calls.
func New(cfg Config) *Admin {
	ad := &Admin{cfg: cfg}
	ad.reloads.Store(1)
	ad.remote.Store(&remoteGroups{})
	timeout := cfg.Cluster.PeerTimeout
	ad.listOffsets = call.NewQuery(cfg.Calls, "consumers/positions", cfg.Ring, call.InternalLogs, ad.handleListOffsets).WithTimeout(timeout)
	ad.totals = call.NewQuery(cfg.Calls, "consumers/totals", cfg.Ring, call.InternalLogs, ad.handleTotals).WithTimeout(2 * timeout)
	ad.ends = call.NewQuery(cfg.Calls, "consumers/ends", cfg.Ring, call.Lease, ad.handleEnds).WithTimeout(timeout)
	ad.seek = call.New(cfg.Calls, "consumers/seek", ad.handleSeek)
	ad.previewSeek = call.New(cfg.Calls, "consumers/preview-seek", ad.handleSeek)
	ad.holdOrder = call.NewQuery(cfg.Calls, "consumers/hold-order", cfg.Ring, call.Lease, cfg.KeyOrder.ApplyHold).WithTimeout(timeout)
	ad.deleteGroup = call.New(cfg.Calls, "consumers/delete", ad.handleDeleteGroup)
	ad.deleteTopic = call.New(cfg.Calls, "consumers/delete-topic", ad.handleDeleteTopic)
	ad.redeliver = call.New(cfg.Calls, "consumers/redeliver", ad.handleRedeliver)
	return ad
}

// LeadershipChanged makes Progress load the offsets of newly led partitions. It does not block.
func (ad *Admin) LeadershipChanged() {
	ad.reloads.Store(progressReloads)
	ad.expireRemoteGroups()
}
