package certs

import (
	"crypto/x509"
	"slices"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/skeinmq/skein/internal/base/metric"
)

type metrics struct {
	expiry                   *prometheus.GaugeVec
	reloadFailing, openPlain prometheus.Gauge
	secure, plain, failed    prometheus.Counter
}

func newMetrics(r prometheus.Registerer, scope string) *metrics {
	with := metric.With(prometheus.WrapRegistererWith(prometheus.Labels{"scope": scope}, r))
	accepted := with.CounterVec("skein_tls_connections_total", "Connections to ports with TLS, by result: tls, plaintext or failed.", "result")
	return &metrics{
		expiry:        with.GaugeVec("skein_tls_expiry_timestamp_seconds", "Earliest expiry in the loaded cert or ca file, as Unix time.", "file"),
		reloadFailing: with.Gauge("skein_tls_reload_failing", "1 while the TLS files are invalid and the previous certificates remain in use."),
		openPlain:     with.Gauge("skein_tls_plaintext_connections", "Open plaintext connections to ports where TLS is optional."),
		secure:        accepted.WithLabelValues("tls"),
		plain:         accepted.WithLabelValues("plaintext"),
		failed:        accepted.WithLabelValues("failed"),
	}
}

func (m *metrics) setExpiry(file string, list []*x509.Certificate) {
	if len(list) > 0 {
		first := slices.MinFunc(list, func(a, b *x509.Certificate) int { return a.NotAfter.Compare(b.NotAfter) })
		m.expiry.WithLabelValues(file).Set(float64(first.NotAfter.Unix()))
	}
}
