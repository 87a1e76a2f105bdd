// Package groupstate keeps the state of a native consumer group that outlives its members, apart from
// its offsets: its Settings, the principal that it is charged to (Ledger), and its last activity
// (IdleClock), by which the Expirer deletes it.
package groupstate

import (
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/rs/zerolog"

	"github.com/skeinmq/skein/internal/base/fair"
	"github.com/skeinmq/skein/internal/consuming/clusterview"
	"github.com/skeinmq/skein/internal/consuming/offsets"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/interbroker/call"
)

// Config configures a State. All fields but Retention, Logger and Registerer are required.
type Config struct {
	Cluster *clusterview.View
	Calls   *call.Set // receives the peer calls of this package
	Store   *offsets.Store
	KV      offsets.KV // keys begin with a/ or o/

	// Retention returns how long a group without members is kept; 0 means forever. No group expires
	// unless the period is confirmed (T11).
	Retention     func() (_ time.Duration, confirmed bool)
	IdleTimeout   time.Duration // of a consumer's session
	AppendTimeout time.Duration // for a peer to delete expired groups
	MaxOffsets    int           // committed offsets of all groups on this broker
	MaxRetries    int           // pending retries per group and partition

	Now        func() time.Time
	Logger     zerolog.Logger
	Registerer prometheus.Registerer
}

// State holds the components, which are safe for concurrent use. The caller runs Settings, Ledger and
// an Expirer.
type State struct {
	Settings *Settings
	Ledger   *Ledger
	Idle     *IdleClock
}

// New returns a State. It starts no goroutines.
func New(cfg Config) *State {
	ledger := &Ledger{
		cfg:     &cfg,
		Offsets: fair.NewPool("group_offsets", int64(cfg.MaxOffsets)),
		Retries: fair.NewPool("retry_bytes", int64(max(cfg.MaxRetries, 1000))<<15), // 32 MiB by default
		fullLog: cfg.Logger.Sample(&zerolog.BurstSampler{Burst: 3, Period: time.Minute}),
		groups:  map[string]*groupAccount{}, holders: map[string]bool{}, unsaved: map[string]bool{},
	}
	ledger.Offsets.Register(cfg.Registerer)
	ledger.Retries.Register(cfg.Registerer)
	ss := &Settings{cfg: &cfg, ledger: ledger, known: settingsCache{partitions: map[topology.Partition]settingsSnapshot{}}}
	ss.patch = call.New(cfg.Calls, "consumers/settings", ss.patchLocal)
	ss.distribute = call.NewFrom(cfg.Calls, "consumers/known-settings", ss.handleSnapshots)
	return &State{Settings: ss, Ledger: ledger, Idle: &IdleClock{cfg: &cfg, touched: map[string]struct{}{}}}
}
