package interbroker

import (
	"strconv"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/skeinmq/skein/internal/base/metric"
	"github.com/skeinmq/skein/internal/core/topology"
)

// metrics of a Gossiper.
type metrics struct {
	up       *prometheus.GaugeVec
	relayed  *prometheus.GaugeVec
	relaying prometheus.Gauge
	downs    *prometheus.CounterVec
	connects *prometheus.CounterVec
	refusals *prometheus.CounterVec
	broken   *prometheus.CounterVec
	calls    *prometheus.CounterVec
	seconds  *prometheus.HistogramVec
	served   *prometheus.CounterVec
	purposes [purposes + 1]*purposeMetrics
}

// purposeMetrics are those of the data connections of one purpose.
type purposeMetrics struct {
	open                  prometheus.Gauge
	waiting               prometheus.Gauge
	full, writes          prometheus.Counter
	framesIn, framesOut   prometheus.Counter
	bytesIn, bytesOutward prometheus.Counter
}

func newMetrics(reg prometheus.Registerer) *metrics {
	with := metric.With(reg)
	m := &metrics{
		up:       with.GaugeVec("skein_peer_up", "1 while the peer with this ordinal responds to this broker.", "peer"),
		relayed:  with.GaugeVec("skein_peer_relayed", "1 while this broker reaches the peer with this ordinal only through another broker.", "peer"),
		relaying: with.Gauge("skein_peer_relay_connections", "Connections that this broker relays between two peers; at most 1,024 for each dialer."),
		downs:    with.CounterVec("skein_peer_downs_total", "Times that a peer went down, by reason: silent, closed, restarted, refused.", "reason"),
		connects: with.CounterVec("skein_peer_connects_total", "Connections dialed to peers, by port (gossip, data) and result (ok, refused, failed).", "port", "result"),
		refusals: with.CounterVec("skein_peer_refusals_total", "Interbroker connections rejected or closed before the handshake, by rejecting side (us, them) and reason.", "by", "reason"),
		broken:   with.CounterVec("skein_peer_broken_frames_total", "Data connections closed because of a malformed frame, by purpose.", "purpose"),
		calls:    with.CounterVec("skein_peer_calls_total", "Calls to peers, by name and result: ok, refused, down, lost.", "call", "result"),
		served:   with.CounterVec("skein_peer_requests_total", "Calls served for peers, by name and status.", "call", "code"),
		seconds:  with.HistogramVec("skein_peer_call_seconds", "Round-trip time of calls to peers.", []float64{.0002, .0005, .001, .0025, .005, .01, .025, .05, .1, .25, .5, 1, 5}, "call"),
	}
	frames := with.CounterVec("skein_peer_frames_total", "Frames on data connections, by purpose and direction (in, out).", "purpose", "direction")
	bytes := with.CounterVec("skein_peer_frame_bytes_total", "Bytes of frames on data connections.", "purpose", "direction")
	writes := with.CounterVec("skein_peer_writes_total", "Writes to data connections; each write carries all queued frames.", "purpose")
	full := with.CounterVec("skein_peer_queue_full_total", "Frames rejected because the peer's send queue was full.", "purpose")
	waiting := with.GaugeVec("skein_peer_queued_bytes", "Bytes queued for sending to peers.", "purpose")
	open := with.GaugeVec("skein_peer_data_connections", "Open data connections, dialed and accepted.", "purpose")
	// What an operator sets alerts on is there from the start: a series that appears with 1 has no increase.
	for _, reason := range []string{downSilent, downClosed, downRestarted, downRefused} {
		m.downs.WithLabelValues(reason)
	}
	for _, reason := range []string{reasonCluster, reasonVersion, reasonOrdinal, reasonAdmission, reasonMalformed, reasonTwice} {
		m.refusals.WithLabelValues("us", reason)
		m.refusals.WithLabelValues("them", reason)
	}
	m.refusals.WithLabelValues("us", reasonCrowd)
	m.refusals.WithLabelValues("us", reasonTLS)
	for p := Replication; p <= Streaming; p++ {
		s := p.String()
		m.broken.WithLabelValues(s)
		m.purposes[p] = &purposeMetrics{
			open: open.WithLabelValues(s), waiting: waiting.WithLabelValues(s),
			full: full.WithLabelValues(s), writes: writes.WithLabelValues(s),
			framesIn: frames.WithLabelValues(s, "in"), framesOut: frames.WithLabelValues(s, "out"),
			bytesIn: bytes.WithLabelValues(s, "in"), bytesOutward: bytes.WithLabelValues(s, "out"),
		}
	}
	return m
}

// peer exports the state of a remotePeer. s is nil while the peer is down.
func (m *metrics) peer(o topology.Ordinal, s *session) {
	m.up.WithLabelValues(strconv.Itoa(int(o))).Set(metric.Of(s != nil))
	m.relayed.WithLabelValues(strconv.Itoa(int(o))).Set(metric.Of(s != nil && s.route.isRelayed()))
}

func (m *metrics) forget(o topology.Ordinal) {
	m.relayed.DeleteLabelValues(strconv.Itoa(int(o)))
	m.up.DeleteLabelValues(strconv.Itoa(int(o)))
}

func (m *metrics) connect(port string, err error) {
	result := "ok"
	if asRefusal(err) != nil {
		result = "refused"
	} else if err != nil {
		result = "failed"
	}
	m.connects.WithLabelValues(port, result).Inc()
}

func (m *metrics) refusal(no *refusal) {
	by := "us"
	if no.theirs {
		by = "them"
	}
	m.refusals.WithLabelValues(by, knownReason(no.reason)).Inc()
}

func (m *metrics) brokenFrame(p Purpose) {
	m.broken.WithLabelValues(p.String()).Inc()
}

// knownReason keeps peers from making labels.
func knownReason(reason string) string {
	switch reason {
	case reasonCluster, reasonVersion, reasonOrdinal, reasonAdmission, reasonMalformed, reasonTwice, reasonTLS, reasonCrowd, reasonWithdrawn, reasonPath:
		return reason
	}
	return "other"
}

func (m *metrics) call(name, result string, took time.Duration) {
	m.calls.WithLabelValues(name, result).Inc()
	m.seconds.WithLabelValues(name).Observe(took.Seconds())
}

func (m *metrics) request(name string, status int) {
	m.served.WithLabelValues(name, strconv.Itoa(status)).Inc()
}

func (m *purposeMetrics) received(n int) {
	m.framesIn.Inc()
	m.bytesIn.Add(float64(n))
}

func (m *purposeMetrics) sent(frames int, n int64) {
	m.framesOut.Add(float64(frames))
	m.bytesOutward.Add(float64(n))
}
