package main

import (
	"maps"
	"testing"
)

func TestSeriesAddUpToCounts(t *testing.T) {
	counts, err := sumSeries([]byte(`# TYPE go_memstats_mallocs_total counter
go_memstats_mallocs_total 1.5e+06
skein_http_requests_total{code="200",route="POST /v1/queues/{queue}/receive"} 1
skein_kafka_requests_total{api="Produce"} 20
skein_produce_requests_total{door="kafka",outcome="ok"} 20
skein_produce_requests_total{door="http",outcome="ok"} 300
skein_peer_frames_total{direction="in",purpose="replication"} 5
skein_peer_frames_total{direction="out",purpose="replication"} 7
`))
	want := figures{allocations: 1_500_000, requests: 321, peerFrames: 7}
	if err != nil || !maps.Equal(counts, want) {
		t.Errorf("got %v and %v, want %v", counts, err, want)
	}
}

func TestTrafficCountsEachByteOnce(t *testing.T) {
	total, err := sumTraffic(`Inter-|   Receive    |  Transmit
       lo: 9000 1 0 0 0 0 0 0 9000 1 0 0 0 0 0 0
link0-1-0:    1 1 0 0 0 0 0 0   20 1 0 0 0 0 0 0
link0-1-1: 5000 1 0 0 0 0 0 0  300 1 0 0 0 0 0 0
`)
	if err != nil || total != 321 {
		t.Errorf("got %v and %v, want 321", total, err)
	}
}

func TestSmallCountsKeepTheirDigits(t *testing.T) {
	all := results{
		attempt(skeinDefault, "drain", 0, figures{requests: 0.000134}),
		attempt(skeinKafka, "drain", 0, figures{requests: 0}),
	}
	requireText(t, table(all, countSections), "Client requests per record", "| Drain a backlog | 0.00013 | 0 |\n")
}
