package data

import (
	"fmt"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/skeinmq/skein/internal/base/metric"
)

// metrics are updated whether or not they are registered.
type metrics struct {
	records, bytes, failures, damaged, truncated, journalWaits, retired prometheus.Counter
	compactedRecords, compactionBytes, tailHits                         prometheus.Counter
	commits, checkpoints                                                prometheus.Histogram
	gauges                                                              []prometheus.Collector
}

func newMetrics(s *Store) *metrics {
	counter := metric.With(nil).Counter
	times := prometheus.ExponentialBuckets(50e-6, 2.5, 14)
	gauge := func(name, help string, fn func() float64) prometheus.Collector {
		return prometheus.NewGaugeFunc(prometheus.GaugeOpts{Name: name, Help: help}, fn)
	}
	return &metrics{
		records:      counter("skein_log_appended_records_total", "Records appended to logs."),
		bytes:        counter("skein_log_appended_bytes_total", "Stored bytes of record batches appended to logs."),
		failures:     counter("skein_log_failures_total", "Failed writes and flushes of logs or the commit journal."),
		damaged:      counter("skein_log_damaged_records_total", "Damaged records found on the local disk since the broker started."),
		truncated:    counter("skein_log_cut_bytes_total", "Unacknowledged or unflushed bytes truncated from logs during recovery."),
		retired:      counter("skein_log_retired_bytes_total", "Bytes of segments removed by retention, log start changes or topic deletion."),
		journalWaits: counter("skein_journal_waits_total", "Group commits that waited for a checkpoint because the journal was full."),
		tailHits:     counter("skein_log_tail_cache_hits_total", "Reads at the end of a log that shared another consumer's copy of the batches."),

		compactedRecords: counter("skein_compaction_removed_records_total", "Superseded records and expired tombstones removed by compaction."),
		compactionBytes:  counter("skein_compaction_written_bytes_total", "Bytes of segments and temporary files written by compaction."),

		commits:     metric.With(nil).Histogram("skein_log_commit_seconds", "Duration of a group commit, including any flush that the flush policy requires.", times),
		checkpoints: metric.With(nil).Histogram("skein_log_checkpoint_seconds", "Duration of a checkpoint, including segment flushes.", times),
		gauges: []prometheus.Collector{
			gauge("skein_disk_free_bytes", "Free space on the data directory's file system.", func() float64 { return float64(s.reserve.LastUsage().Free) }),
			gauge("skein_disk_total_bytes", "Size of the data directory's file system.", func() float64 { return float64(s.reserve.LastUsage().Total) }),
			gauge("skein_disk_reserve_bytes", "Size of the reserve file.", func() float64 { return float64(s.reserve.LastUsage().Reserve) }),
			gauge("skein_disk_allowance_bytes", "Space that dead letters and other writes which finish jobs may still use on a full disk.", func() float64 { return float64(s.reserve.LastUsage().Allowance) }),
			gauge("skein_disk_full", "1 while produce requests are rejected because the disk is full.", func() float64 { return metric.Of(s.reserve.LastUsage().Full) }),
			gauge("skein_journal_direct_io", "1 if the commit journal is written with direct I/O, 0 if it is buffered or unused.", func() float64 { return metric.Of(s.writes.directJournal()) }),
			gauge("skein_log_failed", "Logs that are rejecting appends until repaired.", func() float64 { return float64(s.writes.failedLogs.Load()) }),
			gauge("skein_logs", "Partition logs stored on this broker.", func() float64 { return float64(s.logs.count()) }),
			gauge("skein_log_tail_cache_bytes", "Memory for batches that consumers at the end of a log share; at most 4 MiB.", func() float64 { return float64(s.tails.bytes()) }),
			gauge("skein_log_open_files", "Open segment files.", func() float64 { return float64(s.files.Len()) }),
		},
	}
}

func (m *metrics) register(reg prometheus.Registerer) error {
	if reg == nil {
		return nil
	}
	all := append([]prometheus.Collector{m.records, m.bytes, m.failures, m.damaged, m.truncated, m.retired, m.journalWaits, m.compactedRecords, m.compactionBytes, m.tailHits, m.commits, m.checkpoints}, m.gauges...)
	for _, c := range all {
		if err := reg.Register(c); err != nil {
			return fmt.Errorf("register storage metrics: %w", err)
		}
	}
	return nil
}
