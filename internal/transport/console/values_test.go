package console

import (
	"context"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/skeinmq/skein/internal/core/deadletter"
	"github.com/skeinmq/skein/internal/core/recordbatch"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/lag"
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
	var rec decodedRecord
	long := head + "é is split by the limit"
	rec.Headers = []recordbatch.RecordHeader{{Key: long}}
	for name, value := range map[string]string{"partition": "0", "offset": "0", "reason": long, "topic": "orders"} {
		rec.Headers = append(rec.Headers, recordbatch.RecordHeader{Key: deadletter.HeaderPrefix + name, Value: []byte(value)})
	}
	r := newRecord("t", 0, &rec)
	if got := r.Headers[0].Name; got != head+"…" {
		t.Errorf("the name ends in %q, want an ellipsis after 1 KiB", strings.TrimPrefix(got, head))
	}
	if got := r.Letter.Reason; got != head+"?" {
		t.Errorf("the reason ends in %q, want only 1 KiB", strings.TrimPrefix(got, head))
	}
}

func TestLagChartJoinsHistoryAndCommits(t *testing.T) {
	const minute, now = 60_000, 100 * 60_000
	g := lag.GroupStatus{Partitions: []lag.PartitionStatus{{Topic: "t", Lag: 40, Window: []lag.Slot{
		{Time: now - 2*minute, Lag: 100}, {Time: now - minute - 1, Lag: lag.Unknown}, {Time: now - minute, Lag: 0},
	}}}}
	history := lag.History{
		"t":      {{At: 0, Value: 980}, {At: now - 2*minute, Value: 0}},
		"hidden": {{At: 0, Value: 7}, {At: now, Value: 7}},
	}
	points := lagSeries(g, history, now)
	for ago, want := range map[int64]int64{60 * minute: 580, 30 * minute: 280, 3 * minute / 2: 50, minute: 0, minute / 2: 20, 0: 40} {
		if p := (lag.Point{At: now - ago, Value: want}); !slices.Contains(points, p) {
			t.Errorf("%v is missing from %v", p, points)
		}
	}
}

func TestThroughputIsSampledWithoutVisitors(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var m Throughput
		ctx, cancel := context.WithTimeout(t.Context(), 2*time.Hour+time.Second)
		defer cancel()
		m.Run(ctx, func(context.Context) []topology.BrokerStatus {
			return []topology.BrokerStatus{{Usage: &topology.BrokerUsage{ProducedRecords: 80 * time.Now().Unix()}}}
		})
		if c := m.chart(); c.To-c.From != time.Hour.Milliseconds() || c.Top != 80 {
			t.Errorf("the chart covers %d ms up to %d, want an hour up to 80", c.To-c.From, c.Top)
		}
	})
}

func TestThroughputSkipsRestartedBrokers(t *testing.T) {
	broker := func(o topology.Ordinal, started, records int64) topology.BrokerStatus {
		return topology.BrokerStatus{Ordinal: o, Started: time.Unix(started, 0), Usage: &topology.BrokerUsage{ProducedRecords: records}}
	}
	var m Throughput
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
