package producing

import (
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/skeinmq/skein/internal/base/memory"
	"github.com/skeinmq/skein/internal/base/metric"
	"github.com/skeinmq/skein/internal/producing/dedup"
)

// coalescerMetrics describe group commits and batches for all protocols.
type coalescerMetrics struct {
	records, bytes   atomic.Int64
	batches          prometheus.Counter
	stored           prometheus.Counter
	failed           prometheus.Counter
	held             prometheus.Counter
	overlapped       prometheus.Counter
	retried          prometheus.Counter
	forwarded        prometheus.Counter
	received         prometheus.Counter
	duplicates       prometheus.Counter
	forwarding       prometheus.Histogram
	seconds, sealing prometheus.Histogram
	commitBytes      prometheus.Histogram
	commitRequests   prometheus.Histogram
	commitLogs       prometheus.Histogram
	batchBytes       prometheus.Histogram
}

func newCoalescerMetrics(r prometheus.Registerer, heldBytes func() float64, workspace *memory.Budget, p *dedup.Sequences) *coalescerMetrics {
	with := metric.With(r)
	sizes := prometheus.ExponentialBuckets(256, 4, 9) // 256 B to 16 MiB
	m := &coalescerMetrics{
		batches:        with.Counter("skein_produce_chunks_total", "Record batches committed."),
		stored:         with.Counter("skein_produce_stored_bytes_total", "Record batches committed, in bytes as stored (compressed)."),
		failed:         with.Counter("skein_produce_failed_chunks_total", "Record batches whose commit failed or has an unknown outcome."),
		held:           with.Counter("skein_produce_held_requests_total", "Requests delayed because a range was between generations or its leader could not be reached."),
		overlapped:     with.Counter("skein_produce_overlapped_rounds_total", "Group commits that started while an earlier one of their range was in flight."),
		retried:        with.Counter("skein_produce_retried_chunks_total", "Record batch retries after a generation change, a leader change or a lost response."),
		forwarded:      with.Counter("skein_produce_forwarded_chunks_total", "Record batches forwarded to a range leader, including retries."),
		received:       with.Counter("skein_produce_received_chunks_total", "Record batches received from other brokers, including retries."),
		duplicates:     with.Counter("skein_produce_duplicate_chunks_total", "Duplicate record batches that were dropped."),
		forwarding:     with.Histogram("skein_produce_forward_seconds", "Round-trip time of forwarding record batches to a range leader.", prometheus.ExponentialBuckets(100e-6, 2.5, 12)),
		seconds:        with.Histogram("skein_produce_round_seconds", "Duration of a group commit.", prometheus.ExponentialBuckets(100e-6, 2.5, 12)),
		sealing:        with.Histogram("skein_produce_seal_seconds", "Time spent encoding and compressing the last batches of a group commit.", prometheus.ExponentialBuckets(10e-6, 4, 8)),
		commitBytes:    with.Histogram("skein_produce_round_bytes", "Uncompressed bytes per group commit.", sizes),
		commitRequests: with.Histogram("skein_produce_round_requests", "Requests per group commit.", prometheus.ExponentialBuckets(1, 4, 8)),
		commitLogs:     with.Histogram("skein_produce_round_logs", "Partition logs per group commit.", prometheus.ExponentialBuckets(1, 2, 10)),
		batchBytes:     with.Histogram("skein_produce_chunk_bytes", "Size of record batches, in bytes as stored (compressed).", sizes),
	}
	with.CounterFunc("skein_produce_records_total", "Records committed, excluding internal logs.", func() float64 { return float64(m.records.Load()) })
	with.CounterFunc("skein_produce_bytes_total", "Bytes of keys, values and headers committed, excluding internal logs.", func() float64 { return float64(m.bytes.Load()) })
	with.GaugeFunc("skein_produce_held_bytes", "Bytes of the memory budget held by request bodies and pending writes.", heldBytes)
	with.GaugeFunc("skein_produce_workspace_bytes", "Memory reserved for parsing, decompressing and encoding the records of produce requests.", func() float64 { return float64(workspace.Used()) })
	with.GaugeFunc("skein_produce_producers", "Producer and partition pairs tracked for deduplication.", func() float64 { return float64(p.Len()) })
	return m
}

// Produced returns the records and bytes committed so far, excluding internal logs.
func (c *Coalescer) Produced() (records, bytes int64) {
	return c.metrics.records.Load(), c.metrics.bytes.Load()
}

// commitStats counts the results of settled batches.
type commitStats struct {
	records, bytes, batches, stored, failed int64
}

func (m *coalescerMetrics) observeSealed(gc *groupCommit, batches []*batch) {
	m.sealing.Observe(time.Since(gc.began).Seconds())
	for _, rb := range batches {
		m.batchBytes.Observe(float64(len(rb.sealed.Bytes)))
	}
}

func (m *coalescerMetrics) observe(gc *groupCommit, t commitStats) {
	m.records.Add(t.records)
	m.bytes.Add(t.bytes)
	m.batches.Add(float64(t.batches))
	m.stored.Add(float64(t.stored))
	m.failed.Add(float64(t.failed))
	m.seconds.Observe(time.Since(gc.began).Seconds())
	m.commitBytes.Observe(float64(gc.bytes))
	m.commitRequests.Observe(float64(gc.requests))
	m.commitLogs.Observe(float64(len(gc.order)))
}

// heldBytes returns the used part of the budget. Arriving bodies count as far as the budget reaches.
func (c *Coalescer) heldBytes() float64 {
	used := c.budget.Used()
	if c.cfg.Arriving != nil && used < c.cfg.MemoryBudget {
		used = min(used+c.cfg.Arriving.Used(), c.cfg.MemoryBudget)
	}
	return float64(used)
}
