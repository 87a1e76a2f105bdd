//go:build integration

package cluster

import (
	"strings"
	"testing"
	"time"

	"github.com/skeinmq/skein/client"
	"github.com/skeinmq/skein/internal/apiclient"
	"github.com/skeinmq/skein/internal/base/integration"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/metadata/upkeep"
	"github.com/skeinmq/skein/internal/node/nodetest"
)

func TestPlanNamesBusyTopicsWithFewPartitions(t *testing.T) {
	integration.Simulation(t)
	nodetest.Bubble(t, func(t *testing.T) {
		c := nodetest.StartCluster(t, 3)
		producer, err := c.Client(client.Config{}).Producer(client.ProducerConfig{Manual: true})
		if err != nil {
			t.Fatal(err)
		}
		for _, topic := range []struct {
			name                string
			partitions, records int
		}{{"clicks", 3, 600}, {"orders", 12, 600}, {"audit", 1, 90}, {"wide", 96, 600}} {
			c.Broker(0).Create(topic.name, topic.partitions)
			records := make([]client.Record, topic.records)
			for i := range records {
				records[i] = client.Record{Topic: topic.name, Value: []byte("x")}
			}
			if _, err := producer.Send(t.Context(), records...); err != nil {
				t.Fatal(err)
			}
		}
		if err := producer.Close(t.Context()); err != nil {
			t.Fatal(err)
		}
		api, err := apiclient.New(apiclient.Config{Brokers: c.URL(0), Transport: c.HTTP.Transport})
		if err != nil {
			t.Fatal(err)
		}
		defer api.Close()
		topicLines := func(brokers int) (lines []string) {
			view, err := upkeep.Look(t.Context(), api)
			if err != nil {
				t.Fatal(err)
			}
			plan, err := upkeep.PlanScale(view, brokers)
			if err != nil {
				t.Fatal(err)
			}
			for line := range strings.Lines(describePlan(&plan)) {
				if strings.HasPrefix(line, "Topic ") {
					lines = append(lines, line)
				}
			}
			return lines
		}

		const want = "Topic clicks gets 10 records a second, but has only 3 partitions"
		if lines := topicLines(4); len(lines) != 1 || !strings.HasPrefix(lines[0], want) {
			t.Errorf("for four brokers: %q, want %q", lines, want)
		}
		if lines := topicLines(3); len(lines) > 0 {
			t.Errorf("for three brokers: %q", lines)
		}
		const stuck = "Topic orders gets 10 records a second, but has only 12 partitions. The busiest broker leads 2, as it would in a cluster of 6."
		for brokers := 6; brokers <= 12; brokers++ {
			text := strings.Join(topicLines(brokers), "")
			isStuck := 6 < brokers && brokers < 12
			if strings.Contains(text, stuck) != isStuck || strings.Contains(text, "orders") != isStuck {
				t.Errorf("for %d brokers: %q", brokers, text)
			}
		}
		const uneven = "Topic wide gets 10 records a second. The busiest broker leads 12 of its 96 partitions, as it would in a cluster of 8. The ranges are uneven"
		if text := strings.Join(topicLines(9), ""); !strings.Contains(text, uneven) {
			t.Errorf("for nine brokers: %q", text)
		}
		time.Sleep(topology.RateWindow + time.Second)
		if lines := topicLines(4); len(lines) > 0 {
			t.Errorf("after an idle minute: %q", lines)
		}
	})
}
