//go:build integration

package health

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/skeinmq/skein/internal/base/integration"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/token"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/node/nodetest"
)

func TestConsoleShowsTheAvailablePartitions(t *testing.T) {
	integration.Simulation(t)
	nodetest.Bubble(t, func(t *testing.T) {
		c := start(t, 5)
		topic := nodetest.Decode[core.TopicInfo](t, c.at(0).Want(200, "GET /v1/topics/jobs", ""))
		c.Kill(1)
		c.Isolate(2)
		time.Sleep(recoveryTime)
		ranges := c.status().Ranges
		var readable, unreadable []int
		for p, log := range topic.Logs {
			isOpen := func(r topology.RangeStatus) bool {
				return r.State == topology.RangeOpen && r.Generation.Contains(token.Token(log.Token))
			}
			if slices.ContainsFunc(ranges, isOpen) {
				readable = append(readable, p)
			} else {
				unreadable = append(unreadable, p)
			}
		}
		if len(readable) == 0 || len(unreadable) == 0 {
			t.Fatalf("the outage must be partial, but spares the partitions %v", readable)
		}

		for query, texts := range map[string][]string{
			"from=newest":     {},
			"from=oldest":     {},
			"from=live":       {},
			"from=oldest&q=a": {"Search incomplete."},
		} {
			texts = append(texts, " unavailable because ", "<summary>Detail</summary>")
			for _, p := range readable {
				texts = append(texts, fmt.Sprintf("<span>%d / 0</span>", p))
			}
			page := c.at(0).Want(200, "GET /ui/topic?topic=jobs&"+query, "").Body
			for _, text := range texts {
				if !strings.Contains(page, text) {
					t.Errorf("%s: the page lacks %q", query, text)
				}
			}
		}
		for _, p := range unreadable {
			page := c.at(0).Want(503, fmt.Sprint("GET /ui/topic?topic=jobs&partition=", p), "").Body
			if _, alert, _ := strings.Cut(page, `role="alert">`); !strings.HasPrefix(alert, "This page is unavailable because ") {
				t.Errorf("partition %d: %.300s", p, alert)
			}
		}
	})
}
