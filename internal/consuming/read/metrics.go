package read

import (
	"github.com/prometheus/client_golang/prometheus"

	"github.com/skeinmq/skein/internal/base/fair"
	"github.com/skeinmq/skein/internal/base/metric"
)

// metrics are documented in docs/reference/metrics.md. They also work with a nil Registerer.
type metrics struct {
	records, recordBytes, responseBytes, damaged, events, eventBytes prometheus.Counter
	streamsEnded, visitorLimits                                      *prometheus.CounterVec
	sharedStreams                                                    prometheus.Gauge
}

func newMetrics(r prometheus.Registerer, s *Service) metrics {
	with := metric.With(r)
	gauge := func(name, help string, fn func() int64) {
		with.GaugeFunc("skein_consume_"+name, help, func() float64 { return float64(fn()) })
	}
	local := s.Reader.Memory
	local.Register(r, "read_bytes")
	s.Proxied.Register(r, "proxied_read_bytes")
	s.streams.Register(r)
	s.queued.Register(r)
	fair.RegisterMetrics(r, "catch_up_reads", int64(cap(s.Reader.CatchUp)), func() int64 { return int64(len(s.Reader.CatchUp)) })
	gauge("streams", "Open streams.", s.streams.Used)
	gauge("answers_in_flight_bytes", "Bytes reserved for responses that are being built or written.",
		func() int64 { return local.Used() + s.Proxied.Used() })
	gauge("memory_queued_requests", "Polls, reads and streams that are waiting for response memory.",
		func() int64 { return local.Queued() + s.Proxied.Queued() })
	gauge("key_filter_bytes", "Memory of the filters that let streams and searches skip the records of other keys.", s.Reader.KeyFilters.Bytes)
	return metrics{
		records:       with.Counter("skein_consume_records_total", "Records delivered to groups, including redeliveries."),
		recordBytes:   with.Counter("skein_consume_record_bytes_total", "Bytes of records delivered to groups, before response encoding."),
		responseBytes: with.Counter("skein_consume_answer_bytes_total", "Body bytes of completely written poll and read responses."),
		damaged:       with.Counter("skein_consume_damaged_records_total", "Records skipped because they are damaged on disk, counted once for each group."),
		events:        with.Counter("skein_consume_stream_events_total", "Records sent in streams."),
		eventBytes:    with.Counter("skein_consume_stream_bytes_total", "Bytes sent in streams."),
		sharedStreams: with.Gauge("skein_consume_shared_streams", "Open streams that have caught up and share their topic's reader."),
		visitorLimits: with.CounterVec("skein_consume_feed_limits_total", "Times that the key of a feed token has reached a limit: streams (rejected) or reads (delayed).", "limit"),
		streamsEnded:  with.CounterVec("skein_consume_streams_ended_total", "Ended streams by reason: client, slow, draining, superseded, topic, error.", "why"),
	}
}

// Delivered counts records that were delivered, and their size before encoding.
func (s *Service) Delivered(records, bytes int) {
	s.metrics.records.Add(float64(records))
	s.metrics.recordBytes.Add(float64(bytes))
}

// Responded counts the result of a core.Responder.
func (s *Service) Responded(bytes int, err error) {
	if err == nil {
		s.metrics.responseBytes.Add(float64(bytes))
	}
}
