package queues

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/google/uuid"
	"github.com/prometheus/client_golang/prometheus"
	"github.com/skeinmq/skein/internal/base/fair"
	"github.com/skeinmq/skein/internal/base/metric"
	"github.com/skeinmq/skein/internal/consuming/keyorder"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/queues/dispatch"
	"github.com/skeinmq/skein/internal/queues/history"
	"github.com/skeinmq/skein/internal/queues/ledger"
	"github.com/skeinmq/skein/internal/queues/ratelimit"
	"golang.org/x/sync/singleflight"
)

// Leader owns the ledgers of the partitions that this broker leads, and the memory for reading their
// records. It reports the absence of a job only under its lease. It implements core.QueueLeases, and is
// safe for concurrent use.
type Leader struct {
	*peers
	partitions partitionSet
	feeds      feedSet
	dispatcher *dispatch.Dispatcher // the Service uses it too, so that all receivers wait in one line
	seen       seenWorkers          // likewise
	rotations  rotations
	waker      *waker
	rates      *ratelimit.Gate
	keyOrder   *keyorder.Gate
	pulls      singleflight.Group
	opened     atomic.Pointer[openedRanges]
	unfinished chan struct{} // wakes maintain

	memory    *fair.Pool // of entries; shared with the Coordinator's definitions
	cache     *fair.Pool // of cursors
	parked    *ledger.Budget
	surveys   *ledger.Budget
	outcomes  *ledger.Budget
	history   *history.Store
	exports   exportCache
	retaining prometheus.Gauge
}

func newLeader(pr *peers, memory *fair.Pool) *Leader {
	cfg := &pr.cfg
	ld := &Leader{
		peers:      pr,
		partitions: partitionSet{open: map[topology.LogID]*partition{}},
		feeds:      feedSet{cluster: cfg.Cluster, self: cfg.Self, topics: map[uuid.UUID]*topicFeeds{}},
		unfinished: make(chan struct{}, 1),
		waker:      newWaker(pr),
		seen:       seenWorkers{pool: cfg.newPool("queue_workers", maxSeenWorkers), byKey: map[workerKey]*seenWorker{}},
		memory:     memory,
		cache:      cfg.newPool("queue_cache_bytes", cfg.Reads.Reader.Memory.Limit/4),
		parked:     cfg.newBudget("queue_parked_bytes", cfg.MemoryBytes),
		surveys:    cfg.newBudget("queue_survey_bytes", cfg.MemoryBytes),
		outcomes:   cfg.newBudget("queue_outcome_bytes", cfg.MemoryBytes/2),
		exports:    exportCache{memory: cfg.newPool("queue_export_bytes", cfg.MemoryBytes), last: map[exportKey]*ledgerExport{}},
		history:    history.New(time.Now(), cfg.MemoryBytes/4, cfg.Registerer),
	}
	ld.retaining = metric.With(cfg.Registerer).Gauge("skein_queue_retaining_partitions",
		"Partitions led by this broker whose retention waits for a queue's unsettled jobs.")
	ld.rates = ratelimit.NewGate(pr.askTokens, ld.feeds.mark)
	cfg.Records.OnAdvance(func(log topology.LogID, _ topology.Offset) { ld.feeds.mark(log, "") })
	return ld
}

// tick does the periodic work that needs no other broker.
func (ld *Leader) tick(ctx context.Context) {
	for _, pt := range ld.partitions.all() {
		pt.expireCursors(false)
		pt.restores.expire()
		if ld.cfg.TopicDeleted(pt.log.Topic) {
			pt.watches.wakeAll()
		}
	}
	ld.exports.expire()
	ld.seen.expire()
	ld.updateFloors(ctx)
	ld.feeds.dropDeleted(ld.cfg.TopicDeleted)
	ld.feeds.expire()
}

// routesOf returns the current leaders of a topic's partitions.
func (ld *Leader) routesOf(t *topology.Topic) *routes {
	routes, _ := ld.feeds.get(t, "")
	return routes
}
