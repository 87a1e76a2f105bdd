package consuming

import (
	"testing"
	"testing/synctest"

	"github.com/google/uuid"

	"github.com/skeinmq/skein/internal/consuming/consumingtest"
	"github.com/skeinmq/skein/internal/consuming/offsets"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/data"
)

// listed returns the offsets of a group on the partitions that w leads.
func (w *testBroker) listed(group string) []offsets.GroupOffset {
	w.t.Helper()
	list, err := w.s.store.List(w.t.Context(), group)
	if err != nil {
		w.t.Fatal(err)
	}
	return list
}

func TestListedOffsetHoldsDuringAFlush(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newTestBroker(t)
		topic := w.topics.Create("t", 1)
		w.register("c", "g", earliest, "t")
		w.produce(topic, 0, "0")
		w.want(w.poll("c"), "t@0=0")
		w.poll("c")
		check := func(when string) {
			synctest.Wait()
			if list := w.listed("g"); len(list) != 1 || list[0].Offset != 1 {
				t.Errorf("%s the flush: %+v, want offset 1", when, list)
			}
		}
		check("before")
		w.logs.Hold = make(chan struct{})
		go w.s.store.FlushOrRetry(t.Context())
		check("during")
		close(w.logs.Hold)
		check("after")
	})
}

// inspectedLogs reports each call of Info.
type inspectedLogs struct {
	Logs
	inspect func(topic uuid.UUID)
}

func (l inspectedLogs) Info(log topology.LogID) data.LogInfo {
	l.inspect(log.Topic)
	return l.Logs.Info(log)
}

func TestListSkipsTopicsWithoutOffsets(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var idle topology.Topic
		w := newTestBroker(t, func(c *testConfig) {
			idle = c.Topics.(*consumingtest.Topics).Create("idle", 1)
			c.Logs = inspectedLogs{c.Logs, func(topic uuid.UUID) {
				if topic == topology.PositionsTopic(idle.ID) {
					t.Error("inspected a topic that no group has consumed")
				}
			}}
		})
		w.produce(idle, 0, "0")
		w.produce(w.topics.Create("t", 1), 0, "0")
		w.register("c", "g", earliest, "t")
		w.want(w.poll("c"), "t@0=0")
		w.poll("c")
		if list := w.listed("g"); len(list) != 1 {
			t.Errorf("listed %+v, want one offset", list)
		}
	})
}
