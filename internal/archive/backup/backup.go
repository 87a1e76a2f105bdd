// Package backup continuously copies a cluster to an object store (docs/internals/design.md,
// A11-A14, A20, A21). Package cut defines what it stores.
//
// The leader of a fixed token, the driver, takes a cut in five steps. It begins each one after every
// leader has finished the one before:
//
//  1. Prepare. Each leader loads the state that it will capture, so that the pause is short.
//  2. Pause. Coordinators stop committing transactions, and finish those that they have decided.
//  3. Leaders capture the committed offsets.
//  4. Leaders capture the log ends, with the open transactions. Then commits resume.
//  5. Pack. Each leader uploads the records that neither the archive nor the previous cut has, and
//     confirms that it has led the same generations throughout. The driver then writes the cut.
//
// No request goes to the store between steps 2 and 4, and other writes never wait. A cut counts
// only while audits find all of its objects in the store.
//
// Deriving a consistent cut afterwards would need no pause, but it would need the history of every
// committed offset and the participants of every transaction, which no log keeps.
package backup

import (
	"context"
	"sync"
	"time"

	"github.com/google/uuid"
	"github.com/prometheus/client_golang/prometheus"
	"github.com/skeinmq/skein/internal/archive"
	"github.com/skeinmq/skein/internal/archive/objectstore"
	"github.com/skeinmq/skein/internal/base/wait"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/manifest"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/data"
	"github.com/skeinmq/skein/internal/interbroker/call"
	"github.com/skeinmq/skein/internal/replication/statelog"
	"github.com/skeinmq/skein/internal/transactions/txnlog/txnstate"
)

// Config holds the dependencies of a Service. All but Now and Registerer are required.
type Config struct {
	// Config is needed except for Logs, Appender and ReadLog.
	statelog.Config
	Store    objectstore.Store // Put and Delete must fail unless Claim holds
	Claim    archive.Claim
	Ring     Ring
	Topics   Topics
	Led      Logs
	Groups   Groups
	Draining []Coordinator // those that Config.Gate pauses
	// Describe adds the accounts and schemas to a document.
	Describe func(ctx context.Context, doc *manifest.Document) error
	// FeatureLevel returns the level that a cut records.
	FeatureLevel func() topology.FeatureLevel

	Now    func() time.Time // the wall clock; default time.Now
	Uptime func() time.Time // a clock that never steps, and advances during suspend

	// Retention returns how long cuts are kept. None expires unless the period is confirmed (T11).
	Retention func() (_ time.Duration, confirmed bool)
	// TopicDefaults returns the retention of the topics that have none, which a cut records likewise.
	TopicDefaults func() (_ topology.TopicConfig, confirmed bool)

	Interval   time.Duration
	Registerer prometheus.Registerer
}

// Ring is this broker's view of the ranges.
type Ring interface {
	ClusterID() uuid.UUID
	// Generations returns the open generations, in ring order.
	Generations() []topology.Generation
	// Confirm returns nil if this broker leads all the generations, and a quorum of each has accepted
	// that during the call (P12).
	Confirm(ctx context.Context, ids []topology.GenerationID) error
}

// Topics is the topic catalog.
type Topics interface {
	List() []topology.Topic
	// ListLed returns the current topics whose names this broker leads.
	ListLed(ctx context.Context) ([]topology.Topic, error)
	IsDeleted(id uuid.UUID) bool
}

// Logs gives access to the logs that this broker leads.
type Logs interface {
	// Snapshot returns the high watermark and the transactions that are open there.
	Snapshot(ctx context.Context, log topology.LogID) (topology.Offset, []txnstate.Open, error)
	// Outcomes lists the aborted transactions in a range, also above the stable offset.
	Outcomes(ctx context.Context, log topology.LogID, from, to topology.Offset) (core.TxnOutcomes, error)
	// ReadRange returns batches without a gap. If there are none, the offsets below Next are lost (P4).
	ReadRange(ctx context.Context, log topology.LogID, from, to topology.Offset, maxBytes int, buf []byte) (data.ReadResult, []byte, error)
	// Archive returns the extent of the log's archive. Unless that is listed, End is the local start
	// and Base is unknown.
	Archive(log topology.LogID) (_ archive.State, listed bool)
	// Recheck is that of archive.Archiver.
	Recheck(log topology.LogID, missing topology.Offset)
	// Local describes this broker's copy.
	Local(log topology.LogID) data.LogInfo
	// BytesFrom returns the size of that copy from an offset on, or 0 if it cannot be read.
	BytesFrom(log topology.LogID, from topology.Offset) int64
}

// An OffsetVisitor receives a committed offset, whose Topic is not set.
type OffsetVisitor = func(group string, topic uuid.UUID, o manifest.Offset)

// A LedgerVisitor is an OffsetVisitor for work queues.
type LedgerVisitor = func(queue *topology.Queue, topic uuid.UUID, o manifest.Offset)

// Groups exports the group state that this broker leads. Each method fails unless it has all of it.
type Groups interface {
	NativeOffsets(ctx context.Context, visit OffsetVisitor) error
	KafkaOffsets(ctx context.Context, visit OffsetVisitor) error
	QueueLedgers(ctx context.Context, visit LedgerVisitor) error
	Settings(ctx context.Context) ([]manifest.Group, error)
}

// Coordinator commits transactions.
type Coordinator interface {
	// Drain returns once no transaction that it has decided is partly applied.
	Drain(ctx context.Context) error
}

// Service takes part in cuts, and drives them while it leads driverToken. It is safe for concurrent
// use.
type Service struct {
	*call.Set
	cfg    Config
	leader *leader
	driver *driver
	status *status
	create call.Call[ticket, createResponse]
}

// New returns a Service, which serves while Run is running.
func New(cfg Config) *Service {
	if cfg.Now == nil {
		cfg.Now = time.Now
	}
	s := &Service{cfg: cfg, Set: call.NewSet(cfg.Self, cfg.Cluster)}
	s.status = newStatus(&s.cfg, s.Set)
	s.leader = &leader{cfg: &s.cfg, metrics: s.status.metrics, prepared: make(chan *session)}
	demand := newDemand()
	s.driver = &driver{
		cfg: &s.cfg, calls: s.leader.register(s.Set), leader: s.leader, status: s.status, demand: demand, clock: steadyClock{cfg: &s.cfg},
	}
	s.driver.auditor = &auditor{
		cfg: &s.cfg, status: s.status, wake: make(chan struct{}, 1), running: make(chan struct{}, 1), cutSoon: func() { wait.Signal(demand.wake) },
	}
	s.create = call.New(s.Set, "backup/create", func(_ context.Context, t ticket) (createResponse, error) {
		if !s.driver.leads() {
			return createResponse{}, topology.ErrNotLeader
		}
		return demand.poll(t), nil
	})
	return s
}

// Run takes and expires cuts until ctx ends.
func (s *Service) Run(ctx context.Context) error {
	var wg sync.WaitGroup
	wg.Go(func() { s.leader.run(ctx) })
	wg.Go(func() { (&collector{driver: s.driver}).run(ctx) })
	wg.Go(func() { s.driver.auditor.run(ctx) })
	s.driver.run(ctx)
	wg.Wait()
	return nil
}

// maxCutTime bounds a cut, including its uploads.
const maxCutTime = 10 * time.Minute

// cutTimeout also keeps the packs of an unfinished cut from expiring (A14).
func (c *Config) cutTimeout() time.Duration { return min(maxCutTime, c.retention()/2) }

// retention is for planning. Only a confirmed period may delete anything.
func (c *Config) retention() time.Duration {
	retention, _ := c.Retention()
	return retention
}

func (c *Config) cluster() string { return c.Ring.ClusterID().String() }
