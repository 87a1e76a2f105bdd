// Package txnlog keeps the Kafka transaction state of the logs that this broker leads, and serves
// it to all brokers (docs/internals/transactions.md).
//
// The state of a log lives for one generation. It is loaded on first use, from the last checkpoint
// in the log's transaction index and the batches after it (load.go). Followers keep none. A log
// whose index is empty has no transactions, and costs no I/O.
package txnlog

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/google/uuid"
	"github.com/prometheus/client_golang/prometheus"
	"github.com/rs/zerolog"
	"github.com/skeinmq/skein/internal/base/fair"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/recordbatch"
	"github.com/skeinmq/skein/internal/core/token"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/data"
	"github.com/skeinmq/skein/internal/interbroker/call"
	"github.com/skeinmq/skein/internal/transactions/txnlog/txnstate"
)

const (
	// A checkpoint is due after checkpointBytes of log, which bounds the scan of a new leader, or at a
	// sweep after idleCheckpointBytes. A batch counts as at least minBatchBytes, which bounds the
	// aborted transactions in memory.
	checkpointBytes     = 8 << 20
	idleCheckpointBytes = 256 << 10
	minBatchBytes       = 1 << 10

	callTimeout = 5 * time.Second // of a wait for the state, a peer or a quorum
	maxScans    = 8               // concurrent loads, each with a read buffer
)

// Config holds the dependencies of a Service.
type Config struct {
	Self     topology.Ordinal
	Cluster  Cluster
	Appender Appender
	Logger   zerolog.Logger

	Store   Store
	Topics  Topics
	Markers MarkerAppender
	// Registry returns the coordinator, which is constructed later.
	Registry func() core.TxnRegistry
	// LogicalStart returns the start of a log whose local copy begins at local (A3). It is nil if no
	// records are evicted.
	LogicalStart func(log topology.LogID, local topology.Offset) topology.Offset
	// MaxOpen bounds the pairs of an open transaction and a log.
	MaxOpen    int
	Registerer prometheus.Registerer // nil: no metrics
}

// Cluster reports leadership and carries calls to peers.
type Cluster interface {
	call.Transport
	Leader(start token.Token) (topology.Ordinal, error)
	// Lead returns the generation in which this broker leads the range of start.
	Lead(start token.Token) (topology.Version, error)
}

// Appender writes records to an internal log in the given generation only.
type Appender interface {
	AppendIn(ctx context.Context, generation topology.Version, log topology.LogID, start token.Token, records []recordbatch.Record) (topology.Offset, error)
}

// Store reads the logs that this broker leads.
type Store interface {
	// Info includes the offsets of earlier generations that are missing locally (P2).
	Info(log topology.LogID) data.LogInfo
	// Begin returns the first offset of a log in a generation, or false unless it is open and led here.
	// Once it has turned false, it stays so.
	Begin(log topology.LogID, at token.Token, gen topology.Version) (topology.Offset, bool)
	// ReadCommitted reads from an offset on, locally or from a replica. All offsets below to must be
	// on a quorum. It returns batches without a gap, or else the end of a range that is lost (P4).
	ReadCommitted(ctx context.Context, log topology.LogID, from, to topology.Offset, maxBytes int, buf []byte) (_ []data.Batch, lostTo topology.Offset, _ []byte, _ error)
	// Horizon returns the offset below which compaction has left no transactional batch (C3).
	Horizon(log topology.LogID) topology.Offset
	SetStart(log topology.LogID, start topology.Offset) error
	// Sync returns once the committed offsets below end would survive a power failure of this broker.
	Sync(ctx context.Context, log topology.LogID, end topology.Offset) error
}

// Topics is the topic catalog.
type Topics interface {
	// Layout returns 0 for an unknown topic.
	Layout(topic uuid.UUID) topology.Layout
	IsDeleted(topic uuid.UUID) bool
}

// Service holds the transaction state of logs and implements core.TxnMarkers. A stable offset moves
// only when the high watermark or the log start does. Transient errors wrap topology.ErrUnavailable
// or ErrNotLeader. A Service is safe for concurrent use.
type Service struct {
	cfg       Config
	pool      *fair.Pool
	scans     chan struct{}
	abandoned prometheus.Counter

	*call.Set
	outcomesCall call.Call[outcomesRequest, core.TxnOutcomes]
	markersCall  call.Call[markersRequest, []topology.LogID]

	mu   sync.RWMutex
	logs map[topology.LogID]*ledLog // under mu

	jobs jobs
}

// ledLog is a log in one generation that this broker leads.
type ledLog struct {
	id, indexID topology.LogID
	token       token.Token
	gen         topology.Version
	begin       topology.Offset // of the generation
	indexBegin  topology.Offset // likewise; 0 if no earlier generation had transactions

	mu       sync.Mutex
	index    *txnstate.Index // nil until the state is loaded or the first checkpoint is stored
	gate     *txnstate.Gate  // set with index
	closed   bool
	indexEnd topology.Offset // after the last checkpoint that is known to be on a quorum
	plainEnd topology.Offset // after the last batch that was appended while index was nil
	unsaved  int64           // bytes since the last checkpoint began
	job      *job            // the running load or checkpoint
}

// New returns a Service, which serves while Run is running.
func New(cfg Config) *Service {
	s := &Service{
		cfg: cfg, pool: fair.NewPool("open_transactions", int64(cfg.MaxOpen)), scans: make(chan struct{}, maxScans),
		Set: call.NewSet(cfg.Self, cfg.Cluster), logs: map[topology.LogID]*ledLog{},
	}
	s.jobs.ctx, s.jobs.cancel = context.WithCancel(context.Background())
	s.outcomesCall = call.New(s.Set, "transactions/outcomes", s.localOutcomes)
	s.markersCall = call.New(s.Set, "transactions/markers", s.localMarkers)
	s.registerMetrics()
	return s
}

func (s *Service) tokenOf(log topology.LogID) (token.Token, error) {
	layout := s.cfg.Topics.Layout(log.Topic)
	if layout == 0 || !layout.Places(log.Partition) {
		return 0, fmt.Errorf("%w: log %s", topology.ErrUnknownTopic, log)
	}
	return layout.Token(log.Partition), nil
}

// leaderOf returns the broker that leads log.
func (s *Service) leaderOf(log topology.LogID) (topology.Ordinal, error) {
	at, err := s.tokenOf(log)
	if err != nil {
		return 0, err
	}
	return s.cfg.Cluster.Leader(at)
}

func (s *Service) lookup(log topology.LogID) *ledLog {
	s.mu.RLock()
	defer s.mu.RUnlock()
	return s.logs[log]
}

// isCurrent reports whether this broker still leads the generation of l.
func (s *Service) isCurrent(l *ledLog) bool {
	gen, err := s.cfg.Cluster.Lead(l.token)
	return err == nil && gen == l.gen
}

// led returns log in the generation that this broker leads. It does not block.
func (s *Service) led(log topology.LogID) (*ledLog, error) {
	if l := s.lookup(log); l != nil && s.isCurrent(l) {
		return l, nil
	}
	at, err := s.tokenOf(log)
	if err != nil {
		return nil, err
	}
	gen, err := s.cfg.Cluster.Lead(at)
	if err != nil {
		return nil, err
	}
	l := &ledLog{id: log, indexID: log.TxnIndex(), token: at, gen: gen}
	var open, indexOpen bool
	l.begin, open = s.cfg.Store.Begin(log, l.token, l.gen)
	l.indexBegin, indexOpen = s.cfg.Store.Begin(l.indexID, l.token, l.gen)
	if !open || !indexOpen {
		return nil, fmt.Errorf("%w: the generation is not open", topology.ErrUnavailable)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if other := s.logs[log]; other != nil && other.gen >= l.gen {
		return other, nil
	} else if other != nil {
		other.close()
	}
	s.logs[log] = l
	return l, nil
}

func (l *ledLog) close() {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.closed = true; l.gate != nil {
		l.gate.Close()
	}
}

func (s *Service) all() []*ledLog {
	s.mu.RLock()
	defer s.mu.RUnlock()
	return slices.Collect(maps.Values(s.logs))
}

// info returns the bounds of l. The high watermark covers no record of a later generation, which
// the state would not have seen.
func (s *Service) info(l *ledLog) (data.LogInfo, error) {
	info := s.cfg.Store.Info(l.id)
	if info.Version > l.gen || !s.isCurrent(l) {
		return info, topology.ErrNotLeader
	}
	return info, nil
}

// Appended reports a batch that was assigned its offsets. Calls for one log must be in offset order,
// and precede the batch's commit.
func (s *Service) Appended(log topology.LogID, h recordbatch.Header, batch []byte) {
	l := s.lookup(log)
	if l == nil || l.gen != h.Version {
		return
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.index == nil { // so the batch is not transactional
		l.plainEnd = h.Next()
		return
	}
	b, err := classify(h, batch)
	if err != nil {
		panic("txnlog: this broker built an invalid marker: " + err.Error())
	}
	l.index.Append(b)
	if l.unsaved += max(int64(h.Size()), minBatchBytes); l.unsaved >= checkpointBytes {
		s.startJob(l, s.checkpoint)
	}
}

func classify(h recordbatch.Header, batch []byte) (b txnstate.Batch, err error) {
	b = txnstate.Batch{ProducerID: h.ProducerID, Epoch: h.ProducerEpoch, Base: h.BaseOffset, Next: h.Next(), Time: h.AppendTime()}
	switch {
	case h.Control():
		var commit bool
		b.Kind = txnstate.Abort
		if commit, err = recordbatch.IsCommit(batch); commit {
			b.Kind = txnstate.Commit
		}
	case h.Transactional():
		b.Kind = txnstate.Data
	}
	return b, err
}
