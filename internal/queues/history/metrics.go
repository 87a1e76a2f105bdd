package history

import "github.com/prometheus/client_golang/prometheus"

// maxLabeledQueues is how many queues have series of their own. All others share the empty label.
const maxLabeledQueues = 1000

// bucketsMs are few, because each adds two series for every queue.
var bucketsMs = [...]int64{100, 1000, 10_000, 60_000, 600_000}

var (
	ackedDesc    = queueDesc("skein_queue_acked_total", "Jobs that workers have acknowledged.")
	failedDesc   = queueDesc("skein_queue_failed_total", "Deliveries of jobs that ended with a nack or an expired lease. Postponing is no failure.")
	deadDesc     = queueDesc("skein_queue_dead_total", "Jobs that their queue has given up on.")
	replacedDesc = queueDesc("skein_queue_replaced_total", "Jobs that were skipped for a later one of their key.")
	waitDesc     = queueDesc("skein_queue_wait_seconds", "Time from when a job or its retry was due to its delivery.")
	runDesc      = queueDesc("skein_queue_run_seconds", "Time from a job's delivery to its acknowledgement or failure.")
)

func queueDesc(name, help string) *prometheus.Desc {
	return prometheus.NewDesc(name, help, []string{"queue"}, nil)
}

// totals are the metrics of a queue. They are plain numbers under the Store's lock, because the library's
// own types would cost each job several atomic operations.
type totals struct {
	Counts
	replaced  int64
	wait, run histogram
}

func (t *totals) add(events []Event) {
	for i := range events {
		e := &events[i]
		t.count(e.Kind)
		if e.Kind == Started {
			t.wait.observe(e.elapsed())
		} else if e.isTimedRun() {
			t.run.observe(e.elapsed())
		}
	}
}

type histogram struct {
	count   uint64
	sumMs   float64
	buckets [len(bucketsMs)]uint64 // cumulative
}

func (h *histogram) observe(ms int64) {
	h.count++
	h.sumMs += float64(ms)
	for i, bound := range bucketsMs {
		if ms <= bound {
			h.buckets[i]++
		}
	}
}

func (h *histogram) metric(desc *prometheus.Desc, queue string) prometheus.Metric {
	buckets := map[float64]uint64{}
	for i, bound := range bucketsMs {
		buckets[seconds(bound)] = h.buckets[i]
	}
	return prometheus.MustNewConstHistogram(desc, h.count, h.sumMs/1000, buckets, queue)
}

type collector struct{ store *Store }

func (c collector) Describe(out chan<- *prometheus.Desc) { prometheus.DescribeByCollect(c, out) }

func (c collector) Collect(out chan<- prometheus.Metric) {
	for queue, t := range c.store.copyTotals() {
		out <- prometheus.MustNewConstMetric(ackedDesc, prometheus.CounterValue, float64(t.Acked), queue)
		out <- prometheus.MustNewConstMetric(failedDesc, prometheus.CounterValue, float64(t.Failed), queue)
		out <- prometheus.MustNewConstMetric(deadDesc, prometheus.CounterValue, float64(t.Dead), queue)
		out <- prometheus.MustNewConstMetric(replacedDesc, prometheus.CounterValue, float64(t.replaced), queue)
		out <- t.wait.metric(waitDesc, queue)
		out <- t.run.metric(runDesc, queue)
	}
}

// copyTotals returns the totals by label.
func (s *Store) copyTotals() map[string]totals {
	s.mu.Lock()
	defer s.mu.Unlock()
	byLabel := map[string]totals{"": s.unlabeled}
	for name, q := range s.queues {
		if q.totals != nil {
			byLabel[name] = *q.totals
		}
	}
	return byLabel
}
