package read

import (
	"cmp"
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/rs/zerolog"
	"golang.org/x/sync/singleflight"

	"github.com/skeinmq/skein/internal/base/fair"
	"github.com/skeinmq/skein/internal/consuming/clusterview"
	"github.com/skeinmq/skein/internal/consuming/fetch"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
)

// Config configures a Service. Cluster, Forwarder and Remote are required; any other zero field
// selects its default.
type Config struct {
	Cluster   *clusterview.View
	Forwarder Forwarder
	Remote    fetch.Remote
	// Transactions supplies the outcomes of Kafka transactions. If nil, their batches are unreadable.
	Transactions fetch.Transactions
	// Archive supplies the records between the start that Cluster.Logs reports and the local one. Optional.
	Archive fetch.Archive
	// Times shortens searches by record timestamp. Optional.
	Times fetch.TimeIndex

	MaxWait        time.Duration // longest wait of a poll or read for data; default 30s
	MaxBytes       int           // limit on record bytes per response; default 2 MiB, and see SendFileBytes
	MaxRecords     int           // limit on records per response; default 100,000
	ResponseMemory int64         // budget for responses, and half as much again for proxied ones; default 64 MiB
	MaxRecordBytes int           // of topics without their own limit; default 1 MiB
	Streams        StreamConfig

	Logger     zerolog.Logger        // the zero Logger discards
	Registerer prometheus.Registerer // nil: no metrics
}

// Forwarder runs reads on a peer, which serves them from its own partitions. reserve is called with
// the size of a response before it is read, and may reject it. An unreachable peer yields
// topology.ErrUnavailable.
type Forwarder interface {
	Fetch(ctx context.Context, to topology.Ordinal, r core.FetchRequest, reserve func(bytes int) error) (core.FetchResult, error)
	FetchEvents(ctx context.Context, to topology.Ordinal, r core.EventsRequest, reserve func(bytes int) error) ([]byte, error)
	ListOffsets(ctx context.Context, to topology.Ordinal, t topology.Topic, partitions []topology.Partition, start core.Start) ([]core.PartitionPosition, error)
}

// ForwardGrace is how long a peer may take to respond, beyond the requested wait.
const ForwardGrace = 2 * time.Second

// Service implements core.Fetcher, and core.Streams without groups. Its goroutines end with the
// calls that need them. It is safe for concurrent use.
type Service struct {
	Reader *fetch.Reader
	Limits core.FetchLimits // of every poll and read
	// SendFileBytes replaces Limits.MaxBytes for a poll that asks for more, and whose batches can stay
	// in their files. Such a response costs little more than a small one. A configured limit applies
	// to all responses.
	SendFileBytes int
	// Proxied is separate from the budget for local responses, so that brokers never wait for each
	// other in a cycle.
	Proxied *fetch.Budget

	cfg          Config
	cluster      *clusterview.View
	metrics      metrics
	streams      *fair.Pool // open ones, with or without a group
	visitors     visitors
	rotation     atomic.Uint32 // selects the first partition of FetchEvents
	damageLogged seenSet

	startQuery   singleflight.Group // see sharedLogStart
	startQueries atomic.Uint64      // how many have begun

	queued   *fair.Pool // bytes in the queues of shared readers, by topic
	sharedMu sync.Mutex
	shared   map[sharingKey]*sharedReader // under sharedMu
}

// New validates cfg and returns a Service. It subscribes to cfg.Cluster.Logs.
func New(cfg Config) (*Service, error) {
	if cfg.Cluster == nil || cfg.Forwarder == nil || cfg.Remote == nil {
		return nil, errors.New("read: Cluster, Forwarder and Remote are required")
	}
	if cfg.Archive == nil {
		cfg.Archive = fetch.NoArchive{}
	}
	cfg.Streams = StreamConfig{cmp.Or(cfg.Streams.Max, 1000), cmp.Or(cfg.Streams.Partitions, 4096), cmp.Or(cfg.Streams.Heartbeat, 15*time.Second)}
	memory := cmp.Or(cfg.ResponseMemory, 64<<20)
	s := &Service{
		Reader: fetch.NewReader(fetch.Config{
			Logs: cfg.Cluster.Logs, Remote: cfg.Remote, Archive: cfg.Archive, Transactions: cfg.Transactions, Times: cfg.Times,
			Memory: memory, MaxRecordBytes: cmp.Or(cfg.MaxRecordBytes, 1<<20),
			Replicates: func(log topology.LogID) bool {
				t, ok := cfg.Cluster.Topics.ByID(log.Topic)
				return ok && cfg.Cluster.Leaders.Copies(t.PartitionToken(log.Partition))
			},
		}),
		Limits:  core.FetchLimits{Wait: cmp.Or(cfg.MaxWait, 30*time.Second), MaxBytes: cmp.Or(cfg.MaxBytes, 2<<20), MaxRecords: cmp.Or(cfg.MaxRecords, 100_000)},
		Proxied: fetch.NewBudget(memory / 2),
		cfg:     cfg, cluster: cfg.Cluster, streams: fair.NewPool("streams", int64(cfg.Streams.Max)),

		SendFileBytes: cmp.Or(cfg.MaxBytes, 8<<20),

		queued: fair.NewPool("shared_stream_bytes", memory/4),
		shared: map[sharingKey]*sharedReader{},
	}
	s.metrics = newMetrics(cfg.Registerer, s)
	s.visitors = visitors{
		maxStreams: min(maxVisitorStreams, max(cfg.Streams.Max/4, 1)),
		rejected:   s.metrics.visitorLimits.WithLabelValues("streams"),
		delayed:    s.metrics.visitorLimits.WithLabelValues("reads"),
		open:       map[visitorKey]*visitor{},
	}
	cfg.Cluster.Logs.OnAdvance(func(log topology.LogID, _ topology.Offset) { s.Reader.Advanced(log) })
	return s, nil
}

// MemoryContended implements core.Fetcher.
func (s *Service) MemoryContended(c core.Caller) bool {
	return s.Reader.Memory.Blocks(c.Holder()) || s.Proxied.Blocks(c.Holder())
}

// WithBudget runs a repeatable request for records at a peer, within the budget for proxied responses.
// request returns the size of its response. The caller must release the reservation.
//
// A long poll cannot hold memory while it waits, and an unread response would be buffered outside
// the budget. A response that does not fit is therefore discarded, and requested again once its
// size is reserved. limits is adjusted before each attempt.
func (s *Service) WithBudget(ctx context.Context, limits *core.FetchLimits, request func(ctx context.Context, reserve func(int) error) (int, error)) (held *fetch.Reservation, err error) {
	maxBytes := limits.MaxBytes
	queueErr := s.Proxied.Run(ctx, func(mem *fetch.Reservation) bool {
		if mem.Held() > 0 {
			limits.Wait = 0
		}
		limits.MaxBytes = mem.ResponseBytes(maxBytes)
		ctx, cancel := context.WithTimeout(ctx, limits.Wait+ForwardGrace)
		defer cancel()
		var size int
		size, err = request(ctx, func(size int) error {
			if !mem.Grow(size, size > fetch.SmallResponse) {
				return fetch.ErrNoMemory
			}
			return nil
		})
		if err != nil {
			mem.Release()
			return !errors.Is(err, fetch.ErrNoMemory)
		}
		mem.Resize(size)
		held = mem
		return true
	})
	return held, cmp.Or(queueErr, err)
}
