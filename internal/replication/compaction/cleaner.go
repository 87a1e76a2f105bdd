// Package compaction coordinates log compaction between the replicas of a log
// (docs/internals/design.md, C1-C5). The leader chooses how far to compact and when tombstones
// expire; every replica rewrites its own copy with package data.
package compaction

import (
	"context"
	"errors"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/rs/zerolog"
	"github.com/skeinmq/skein/internal/base/metric"
	"github.com/skeinmq/skein/internal/base/wait"
	"github.com/skeinmq/skein/internal/core/recordbatch"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/data"
	"github.com/skeinmq/skein/internal/data/committed"
	"github.com/skeinmq/skein/internal/interbroker/call"
)

// Placement says where the copies of a log are, as far as this broker knows.
type Placement struct {
	Version  topology.Version // of the current generation
	Leads    bool
	Replica  bool               // this broker is a current replica
	Replicas []topology.Ordinal // the other current replicas
	Holders  []topology.Ordinal // the live peers among current and former replicas
}

// Cluster is the cleaner's view of the other brokers.
type Cluster interface {
	// Placement reports false if the topic or its generation is unknown.
	Placement(log topology.LogID) (Placement, bool)
	// Lost returns the end of the permanently lost range at an offset (P4).
	Lost(log topology.LogID, at topology.Offset) (topology.Offset, bool)
	call.Transport
}

// Config configures a Cleaner. Only Logger and Registerer are optional.
type Config struct {
	Store        *data.Store
	Cluster      Cluster
	Transactions committed.Source
	// Limit returns how far, up to want, a log that this broker leads may be compacted (X11, A13).
	Limit func(ctx context.Context, log topology.LogID, want topology.Offset) (topology.Offset, error)
	// Pinned returns how long after its append a batch must stay unchanged for deduplication.
	Pinned func(recordbatch.Header) time.Duration
	// Horizon returns the highest offset up to want below which tombstones may be removed (A9).
	Horizon func(log topology.LogID, want topology.Offset) topology.Offset
	Now     func() time.Time

	Logger     zerolog.Logger
	Registerer prometheus.Registerer
}

// Cleaner compacts the logs of one broker, one at a time.
type Cleaner struct {
	cfg      Config
	pending  prometheus.Gauge
	failures prometheus.Counter

	*call.Set
	exchangeCall call.Call[status, status]

	logs    map[topology.LogID]*logState // owned by Step
	checked sync.Map                     // LogID to the Version in which CheckCopy last succeeded
}

// logState is what Step remembers about a log.
type logState struct {
	version topology.Version
	peers   map[topology.Ordinal]status // last responses in that generation; leader only
	retryAt time.Time                   // of the next pass
}

// retryPause is the wait after a failed pass.
const retryPause = 30 * time.Second

// New returns a Cleaner. The caller must register its Calls with the peer transport.
func New(cfg Config) *Cleaner {
	with := metric.With(cfg.Registerer)
	c := &Cleaner{
		cfg: cfg, Set: call.NewSet(call.NoSelf, cfg.Cluster), logs: map[topology.LogID]*logState{},
		pending:  with.Gauge("skein_compaction_pending_logs", "Logs whose compaction pass is waiting for repair, an idempotency window or a retry."),
		failures: with.Counter("skein_compaction_failures_total", "Failed attempts to compact a log."),
	}
	c.exchangeCall = call.New(c.Set, "compaction/exchange", c.handleExchange).WithTimeout(callTimeout)
	return c
}

// Run calls Step until ctx ends. The pause grows with the number of logs, which bounds the idle cost.
func (c *Cleaner) Run(ctx context.Context) error {
	for pause := time.Second; wait.Sleep(ctx, pause); {
		c.Step(ctx)
		pause = time.Second + time.Duration(len(c.logs))*time.Millisecond
		if len(c.logs) == 0 {
			pause = 5 * time.Second
		}
	}
	return nil
}

// Step does the work that is due for each compacted log. A log without new records or expired
// tombstones causes no disk or network I/O. Calls must not overlap.
func (c *Cleaner) Step(ctx context.Context) {
	logs, pending := c.cfg.Store.CompactedLogs(), 0
	maps.DeleteFunc(c.logs, func(log topology.LogID, _ *logState) bool {
		_, exists := slices.BinarySearchFunc(logs, log, topology.CompareLogs)
		if !exists {
			c.checked.Delete(log)
		}
		return !exists
	})
	c.checked.Range(func(log, _ any) bool { // a log can be read and deleted without ever being stored
		if _, known := c.cfg.Cluster.Placement(log.(topology.LogID)); !known {
			c.checked.Delete(log)
		}
		return true
	})
	for _, log := range logs {
		p, _ := c.cfg.Cluster.Placement(log)
		state := c.logs[log]
		if state == nil || state.version != p.Version {
			state = &logState{version: p.Version, peers: map[topology.Ordinal]status{}}
			c.logs[log] = state
		}
		if !p.Replica {
			continue
		}
		var err error
		if p.Leads {
			err = c.lead(ctx, log, p, state.peers)
		}
		if err == nil && !c.cfg.Now().Before(state.retryAt) {
			err = c.compact(ctx, log, state)
		}
		if ctx.Err() != nil {
			return
		}
		if err != nil && !errors.Is(err, data.ErrCompactionDeferred) && !errors.Is(err, topology.ErrUnknownTopic) {
			state.retryAt = c.cfg.Now().Add(retryPause)
			c.failures.Inc()
			c.cfg.Logger.Warn().Err(err).Stringer("topic", log.Topic).Int32("partition", int32(log.Partition)).Msg("compaction failed; will retry")
		}
		if !c.cfg.Store.Compaction(log).Done() {
			pending++
		}
	}
	c.pending.Set(float64(pending))
}

// lead advances the target (C2) and the horizon (C3) of a log, and sends them to its other holders.
func (c *Cleaner) lead(ctx context.Context, log topology.LogID, p Placement, peers map[topology.Ordinal]status) error {
	store := c.cfg.Store
	target, err := store.CompactionDue(log)
	if err != nil {
		return err
	}
	if current := store.Compaction(log).Target; target > current {
		limit, err := c.cfg.Limit(ctx, log, target)
		if err != nil {
			return deferIfTransient(err)
		}
		target = max(current, limit)
	}
	horizon := store.ExpiredTombstones(log)
	for _, o := range p.Replicas {
		horizon = min(horizon, peers[o].Expired)
	}
	horizon = c.cfg.Horizon(log, horizon)
	// The horizon must not exceed the generation whose replicas allowed it.
	if now, _ := c.cfg.Cluster.Placement(log); now.Version != p.Version {
		return nil
	}
	if err := store.AdvanceCompaction(log, target, horizon); err != nil {
		return err
	}
	own := c.status(log)
	for _, o := range p.Holders {
		peer, hasResponded := peers[o] // until then, its target may be higher than this broker's
		blocksHorizon := own.Expired > own.Horizon && peer.Expired <= own.Horizon
		mayDiffer := !hasResponded || peer.Target < own.Target || blocksHorizon
		isReplicaDue := mayDiffer && slices.Contains(p.Replicas, o)
		if peer.Horizon < own.Horizon || isReplicaDue {
			if peer, err := c.exchange(ctx, log, o); err == nil { // otherwise the next step retries
				peers[o] = peer
			}
		}
	}
	return nil
}

func (c *Cleaner) compact(ctx context.Context, log topology.LogID, state *logState) error {
	now := c.cfg.Now()
	outcomes := committed.NewCursor(c.cfg.Transactions, log, c.cfg.Store.Compaction(log).Target)
	return c.cfg.Store.Compact(ctx, log, data.CompactOptions{
		Aborted: func(h recordbatch.Header) (bool, error) {
			outcome, err := outcomes.Outcome(ctx, h)
			if err == nil && outcome == committed.Undecided { // a new leader has yet to see the marker
				err = data.ErrCompactionDeferred
			}
			return outcome == committed.Aborted, deferIfTransient(err)
		},
		Lost: func(gap data.OffsetRange) bool {
			to, lost := c.cfg.Cluster.Lost(log, gap.From)
			return lost && to >= gap.To
		},
		Pinned: func(h recordbatch.Header) bool {
			window := c.cfg.Pinned(h)
			pinned := now.Sub(time.UnixMilli(h.AppendTime())).Abs() < window
			if pinned {
				state.retryAt = now.Add(window) // by then every batch below the target has expired
			}
			return pinned
		},
	})
}

// deferIfTransient keeps a change of leader from counting as a failure.
func deferIfTransient(err error) error {
	if errors.Is(err, topology.ErrUnavailable) || errors.Is(err, topology.ErrNotLeader) {
		return data.ErrCompactionDeferred
	}
	return err
}
