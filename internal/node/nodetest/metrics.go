package nodetest

import (
	"net/http"
	"strconv"
	"strings"
)

// Metric returns the value of a series, such as `skein_pool_used{pool="connections"}`, which must exist.
func (b *Broker) Metric(series string) float64 {
	b.t.Helper()
	_, page := b.send(http.MethodGet, "http://"+b.MetricsAddr+"/metrics", "")
	_, rest, found := strings.Cut(string(page), "\n"+series+" ")
	if !found {
		b.t.Fatalf("the broker has no series %s", series)
	}
	text, _, _ := strings.Cut(rest, "\n")
	value, err := strconv.ParseFloat(text, 64)
	b.must(err)
	return value
}
