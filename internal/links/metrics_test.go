package links

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/links/source"
)

type listing struct {
	Catalog
	topic topology.Topic
}

func (l listing) List() []topology.Topic { return []topology.Topic{l.topic} }

func TestLagCoversMirrorsThatWereNeverOpened(t *testing.T) {
	for _, links := range [][]source.Link{{{Name: "old"}}, nil} { // the link may have left the file
		synctest.Test(t, func(t *testing.T) {
			topic, registry := following, prometheus.NewRegistry()
			topic.Partitions, topic.Created = 3, time.Now().Add(-time.Hour)
			New(Config{Links: links, Catalog: listing{topic: topic}, Led: &memoryLog{}, Registerer: registry})
			families, err := registry.Gather()
			got := map[string]float64{}
			for _, f := range families {
				got[f.GetName()] = f.Metric[0].GetGauge().GetValue()
			}
			if err != nil || got["skein_link_lag_seconds"] != 3600 || got["skein_link_unknown_lag_partitions"] != 3 {
				t.Errorf("with %d links: %v, %v", len(links), got, err)
			}
		})
	}
}
