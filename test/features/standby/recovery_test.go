//go:build integration

package standby

import (
	"context"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/skeinmq/skein/internal/base/integration"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/node/nodetest"
)

// offsetOf writes a record to a topic with one partition, and returns its offset.
func (s site) offsetOf(topic, value string) topology.Offset {
	s.t.Helper()
	r := s.Want(200, "POST /v1/topic/"+topic+"/messages", `"`+value+`"`, "Accept", "application/json")
	return nodetest.Decode[[]struct{ Offset topology.Offset }](s.t, r)[0].Offset
}

// A group's offset can survive the records that it has read, because other brokers store it.
func TestRecoveredMirrorOpensAboveItsGroups(t *testing.T) {
	integration.Simulation(t)
	nodetest.Bubble(t, func(t *testing.T) {
		primary := startPrimary(t, 1)
		primary.createTopic("events", 1)
		primary.produce("events", "mirrored")
		c := nodetest.StartStandby(t, primary.cluster, 3, primary.linksFlag(true))
		standby := site{c.API(t), c, t}
		standby.awaitCopy()
		c.AwaitSettled()
		standby.recoverFrom(0)
		c.AwaitSettled()
		primary.kill()

		const committed = 5_000_000
		var offsets kadm.Offsets
		offsets.AddOffset("events", 0, committed, -1)
		err := kadm.NewClient(c.Kafka()).CommitAllOffsets(t.Context(), "app", offsets)
		if err != nil {
			t.Fatal(err)
		}
		standby.open("failover", "{}")
		if next, want := standby.offsetOf("events", "new"), topology.Offset(committed+2_000_000); next != want {
			t.Errorf("the topic resumes at offset %d, want %d", next, want)
		}
	})
}

// A mirror follows on, and skips the margins of the recoveries that it has seen when it opens.
func TestMirrorDefersAnyMargin(t *testing.T) {
	integration.Simulation(t)
	nodetest.Bubble(t, func(t *testing.T) {
		primary := startPrimary(t, 1)
		c := nodetest.StartStandby(t, primary.cluster, 3, primary.linksFlag(true))
		standby := site{c.API(t), c, t}
		create := func(topic string) {
			primary.createTopic(topic, 1)
			primary.produce(topic, "mirrored")
			standby.awaitCopy()
			c.AwaitSettled()
		}
		create("both")
		standby.recoverWithMargin(0, 50_000_000)
		create("second")
		standby.recoverWithMargin(0, 700)
		primary.produce("both", "mirrored")
		create("neither")
		standby.checkNoAlarm()
		primary.kill()

		standby.open("failover", "{}")
		for topic, want := range map[string]topology.Offset{"both": 51_000_702, "second": 1_000_701, "neither": 1_000_001} {
			if next := standby.offsetOf(topic, "new"); next != want {
				t.Errorf("topic %s resumes at offset %d, want %d", topic, next, want)
			}
		}
	})
}

// awaitRecords is awaitCopy for a link without jobs, whose only topic has one partition.
func (s site) awaitRecords() {
	s.t.Helper()
	began := time.Now()
	nodetest.Await(s.t, "the mirror to catch up", func() bool {
		topics := s.link().Topics
		if len(topics) == 0 || len(topics[0].Partitions) == 0 {
			return false
		}
		p := topics[0].Partitions[0]
		return p.Contact.After(began) && p.Lag() == 0
	})
}

// The survivor may have missed a promotion, after which the source would assign its offsets again.
func TestRecoveredMirrorForwardsNoWrite(t *testing.T) {
	integration.Simulation(t)
	nodetest.Bubble(t, func(t *testing.T) {
		primary := startPrimary(t, 1)
		primary.createTopic("events", 1)
		c := nodetest.StartStandby(t, primary.cluster, 3, primary.linksFlag(false))
		standby := site{c.API(t), c, t}
		standby.awaitRecords()
		c.AwaitSettled()
		write := func() error {
			ctx, cancel := context.WithTimeout(t.Context(), 30*time.Second)
			defer cancel()
			return c.Kafka().ProduceSync(ctx, &kgo.Record{Topic: "events", Value: []byte("1")}).FirstErr()
		}
		if err := write(); err != nil {
			t.Fatalf("before the recovery: %v", err)
		}
		standby.recoverFrom(0)
		c.AwaitSettled()
		standby.awaitRecords()
		if err := write(); err == nil {
			t.Error("a recovered mirror has forwarded a write")
		}
		p := standby.link().Topics[0].Partitions[0]
		failed := 0.0
		for _, b := range c.Running() {
			failed += b.Metric(`skein_link_failed_partitions{link="main"}`)
		}
		if !p.Failed || !p.Continues || !strings.Contains(p.Problem, "forwards no writes") || failed != 1 {
			t.Errorf("the status has %+v, and the metric %v", p, failed)
		}
		standby.expect(200, "POST /v1/links/main/promote", `{"quiet":"0s"}`, `"margin":{"from":1,"to":2000001}`)
	})
}

func TestRecoveredMirrorFailsOverWithoutOtherRanges(t *testing.T) {
	integration.Simulation(t)
	nodetest.Bubble(t, func(t *testing.T) {
		primary := startPrimary(t, 1)
		primary.createTopic("events", 1)
		primary.produce("events", "mirrored")
		c := nodetest.StartStandby(t, primary.cluster, 5, primary.linksFlag(false))
		standby := site{c.API(t).At(c.URL(0)), c, t}
		standby.awaitRecords()
		c.AwaitSettled()
		standby.recoverFrom(0)
		c.AwaitSettled()
		standby.awaitRecords()
		primary.kill()
		c.Kill(3)
		c.Kill(4)
		time.Sleep(10 * time.Second)

		standby.open("failover", "{}")
		if next, want := standby.offsetOf("events", "new"), topology.Offset(2_000_001); next != want {
			t.Errorf("the topic resumes at offset %d, want %d", next, want)
		}
	})
}

// The survivor is down while the topic is open, so it takes the topic for a mirror again.
func TestTopicThatOpensTwiceReusesNoOffset(t *testing.T) {
	integration.Simulation(t)
	bodies := map[string]string{"promote": `{"quiet":"0s"}`, "failover": "{}"}
	for _, actions := range []string{"promote,promote", "failover,promote", "failover,failover"} {
		t.Run(actions, func(t *testing.T) {
			nodetest.Bubble(t, func(t *testing.T) {
				first, second, _ := strings.Cut(actions, ",")
				primary := startPrimary(t, 1)
				primary.createTopic("events", 1)
				primary.produce("events", "mirrored")
				c := nodetest.StartStandby(t, primary.cluster, 3, primary.linksFlag(true))
				standby := site{c.API(t), c, t}
				standby.awaitCopy()
				c.AwaitSettled()

				const survivor = 2
				c.Isolate(survivor)
				time.Sleep(15 * time.Second)
				majority := site{standby.At(c.URL(0)), c, t}
				majority.awaitCopy()
				majority.open(first, bodies[first])
				assigned := majority.offsetOf("events", "lost")

				standby.recoverFrom(survivor)
				c.AwaitSettled()
				primary.createTopic("later", 1)
				primary.produce("later", "mirrored")
				standby.awaitCopy()
				standby.checkNoAlarm()
				standby.expect(409, "POST /v1/topic/events/messages", "1", "is a mirror")
				standby.open("promote", `{"topics":["later"],"quiet":"0s"}`)
				standby.open(second, bodies[second])
				if next := standby.offsetOf("events", "new"); next <= assigned {
					t.Errorf("the topic resumes at offset %d, but had assigned %d", next, assigned)
				}
				if next := standby.offsetOf("later", "new"); next != 1 {
					t.Errorf("a mirror that is newer than the recovery resumes at offset %d, want 1", next)
				}
			})
		})
	}
}
