package consuming

import (
	"fmt"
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

// ownerCounter counts the lookups of the topic that owns a log.
type ownerCounter struct {
	*consumingtest.Topics
	lookups *int
	hidden  *uuid.UUID // a topic that the catalog has yet to learn
}

func (c ownerCounter) Owner(id uuid.UUID) (topology.Topic, bool) {
	*c.lookups++
	t, ok := c.Topics.Owner(id)
	return t, ok && t.ID != *c.hidden
}

func newCountingBroker(t *testing.T) (*testBroker, ownerCounter) {
	catalog := ownerCounter{lookups: new(int), hidden: new(uuid.UUID)}
	w := newTestBroker(t, func(c *testConfig) {
		catalog.Topics = c.Topics.(*consumingtest.Topics)
		c.Topics = catalog
	})
	return w, catalog
}

// addGroup creates a topic, and a group of the same name that has committed its one record.
func (w *testBroker) addGroup(name string) topology.Topic {
	topic := w.topics.Create(name, 1)
	w.produce(topic, 0, "0")
	w.register(name, name, earliest, name)
	w.poll(name)
	w.poll(name)
	w.flush()
	return topic
}

func TestReadingOneGroupVisitsNoOtherTopic(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w, catalog := newCountingBroker(t)
		w.addGroup("g")
		lookups := func() int {
			w.listed("g") // the first read after a start loads every log
			*catalog.lookups = 0
			progress, err := listProgress(t, w.s, "g")
			if err != nil || len(progress) != 1 || len(w.listed("g")) != 1 || len(w.listed("absent")) != 0 {
				t.Fatalf("progress %+v, %v; offsets %+v", progress, err, w.listed("g"))
			}
			return *catalog.lookups
		}
		alone := lookups()
		for i := range 20 {
			w.addGroup(fmt.Sprint("other-", i))
		}
		if got := lookups(); got != alone {
			t.Errorf("%d lookups beside 20 other groups, and %d alone", got, alone)
		}
		w.restart()
		if got := lookups(); got != alone {
			t.Errorf("%d lookups after a restart, and %d alone", got, alone)
		}
	})
}

func TestGroupIsFoundInATopicThatIsLearnedLate(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w, catalog := newCountingBroker(t)
		*catalog.hidden = w.addGroup("g").ID
		w.restart()
		if list := w.listed("g"); len(list) != 0 {
			t.Fatalf("listed %+v in an unknown topic", list)
		}
		*catalog.hidden = uuid.Nil
		if list := w.listed("g"); len(list) != 1 {
			t.Errorf("listed %+v, want one offset", list)
		}
	})
}

// No LeadershipChanged announces the new generation, because that call can come after a request.
func TestGroupIsFoundAfterAnotherLeaderHasCreatedIt(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newTestBroker(t)
		w.listed("g")
		first := w.s
		w.kv = consumingtest.NewKV()
		w.cfg.KV = w.kv
		w.lead.set(2, nil)
		w.open() // another broker on the same logs
		w.addGroup("g")

		w.lead.set(3, nil)
		w.s = first
		if list := w.listed("g"); len(list) != 1 || list[0].Offset != 1 {
			t.Errorf("listed %+v, want offset 1", list)
		}
	})
}

func TestDeletedGroupLeavesTheIndex(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newTestBroker(t)
		w.addGroup("g")
		w.restart()
		if err := w.s.Admin.DeleteGroup(t.Context(), "g"); err != nil {
			t.Fatal(err)
		}
		topics, isIndexed := w.s.store.TopicsOf(t.Context(), "g")
		if !isIndexed || len(topics) != 0 {
			t.Errorf("the index has %v, %v", topics, isIndexed)
		}
	})
}

// listCounter counts the listings of all topics.
type listCounter struct {
	*consumingtest.Topics
	lists *int
}

func (c listCounter) List() []topology.Topic {
	*c.lists++
	return c.Topics.List()
}

func TestDeletingAGroupListsNoTopics(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		lists := 0
		w := newTestBroker(t, func(c *testConfig) { c.Topics = listCounter{c.Topics.(*consumingtest.Topics), &lists} })
		w.addGroup("g")
		w.restart()
		lists = 0
		if err := w.s.Admin.DeleteGroup(t.Context(), "g"); err != nil || lists != 0 {
			t.Errorf("listed the topics %d times: %v", lists, err)
		}
	})
}

func TestGroupsOfATopicVisitNoOtherOffsets(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var forbidden uuid.UUID
		w := newTestBroker(t, func(c *testConfig) {
			c.Logs = inspectedLogs{c.Logs, func(topic uuid.UUID) {
				if topic == forbidden {
					t.Error("inspected the offsets of another topic")
				}
			}}
		})
		topic := w.addGroup("g")
		other := w.addGroup("other")
		w.restart()
		forbidden = topology.PositionsTopic(other.ID)
		names, err := w.s.Admin.GroupsOf(t.Context(), topic)
		if err != nil || len(names) != 1 || names[0] != "g" {
			t.Errorf("got %q, %v", names, err)
		}
	})
}
