// Package blocked leads an operator from a stalled group to the record that holds it up, and lets them
// skip that record.
//
// The libraries retry a failing record in place, so a broker sees no failure. A member therefore
// reports such records with its heartbeats:
//
//  1. The broker that receives a report keeps it in memory, for reportLifetime.
//  2. A reader asks all brokers, and takes each member's newest report. An empty report is kept too,
//     because it replaces older ones at other brokers.
//  3. The lag monitor learns only which partitions are blocked (announce.go). It shows its verdicts to
//     callers who may not read the records.
package blocked

import (
	"context"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/skeinmq/skein/internal/base/fair"
	"github.com/skeinmq/skein/internal/consuming/clusterview"
	"github.com/skeinmq/skein/internal/consuming/groupstate"
	"github.com/skeinmq/skein/internal/consuming/offsets"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/interbroker/call"
)

// Config configures a Service. All fields but Registerer are required.
type Config struct {
	Cluster    *clusterview.View
	Calls      *call.Set
	Store      *offsets.Store
	State      *groupstate.State
	Members    Members
	MaxRetries int // pending retries per group and partition
	Now        func() time.Time
	Registerer prometheus.Registerer
	// HasConsumed reports whether a group has an offset on any partition of t, at any leader.
	HasConsumed func(ctx context.Context, group string, t topology.Topic) (bool, error)
}

// Members is the table of the consumers on this broker. Its methods do no I/O, and neither may the
// functions that they run.
type Members interface {
	// IsMember reports whether the group has a member with this id.
	IsMember(group, id string) bool
	// Revoke runs change while no consumer can join the group or commit. delivered is the offset after
	// the records of p that a member has, or 0. Unless change fails, Revoke releases those records,
	// and delivery continues at the offset that change returns.
	Revoke(group string, t *topology.Topic, p topology.Partition, change func(delivered topology.Offset) (topology.Offset, error)) error
}

// reportBytes limits the memory of all reports on a broker.
const reportBytes = 16 << 20

// Service is safe for concurrent use.
type Service struct {
	cfg     Config
	reports reportTable

	list     call.Call[string, []memberReport]
	announce call.Call[[]mark, call.None]
	skip     call.Call[skipCall, call.None]
}

// New returns a Service, and adds its peer calls to cfg.Calls.
func New(cfg Config) *Service {
	s := &Service{cfg: cfg}
	s.reports.memory = fair.NewPool("blocked_report_bytes", reportBytes)
	s.reports.memory.Register(cfg.Registerer)
	s.reports.byGroup = map[string]map[string]*report{}
	s.list = call.New(cfg.Calls, "consumers/blocked", s.localReports).WithTimeout(cfg.Cluster.PeerTimeout)
	s.announce = call.New(cfg.Calls, "consumers/mark-blocked", s.applyMarks).WithTimeout(cfg.Cluster.PeerTimeout)
	s.skip = call.New(cfg.Calls, "consumers/skip", s.skipLocal)
	return s
}
