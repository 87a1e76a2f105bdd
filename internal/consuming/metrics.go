package consuming

import (
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/skeinmq/skein/internal/consuming/offsets"
	"github.com/skeinmq/skein/internal/core"
)

// metrics are documented in docs/metrics.md. They also work with a nil Registerer.
type metrics struct {
	polls         *prometheus.CounterVec
	wait          prometheus.Histogram
	records       prometheus.Counter
	bytes         prometheus.Counter
	responseBytes prometheus.Counter
	aborted       prometheus.Counter
	commits       *prometheus.CounterVec
	rejected      prometheus.Counter
	writes        *prometheus.CounterVec
	snapshots     prometheus.Counter
	resets        prometheus.Counter
	lost          prometheus.Counter
	rebalances    prometheus.Counter
	moved         prometheus.Counter
	events        prometheus.Counter
	eventBytes    prometheus.Counter
	ended         *prometheus.CounterVec
	nacks         prometheus.Counter
	dead          prometheus.Counter
	dropped       prometheus.Counter
	cycles        prometheus.Counter
	timeouts      prometheus.Counter
}

func newMetrics(r prometheus.Registerer, s *Service) *metrics {
	counter := func(name, help string) prometheus.Counter {
		return prometheus.NewCounter(prometheus.CounterOpts{Namespace: "skein", Subsystem: "consume", Name: name, Help: help})
	}
	vector := func(name, help string, labels ...string) *prometheus.CounterVec {
		return prometheus.NewCounterVec(prometheus.CounterOpts{Namespace: "skein", Subsystem: "consume", Name: name, Help: help}, labels)
	}
	gauge := func(name, help string, fn func() float64) prometheus.Collector {
		return prometheus.NewGaugeFunc(prometheus.GaugeOpts{Namespace: "skein", Subsystem: "consume", Name: name, Help: help}, fn)
	}
	m := &metrics{
		polls: vector("polls_total", "Polls by outcome: records, empty, unassigned, not-leader, superseded, draining, unregistered, cancelled, error.", "outcome"),
		wait: prometheus.NewHistogram(prometheus.HistogramOpts{
			Namespace: "skein", Subsystem: "consume", Name: "poll_wait_seconds", Help: "Time that long polls waited for records.",
			Buckets: []float64{.001, .005, .01, .05, .1, .5, 1, 5, 10, 30},
		}),
		records:       counter("records_total", "Records delivered to groups, including redeliveries."),
		bytes:         counter("record_bytes_total", "Bytes of records delivered to groups, before response encoding."),
		responseBytes: counter("answer_bytes_total", "Body bytes of completely written poll and read responses."),
		aborted:       counter("answers_cut_total", "Poll responses aborted because the client disconnected or was too slow. Their records are redelivered."),
		commits:       vector("commits_total", "Offset commits applied in memory, by source: poll, commit.", "by"),
		rejected:      counter("commits_refused_total", "Offset commits rejected because the consumer no longer held the partition."),
		writes:        vector("position_writes_total", "Writes to offsets logs by result: ok, error. One write may hold the offsets of many groups.", "result"),
		snapshots:     counter("snapshots_total", "Snapshots written to compact offsets logs."),
		resets:        counter("resets_total", "Committed offsets that were reset because they were out of range."),
		lost:          counter("damaged_records_total", "Records skipped because they are damaged on disk, counted once for each group."),
		rebalances:    counter("rebalances_total", "Partition assignments recomputed after a membership change."),
		events:        counter("stream_events_total", "Records sent in streams."),
		eventBytes:    counter("stream_bytes_total", "Bytes sent in streams."),
		ended:         vector("streams_ended_total", "Ended streams by reason: client, slow, draining, superseded, topic, error.", "why"),
		moved:         counter("moved_partitions_total", "Partitions moved between members by rebalances."),
	}
	plain := func(name, help string) prometheus.Counter {
		return prometheus.NewCounter(prometheus.CounterOpts{Namespace: "skein", Name: name, Help: help})
	}
	m.nacks = plain("nacks_total", "Records nacked by consumers.")
	m.dead = plain("dead_letters_total", "Records written to dead-letter topics.")
	m.cycles = plain("dead_letter_cycles_total", "Dead letters diverted to the topic dlq-cycles because they would have returned to a topic they came from.")
	m.timeouts = plain("delivery_timeouts_total", "Deliveries counted as failed because of a session timeout or consumer crash (countTimeouts).")
	m.dropped = plain("retries_dropped_total", "Pending retries dropped because the record was removed, is damaged, or cannot be represented in the poll's encoding.")
	if r == nil {
		return m
	}
	r.MustRegister(m.nacks, m.dead, m.dropped, m.cycles, m.timeouts, prometheus.NewGaugeFunc(prometheus.GaugeOpts{
		Namespace: "skein", Name: "group_retries", Help: "Records awaiting redelivery on the partitions that this broker leads.",
	}, func() float64 { return float64(s.store.PendingRetries()) }))
	r.MustRegister(prometheus.NewGaugeFunc(prometheus.GaugeOpts{
		Namespace: "skein", Name: "dead_letters_stuck", Help: "Dead letters whose last write attempt failed, on the partitions that this broker leads.",
	}, func() float64 { return float64(s.store.StuckLetters()) }))
	r.MustRegister(m.polls, m.wait, m.records, m.bytes, m.responseBytes, m.aborted, m.commits, m.rejected, m.writes, m.snapshots, m.resets, m.lost, m.rebalances, m.moved, m.events, m.eventBytes, m.ended,
		gauge("groups", "Groups with live members.", func() float64 {
			groups, _ := s.members.counts()
			return float64(groups)
		}),
		gauge("members", "Live consumer sessions.", func() float64 {
			_, sessions := s.members.counts()
			return float64(sessions)
		}),
		gauge("waiting_polls", "Polls that are waiting for records.", func() float64 {
			n := int32(0)
			for _, g := range s.members.liveGroups() {
				n += g.waiting.Load()
			}
			return float64(n)
		}),
		gauge("streams", "Open streams.", func() float64 { return float64(s.Streamer.open.Used()) }),
		gauge("answers_in_flight_bytes", "Bytes reserved for responses that are being built or written.", func() float64 { return float64(s.reservedMemory()) }),
		gauge("memory_queued_requests", "Polls, reads and streams that are waiting for response memory.", func() float64 { return float64(s.Fetcher.queuedForMemory()) }),
	)
	return m
}

func (m *metrics) polled(o core.PollOutcome, waited time.Duration) {
	m.polls.WithLabelValues(string(o)).Inc()
	if waited > 0 {
		m.wait.Observe(waited.Seconds())
	}
}

func (m *metrics) delivered(records, bytes int) {
	m.records.Add(float64(records))
	m.bytes.Add(float64(bytes))
}

func (m *metrics) responded(bytes int, err error) {
	if err == nil {
		m.responseBytes.Add(float64(bytes))
	}
}

func (m *metrics) responseAborted() { m.aborted.Inc() }

func (m *metrics) committed(why offsets.Reason, done, rejected int) {
	by := "poll"
	if why == offsets.ByCommit {
		by = "commit"
	}
	m.commits.WithLabelValues(by).Add(float64(done))
	m.rejected.Add(float64(rejected))
}

func (m *metrics) offsetWrite(err error) {
	if err != nil {
		m.writes.WithLabelValues("error").Inc()
		return
	}
	m.writes.WithLabelValues("ok").Inc()
}

func (m *metrics) snapshot() { m.snapshots.Inc() }

func (m *metrics) reset() { m.resets.Inc() }

func (m *metrics) damaged(records int64) { m.lost.Add(float64(records)) }

func (m *metrics) reassigned(moved int) {
	m.rebalances.Inc()
	m.moved.Add(float64(moved))
}

func (m *metrics) streamed(records int) { m.events.Add(float64(records)) }

func (m *metrics) streamedBytes(n int) { m.eventBytes.Add(float64(n)) }

func (m *metrics) streamEnded(why string) { m.ended.WithLabelValues(why).Inc() }

func (m *metrics) nacked(records int) { m.nacks.Add(float64(records)) }

func (m *metrics) deadLetter() { m.dead.Inc() }

func (m *metrics) retryDropped() { m.dropped.Inc() }
