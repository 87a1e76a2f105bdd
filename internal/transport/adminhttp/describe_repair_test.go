package adminhttp_test

import (
	"context"
	"fmt"
	"strings"
	"testing"

	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/data"
	"github.com/skeinmq/skein/internal/data/committed"
)

// This broker stores partition 1 from 2 to a high watermark of 9, and a further record.
func TestDescribeDuringRepair(t *testing.T) {
	type ends = map[topology.Partition]committed.Report
	for name, tc := range map[string]struct {
		leads, notReplica bool
		decided           topology.Offset
		reported          ends
		want              string // start, highWatermark, repairing, endUnknown
	}{
		"a follower in sync":          {decided: 9, reported: ends{1: {Bounds: committed.Plain(data.LogInfo{Start: 2, HighWatermark: 9})}}, want: "2 9 <nil> <nil>"},
		"a follower that is behind":   {decided: 9, reported: ends{1: {Bounds: committed.Plain(data.LogInfo{Start: 2, HighWatermark: 30})}}, want: "2 30 <nil> <nil>"},
		"a follower that is cut off":  {decided: 9, want: "2 9 <nil> true"},
		"a follower":                  {decided: 20, reported: ends{1: {Bounds: committed.Plain(data.LogInfo{Start: 4, HighWatermark: 30})}}, want: "4 30 true <nil>"},
		"a follower without a leader": {decided: 20, want: "2 20 true true"},
		"a leader":                    {leads: true, decided: 20, want: "2 20 true <nil>"},
		"a new disk":                  {notReplica: true, reported: ends{1: {Bounds: committed.Plain(data.LogInfo{Start: 4, HighWatermark: 30})}}, want: "4 30 <nil> <nil>"},
		"a new disk without a leader": {notReplica: true, want: "2 9 <nil> true"},
	} {
		w := newWorld()
		if !tc.leads {
			w.leader = 2
		}
		r := w.router(t, func(c *config) {
			c.Ends = func(context.Context, topology.Topic) ends { return tc.reported }
			c.DecidedEnd = func(topology.LogID, topology.Layout) (topology.LogEnd, bool) {
				return topology.LogEnd{End: tc.decided}, !tc.notReplica
			}
		})
		_, topic := call(t, r, "GET /v1/topics/"+topicA.Name, "")
		l := topic["logs"].([]any)[1].(map[string]any)
		if got := fmt.Sprint(l["start"], l["highWatermark"], l["repairing"], l["endUnknown"]); got != tc.want {
			t.Errorf("%s: got %s, want %s", name, got, tc.want)
		}
	}
}

func TestSizeComesFromACompleteCopy(t *testing.T) {
	for want, reported := range map[string]*committed.Size{"5000 <nil>": {Bytes: 5000}, " true": nil} {
		r := newWorld().router(t, func(c *config) {
			c.HoldsAllRecords = func(topology.LogID, topology.Layout) bool { return false }
			c.Ends = func(context.Context, topology.Topic) map[topology.Partition]committed.Report {
				return map[topology.Partition]committed.Report{1: {Size: reported}}
			}
		})
		_, topic := call(t, r, "GET /v1/topics/"+topicA.Name, "")
		l := topic["logs"].([]any)[1].(map[string]any)
		if got := fmt.Sprint(l["bytes"], l["sizeUnknown"]); !strings.HasSuffix(got, want) {
			t.Errorf("bytes and sizeUnknown: got %q, want %q", got, want)
		}
	}
}
