package members

import (
	"github.com/prometheus/client_golang/prometheus"

	"github.com/skeinmq/skein/internal/base/metric"
)

// metrics are documented in docs/reference/metrics.md.
type metrics struct {
	rebalances prometheus.Counter
	moved      prometheus.Counter
	timeouts   prometheus.Counter
}

func newMetrics(r prometheus.Registerer, table *Table) metrics {
	with := metric.With(r)
	with.GaugeFunc("skein_consume_groups", "Groups with live members.", func() float64 {
		groups, _ := table.Counts()
		return float64(groups)
	})
	with.GaugeFunc("skein_consume_members", "Live consumer sessions.", func() float64 {
		_, sessions := table.Counts()
		return float64(sessions)
	})
	with.GaugeFunc("skein_consume_waiting_polls", "Polls that are waiting for records.", func() (n float64) {
		for _, g := range table.LiveGroups() {
			n += float64(g.Waiting.Load())
		}
		return n
	})
	return metrics{
		rebalances: with.Counter("skein_consume_rebalances_total", "Partition assignments recomputed after a membership change."),
		moved:      with.Counter("skein_consume_moved_partitions_total", "Partitions moved between members by rebalances."),
		timeouts:   with.Counter("skein_delivery_timeouts_total", "Deliveries counted as failed because of a session timeout or consumer crash (countTimeouts)."),
	}
}
