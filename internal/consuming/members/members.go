package members

import (
	"context"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/rs/zerolog"

	"github.com/skeinmq/skein/internal/consuming/assign"
	"github.com/skeinmq/skein/internal/consuming/clusterview"
	"github.com/skeinmq/skein/internal/consuming/fetch"
	"github.com/skeinmq/skein/internal/consuming/groupstate"
	"github.com/skeinmq/skein/internal/consuming/keyorder"
	"github.com/skeinmq/skein/internal/consuming/offsets"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/interbroker/call"
)

// Config has the dependencies and limits of Members. All fields but CheckGroupName and Registerer are
// required. consuming.Config describes the limits.
type Config struct {
	Cluster  *clusterview.View
	Calls    *call.Set // New adds its peer calls
	Topics   offsets.Topics
	Logs     clusterview.Logs
	Reader   *fetch.Reader
	Store    *offsets.Store
	Ledger   *groupstate.Ledger
	Settings *groupstate.Settings
	Idle     *groupstate.IdleClock
	KeyOrder *keyorder.Gate

	Attach         func(*Session) Attachment // called for each new session; must not block
	CheckGroupName func(ctx context.Context, group string) error

	IdleTimeout    time.Duration
	RejoinGrace    time.Duration
	GossipInterval time.Duration
	MaxConsumers   int
	MaxTopics      int
	MaxRetries     int

	Now        func() time.Time
	Logger     zerolog.Logger
	Registerer prometheus.Registerer
}

// Members assembles the parts of this package. They are safe for concurrent use.
type Members struct {
	Table     *Table
	Registrar *Registrar
	Binder    *Binder
	Notifier  *Notifier
}

// env is shared by the parts. It does not change after New.
type env struct {
	cfg     Config
	calls   peerCalls
	metrics metrics
}

type peerCalls struct {
	register call.Call[Info, call.None]
	goodbye  call.Call[leaveNotice, call.None]
	members  call.Call[[]Info, call.Raw] // returns []leaveNotice as JSON, or all members for nil
	digest   call.Call[string, bool]     // returns whether the member digest matches
	member   call.Call[Key, *Info]       // returns nil for an unknown consumer
	history  call.Call[historyCall, bool]
}

// New returns an empty table with its parts. It starts no goroutine.
func New(cfg Config) Members {
	e := &env{cfg: cfg}
	notifier := &Notifier{env: e, watchers: watchers{byLog: map[topology.LogID][]*ReadySet{}}, Rebind: make(chan struct{}, 1)}
	table := &Table{
		env:              e,
		notifier:         notifier,
		Pools:            newPools(cfg.MaxConsumers, cfg.Registerer),
		AssignPartitions: assign.Partitions,
		groups:           map[string]*Group{},
		byID:             map[Key]*Session{},
		byConn:           map[core.Conn]*Session{},
		expired:          map[core.Conn]*expiredSession{},
		disconnected:     map[*Session]time.Time{},
		tombstones:       map[Key]tombstone{},
	}
	binder := &Binder{env: e, notifier: notifier, table: table}
	registrar := &Registrar{env: e, table: table, binder: binder, peerUp: make(chan struct{}, 1)}
	e.metrics = newMetrics(cfg.Registerer, table)
	e.calls = peerCalls{
		register: call.New(cfg.Calls, "consumers/register", registrar.handleRegister).WithTimeout(cfg.Cluster.PeerTimeout),
		goodbye:  call.New(cfg.Calls, "consumers/goodbye", table.handleLeave),
		members:  call.New(cfg.Calls, "consumers/members", registrar.handleMembers),
		digest:   call.New(cfg.Calls, "consumers/digest", registrar.handleDigest),
		member:   call.New(cfg.Calls, "consumers/scoped-member", registrar.handleMember),
		history:  call.New(cfg.Calls, "consumers/before", binder.handleHistory).WithTimeout(cfg.Cluster.PeerTimeout),
	}
	return Members{Table: table, Registrar: registrar, Binder: binder, Notifier: notifier}
}
