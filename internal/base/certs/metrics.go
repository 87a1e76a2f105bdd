package certs

import (
	"crypto/x509"
	"slices"

	"github.com/prometheus/client_golang/prometheus"
)

type metrics struct {
	expiry                   *prometheus.GaugeVec
	reloadFailing, openPlain prometheus.Gauge
	secure, plain, failed    prometheus.Counter
}

func newMetrics(r prometheus.Registerer, scope string) *metrics {
	accepted := prometheus.NewCounterVec(prometheus.CounterOpts{
		Name: "skein_tls_connections_total", Help: "Connections to ports with TLS, by result: tls, plaintext or failed.",
	}, []string{"result"})
	m := &metrics{
		expiry: prometheus.NewGaugeVec(prometheus.GaugeOpts{
			Name: "skein_tls_expiry_timestamp_seconds", Help: "Earliest expiry in the loaded cert or ca file, as Unix time.",
		}, []string{"file"}),
		reloadFailing: prometheus.NewGauge(prometheus.GaugeOpts{
			Name: "skein_tls_reload_failing", Help: "1 while the TLS files are invalid and the previous certificates remain in use.",
		}),
		openPlain: prometheus.NewGauge(prometheus.GaugeOpts{
			Name: "skein_tls_plaintext_connections", Help: "Open plaintext connections to ports where TLS is optional.",
		}),
		secure: accepted.WithLabelValues("tls"),
		plain:  accepted.WithLabelValues("plaintext"),
		failed: accepted.WithLabelValues("failed"),
	}
	if r != nil {
		prometheus.WrapRegistererWith(prometheus.Labels{"scope": scope}, r).MustRegister(accepted, m.expiry, m.reloadFailing, m.openPlain)
	}
	return m
}

func (m *metrics) setExpiry(file string, list []*x509.Certificate) {
	if len(list) > 0 {
		first := slices.MinFunc(list, func(a, b *x509.Certificate) int { return a.NotAfter.Compare(b.NotAfter) })
		m.expiry.WithLabelValues(file).Set(float64(first.NotAfter.Unix()))
	}
}
