package dedup

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/google/uuid"
	"github.com/prometheus/client_golang/prometheus"
	"github.com/rs/zerolog"
	"github.com/skeinmq/skein/internal/core/recordbatch"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/producing/fixture"
)

// poolMetric returns one of the shared metrics of a pool.
func poolMetric(t *testing.T, reg *prometheus.Registry, name, pool string) float64 {
	t.Helper()
	families, _ := reg.Gather()
	for _, f := range families {
		for _, m := range f.GetMetric() {
			if f.GetName() == name && m.GetLabel()[0].GetValue() == pool {
				return m.GetGauge().GetValue() + m.GetCounter().GetValue()
			}
		}
	}
	t.Fatalf("no %s for %s", name, pool)
	return 0
}

func TestFloodOfProducersSparesOtherTenants(t *testing.T) {
	const limit, flood, spared = 100, 1000, 10
	own := func(int64) topology.LogID { return fixture.NewTopic("flood", 1).Log(0) }
	for _, c := range []struct {
		name           string
		victim, author string // empty on a follower
		log            func(id int64) topology.LogID
	}{
		{"own topic", "b", "a", own},
		{"same partition", "b", "a", func(int64) topology.LogID { return fixture.TopicA.Log(0) }},
		{"many replicated topics", "b", "", func(id int64) topology.LogID { return fixture.NewTopic(fmt.Sprint(id), 1).Log(0) }},
		{"many topics of another creator", "", "", func(id int64) topology.LogID { return fixture.NewTopic(fmt.Sprint(id), 1).Log(0) }},
		{"follower of the victim", "", "a", own},
		{"follower of both", "", "", own},
	} {
		for pool, kind := range map[string]int64{"producer_ids": 0, "batch_idempotency_keys": keyIDBit} {
			t.Run(c.name+"/"+pool, func(t *testing.T) {
				p, reg := NewSequences(fixture.NewStore(), nil, limit, zerolog.Nop()), prometheus.NewRegistry()
				p.Register(reg)
				if strings.HasSuffix(c.name, "creator") {
					p.Creator = func(topic uuid.UUID) string {
						return map[bool]string{true: "b", false: "a"}[topic == fixture.TopicA.ID]
					}
				}
				write := func(log topology.LogID, id int64, principal string) {
					h := recordbatch.Header{Length: 100, ProducerID: kind | id, Records: 1, Version: 1, BaseTimestamp: time.Now().UnixMilli()}
					if principal != "" {
						b := Batch{ProducerID: h.ProducerID, Records: 1, Principal: principal}
						if _, err := p.Admit(log, b, topology.GenerationID{Version: 1}, false); err != nil {
							t.Fatal(err)
						}
					}
					p.Appended(log, h)
				}
				for id := range int64(spared) {
					write(fixture.TopicA.Log(0), 1+id, c.victim)
				}
				for id := range int64(flood) {
					write(c.log(id), 100+id, c.author)
				}
				for id := range int64(spared) {
					if p.known(fixture.TopicA.Log(0), kind|(1+id)) == nil {
						t.Errorf("producer %d was evicted", 1+id)
					}
				}
				used, evicted := poolMetric(t, reg, "skein_pool_used", pool), poolMetric(t, reg, "skein_pool_rejections_total", pool)
				if p.Len() != limit || used != limit || evicted != spared+flood-limit {
					t.Errorf("%d producers; the metrics show %v, and %v evictions", p.Len(), used, evicted)
				}
			})
		}
	}
}
