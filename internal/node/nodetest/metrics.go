package nodetest

import (
	"io"
	"net/http"
	"strconv"
	"strings"
)

// Metric returns the value of a series, such as `skein_pool_used{pool="connections"}`, which must exist.
func (b *Broker) Metric(series string) float64 {
	b.t.Helper()
	client := http.Client{Timeout: timeout, Transport: &http.Transport{DisableKeepAlives: true}}
	resp, err := client.Get("http://" + b.MetricsAddr + "/metrics")
	b.must(err)
	defer resp.Body.Close()
	page, err := io.ReadAll(resp.Body)
	b.must(err)
	_, rest, found := strings.Cut(string(page), "\n"+series+" ")
	if !found {
		b.t.Fatalf("the broker has no series %s", series)
	}
	text, _, _ := strings.Cut(rest, "\n")
	value, err := strconv.ParseFloat(text, 64)
	b.must(err)
	return value
}
