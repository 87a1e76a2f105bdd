package auth

import (
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/skeinmq/skein/internal/base/metric"
	"github.com/skeinmq/skein/internal/core"
)

// The metrics name no token or user: their number would be unbounded, and a scrape needs no credentials.
var (
	tokenExpiryDesc = prometheus.NewDesc("skein_token_expiry_timestamp_seconds",
		"Earliest expiry of an API token or SQS key that is in use, as Unix time. Absent if none is.", nil, nil)
	tokensExpiringDesc = prometheus.NewDesc("skein_tokens_expiring",
		"API tokens and SQS keys that are in use and expire soon, by life: short (at most a day) or long.", []string{"life"}, nil)
)

const (
	shortLife = "short"
	longLife  = "long"
)

func lifeLabel(t core.TokenInfo) string {
	if t.IsShortLived() {
		return shortLife
	}
	return longLife
}

func newExpiredLogins(with metric.Factory) *prometheus.CounterVec {
	logins := with.CounterVec("skein_token_expired_logins_total",
		"Logins with an expired API token or SQS key, by life: short (at most a day) or long.", "life")
	logins.WithLabelValues(shortLife)
	logins.WithLabelValues(longLife)
	return logins
}

// expiryCollector exports nothing while this broker has no current accounts.
type expiryCollector struct{ auth *authenticator }

func (expiryCollector) Describe(descs chan<- *prometheus.Desc) {
	descs <- tokenExpiryDesc
	descs <- tokensExpiringDesc
}

func (c expiryCollector) Collect(metrics chan<- prometheus.Metric) {
	s, err := c.auth.store.latest()
	if err != nil {
		return
	}
	now := time.Now()
	var earliest time.Time
	expiring := map[string]float64{shortLife: 0, longLife: 0}
	for _, stored := range s.Tokens {
		t := c.auth.uses.current(stored.TokenInfo)
		if !t.IsInUse(now) {
			continue
		}
		if earliest.IsZero() || t.Expires.Before(earliest) {
			earliest = t.Expires
		}
		if t.ExpiresSoon(now) {
			expiring[lifeLabel(t)]++
		}
	}
	if !earliest.IsZero() {
		metrics <- prometheus.MustNewConstMetric(tokenExpiryDesc, prometheus.GaugeValue, float64(earliest.Unix()))
	}
	for life, count := range expiring {
		metrics <- prometheus.MustNewConstMetric(tokensExpiringDesc, prometheus.GaugeValue, count, life)
	}
}
