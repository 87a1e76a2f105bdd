// Package leader serves a group's requests for the partitions that this broker leads. It reads records,
// passes each event to the state machine of package deliveries, and stores the commits that result.
//
// # A poll
//
//  1. Dispatcher.Poll supersedes the session's older poll, and applies the ack. Such commits are flushed
//     in the background.
//  2. A collector claims each ready partition under the group's lock (collect.go). It reads without the
//     lock (read.go, fill.go), and records the delivery if the claim is still valid. The partitions share
//     the response (share.go).
//  3. Without records, the poll waits and repeats step 2. It has no buffer meanwhile.
//  4. Dispatcher.Respond checks the lease again (P8), and passes the response to the transport. No lock is
//     held during the write.
//  5. A following poll repeats steps 2 to 4 for a short time (follow.go).
//
// A partition whose offsets are not loaded is not served. It never falls back to the reset policy.
package leader

import (
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/rs/zerolog"

	"github.com/skeinmq/skein/internal/consuming/clusterview"
	"github.com/skeinmq/skein/internal/consuming/groupstate"
	"github.com/skeinmq/skein/internal/consuming/keyorder"
	"github.com/skeinmq/skein/internal/consuming/members"
	"github.com/skeinmq/skein/internal/consuming/offsets"
	"github.com/skeinmq/skein/internal/consuming/read"
	"github.com/skeinmq/skein/internal/consuming/redelivery"
	"github.com/skeinmq/skein/internal/interbroker/call"
)

// Config has the dependencies and limits of a Leader. All fields but ListedBrokers and Registerer are
// required. consuming.Config describes the limits.
type Config struct {
	Cluster    *clusterview.View
	Calls      *call.Set // New adds its peer call
	Topics     offsets.Topics
	Logs       clusterview.Logs
	Reads      *read.Service
	Store      *offsets.Store
	Ledger     *groupstate.Ledger
	Settings   *groupstate.Settings
	KeyOrder   *keyorder.Gate
	Redelivery *redelivery.Scheduler
	Members    members.Members
	Events     EventAcker

	MaxRetries    int
	ListedBrokers func() int

	Now        func() time.Time
	Logger     zerolog.Logger
	Registerer prometheus.Registerer
}

// Leader assembles the parts of this package. They are safe for concurrent use.
type Leader struct {
	Dispatcher *Dispatcher
	Committer  *Committer
	Holder     *Holder
}

// env is shared by the parts. It does not change after New.
type env struct {
	cfg       Config
	metrics   metrics
	probeCall call.Call[probeCall, bool] // returns whether the caller must delay its response
}

// New returns a Leader. It starts no goroutine.
func New(cfg Config) Leader {
	e := &env{cfg: cfg, metrics: newMetrics(cfg.Registerer)}
	commits := &Committer{env: e}
	dispatcher := &Dispatcher{env: e, commits: commits}
	e.probeCall = call.NewFrom(cfg.Calls, "consumers/probe", dispatcher.handleProbe)
	return Leader{Dispatcher: dispatcher, Committer: commits, Holder: &Holder{env: e}}
}
