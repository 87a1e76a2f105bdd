package kafka

import (
	"github.com/prometheus/client_golang/prometheus"
	"github.com/skeinmq/skein/internal/base/metric"
	"github.com/skeinmq/skein/internal/transport/ingest"
)

// Metrics are shared by the Kafka listeners of a broker.
type Metrics struct {
	connections prometheus.Gauge
	rejected    prometheus.Counter
	requests    *prometheus.CounterVec
	produced    *ingest.Counters
	zone        string
	crossZone   prometheus.Counter

	relaysIn, relaysOut                          prometheus.Gauge
	relayedRequests, relayedBytes, relayFailures prometheus.Counter
}

// NewMetrics registers the metrics with r, which may be nil. If the broker has a zone, crossZone
// counts the bytes of fetch responses to consumers in other zones.
func NewMetrics(r prometheus.Registerer, zone string, crossZone prometheus.Counter) *Metrics {
	with := metric.With(r)
	m := &Metrics{
		zone: zone, crossZone: crossZone,
		produced:    ingest.NewCounters(r, "kafka"),
		connections: with.Gauge("skein_kafka_connections", "Open Kafka connections."),
		rejected:    with.Counter("skein_kafka_rejected_connections_total", "Kafka connections closed because of an invalid request, failed authentication or a limit. The log gives the cause."),
		requests:    with.CounterVec("skein_kafka_requests_total", "Kafka requests by API name.", "api"),
	}
	m.requests.WithLabelValues("Produce")
	relays := with.GaugeVec("skein_kafka_relays", "Open relays of Kafka connections: out to other brokers, or in from them.", "direction")
	m.relaysIn, m.relaysOut = relays.WithLabelValues("in"), relays.WithLabelValues("out")
	m.relayedRequests = with.Counter("skein_kafka_relayed_requests_total", "Kafka requests relayed to other brokers.")
	m.relayedBytes = with.Counter("skein_kafka_relayed_bytes_total", "Bytes of those requests and their responses.")
	m.relayFailures = with.Counter("skein_kafka_relay_failures_total", "Relays that could not be opened, or ended before a response. The client has to reconnect.")
	return m
}
