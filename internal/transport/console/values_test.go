package console

import (
	"context"
	"encoding/json"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/skeinmq/skein/internal/apiclient"
	"github.com/skeinmq/skein/internal/lag"
	"github.com/skeinmq/skein/internal/topology"
)

func TestSignInStaysInTheConsole(t *testing.T) {
	for _, next := range []string{"", "//other.example/ui/", "https://other.example", `/ui/../\other`, "/ui/%2e%2e/v1"} {
		if got := localURL(next); got != "/ui/" {
			t.Errorf("localURL(%q) = %q", next, got)
		}
	}
}

func TestLongHeadersAreShortened(t *testing.T) {
	head := strings.Repeat("x", 1023)
	var rec apiclient.Record
	err := json.Unmarshal(fmt.Appendf(nil, `{"value":1,"headers":[[%[1]q,"v"],
		["skein-dlq-partition","0"],["skein-dlq-offset","0"],
		["skein-dlq-reason",%[1]q],["skein-dlq-topic",%[1]q],
		["skein-dlq-deliveries",%[1]q]]}`, head+"é is split by the limit"), &rec)
	if err != nil {
		t.Fatal(err)
	}
	r := newRecord("t", 0, &rec)
	for i, got := range []string{r.Headers[0].Name, r.Letter.Reason, r.Letter.Origin.Topic, r.Letter.Deliveries} {
		if got != head+"…" {
			t.Errorf("field %d ends in %q, want an ellipsis after 1 KiB", i, strings.TrimPrefix(got, head))
		}
	}
}

func TestLagIsInterpolatedBetweenCommits(t *testing.T) {
	window := []lag.Slot{{Time: 10, Lag: 100}, {Time: 15, Lag: lag.Unknown}, {Time: 20, Lag: 0}}
	for at, want := range map[int64]int64{0: 100, 15: 50, 20: 0, 25: 20, 30: 40} {
		if got := lagAt(window, point{30, 40}, at); got != want {
			t.Errorf("lag at %d is %d, want %d", at, got, want)
		}
	}
}

func TestThroughputSkipsRestartedBrokers(t *testing.T) {
	broker := func(o topology.Ordinal, started, records int64) topology.BrokerStatus {
		return topology.BrokerStatus{Ordinal: o, Started: time.Unix(started, 0), Usage: &topology.BrokerUsage{ProducedRecords: records}}
	}
	var m rateMeter
	m.observe(time.Unix(10, 0), []topology.BrokerStatus{broker(0, 1, 100), broker(1, 1, 100), broker(2, 1, 100)})
	rates := m.observe(time.Unix(12, 0), []topology.BrokerStatus{broker(0, 1, 160), broker(1, 11, 5), {Ordinal: 2}})
	if len(rates) != 1 || rates[0].Records != 30 {
		t.Errorf("rates are %v, want only 30 records per second on broker 0", rates)
	}
}

// sampledOnly panics if a page queries the cluster for a single group.
type sampledOnly struct {
	LagSource
	calls int
}

func (s *sampledOnly) Sampled(context.Context, []string) []lag.GroupStatus {
	s.calls++
	return []lag.GroupStatus{{Group: "b", Status: lag.Err, Partitions: []lag.PartitionStatus{{Status: lag.Stall}}}}
}

func TestGroupListLoadsVerdictsInOneCall(t *testing.T) {
	source, rows := &sampledOnly{}, make([]groupRow, 2)
	rows[0].Name, rows[1].Name = "a", "b"
	addVerdicts(t.Context(), source, rows)
	if source.calls != 1 || rows[0].Verdict.Status != lag.NotFound || rows[1].Verdict.Status != lag.Stall {
		t.Errorf("%d calls gave %+v", source.calls, rows)
	}
}
