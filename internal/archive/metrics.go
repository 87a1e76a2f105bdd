package archive

import (
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/skeinmq/skein/internal/base/metric"
)

// Totals describes the logs that this broker leads.
type Totals struct {
	ArchivedBytes int64         // of the objects that hold retained records
	PendingBytes  int64         // on the disks only
	Lag           time.Duration // the longest that a due upload or listing has waited
	Diverged      int           // logs (A8)
}

// Totals returns the current totals.
func (a *Archiver) Totals() (t Totals) {
	for _, l := range a.ledLogs() {
		l.mu.Lock()
		t.ArchivedBytes, t.PendingBytes = t.ArchivedBytes+l.bytes, t.PendingBytes+l.backlog.bytes
		if !l.due.IsZero() {
			t.Lag = max(t.Lag, time.Since(l.due))
		}
		if l.diverged {
			t.Diverged++
		}
		l.mu.Unlock()
	}
	return t
}

type metrics struct {
	uploaded, evicted, read, unreadable prometheus.Counter
	errors                              *prometheus.CounterVec
}

func newMetrics(r prometheus.Registerer, totals func() Totals, encoders *encoders) *metrics {
	with := metric.With(r)
	gauge := func(name, help string, value func(Totals) float64) {
		with.GaugeFunc(name, help, func() float64 { return value(totals()) })
	}
	gauge("skein_archive_bytes", "Size of the archived objects of the partitions that this broker leads, without those that only backups need.",
		func(t Totals) float64 { return float64(t.ArchivedBytes) })
	gauge("skein_archive_pending_bytes", "Records of the partitions that this broker leads that are in no archived object yet.",
		func(t Totals) float64 { return float64(t.PendingBytes) })
	gauge("skein_archive_lag_seconds", "The longest that a partition's due upload has waited. A slowly written partition is due after 24 hours.",
		func(t Totals) float64 { return t.Lag.Seconds() })
	gauge("skein_archive_diverged_logs", "Partitions that are neither archived nor evicted, because the archive has other records at the same offsets.",
		func(t Totals) float64 { return float64(t.Diverged) })
	with.GaugeFunc("skein_archive_uploads", "Archive uploads in progress: at most 2 to 8, by the memory limit.", func() float64 { return float64(len(encoders.inUse)) })
	m := &metrics{
		uploaded:   with.Counter("skein_archive_uploaded_bytes_total", "Bytes of objects that were added to the archive."),
		evicted:    with.Counter("skein_archive_evicted_offsets_total", "Offsets that left the disks and stay readable from the archive."),
		read:       with.Counter("skein_archive_read_bytes_total", "Bytes that were downloaded from the archive for consumers."),
		unreadable: with.Counter("skein_archive_unreadable_total", "Reads that found an archived object missing or damaged, counted once per partition and 30 seconds."),
		errors:     with.CounterVec("skein_archive_errors_total", "Failed archive operations, which are retried: list, upload, read, retain or delete.", "operation"),
	}
	for _, operation := range []string{"list", "upload", "read", "retain", "delete"} {
		m.errors.WithLabelValues(operation)
	}
	return m
}
