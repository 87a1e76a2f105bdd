//go:build integration

package standby

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/skeinmq/skein/internal/base/integration"
	"github.com/skeinmq/skein/internal/node/nodetest"
)

// consume lets the native group "g" read the topic "jobs" until it is idle. It nacks the values in delays
// with their delay, and acknowledges the others. A value that it wants has "*N" appended if it is the
// delivery N. A new group would start at the end.
func (s site) consume(delays map[string]string, want ...string) {
	s.t.Helper()
	type poll struct {
		PollID  string
		Batches []struct {
			Partition, Deliveries int
			Records               []struct {
				Offset int64
				Value  string
			}
		}
	}
	api := s.At(s.cluster.URL(0))
	api.Want(200, "PUT /v1/consumer/register?consumerId=c&group=g&topic=jobs&from=latest", "")
	var got []string
	for {
		r := api.Do("POST /v1/consumer/poll?consumerId=c&wait=3s&ack=none", "", "Accept", "application/vnd.skein.poll+json")
		if r.Status == 204 {
			break
		}
		response := nodetest.Decode[poll](s.t, r)
		for _, b := range response.Batches {
			for _, record := range b.Records {
				got = append(got, record.Value+strings.TrimSuffix(fmt.Sprint("*", b.Deliveries), "*0"))
				if delay := delays[record.Value]; delay != "" {
					const nack = `{"records":[{"topic":"jobs","partition":%d,"offset":%d}],"delay":%q,"reason":"failed"}`
					api.Want(204, "POST /v1/consumer/nack?consumerId=c&ack="+response.PollID, fmt.Sprintf(nack, b.Partition, record.Offset, delay))
				}
			}
		}
		api.Want(204, "POST /v1/consumer/commit?consumerId=c&ack="+response.PollID, "")
	}
	api.Do("POST /v1/consumer/goodbye?consumerId=c&ack=none", "")
	slices.Sort(got)
	if !slices.Equal(got, want) {
		s.t.Fatalf("consumed %q, want %q", got, want)
	}
}

// startGroup creates the topic "jobs" with the group "g", and then writes the values.
func (s site) startGroup(values ...string) {
	s.t.Helper()
	s.createTopic("jobs", 3)
	s.consume(nil)
	for _, value := range values {
		s.enqueue(value, "")
	}
}

// The retries change at the primary while its offsets stand still, and again when those move.
func TestM16FailoverKeepsTheRetries(t *testing.T) {
	integration.Simulation(t)
	onOneAndThree(t, func(t *testing.T, primary site) {
		primary.startGroup("acked", "again", "settled", "waiting")
		standby := primary.startStandby(true)
		primary.consume(map[string]string{"again": "20s", "settled": "20s", "waiting": "80s"}, "acked", "again", "settled", "waiting")
		standby.awaitCopy()
		time.Sleep(20 * time.Second)
		primary.consume(map[string]string{"again": "60s"}, "again*2", "settled*2")
		standby.awaitCopy()
		standby.restart()
		primary.enqueue("later", "")
		primary.consume(nil, "later")
		primary.enqueue("open", "")
		standby.awaitCopy()
		primary.kill()

		standby.open("failover", "{}")
		standby.consume(nil, "open")
		time.Sleep(80 * time.Second)
		standby.consume(nil, "again*3", "waiting*2")
	})
}

// The group moves before the promotion, and settles a copied retry without committing a new offset.
func TestM16MovedGroupKeepsItsOwnRetries(t *testing.T) {
	integration.Simulation(t)
	nodetest.Bubble(t, func(t *testing.T) {
		primary := startPrimary(t, 1)
		primary.startGroup("a")
		primary.consume(map[string]string{"a": "5s"}, "a")
		standby := primary.startStandby(true)
		standby.awaitCopy()
		time.Sleep(5 * time.Second)
		standby.consume(nil, "a*2")
		standby.awaitCopy()
		standby.consume(nil)
	})
}

// By the standby's own settings, the copied retry has used up its deliveries.
func TestM16DeadLettersWaitForTheFailover(t *testing.T) {
	integration.Simulation(t)
	nodetest.Bubble(t, func(t *testing.T) {
		primary := startPrimary(t, 1)
		primary.startGroup("a")
		primary.consume(map[string]string{"a": "10s"}, "a")
		standby := primary.startStandby(true)
		standby.awaitCopy()
		standby.Want(200, "PATCH /v1/groups/g/config", `{"maxDeliveries":1}`)
		time.Sleep(20 * time.Second)
		standby.Want(404, "GET /v1/topics/dlq.g", "")
		primary.kill()

		standby.open("failover", "{}")
		nodetest.Await(t, "the dead letter", func() bool { return standby.Do("GET /v1/topics/dlq.g", "").Status == 200 })
	})
}

// Each site has its own group of the same name, as before a link copied groups by default.
func TestGroupInUseHereSkipsNoRecord(t *testing.T) {
	integration.Simulation(t)
	nodetest.Bubble(t, func(t *testing.T) {
		primary := startPrimary(t, 1)
		primary.startGroup()
		standby := primary.startStandby(true)
		standby.awaitCopy()
		consumeKafka := func(s site) {
			c := s.cluster.Kafka(kgo.ConsumerGroup("k"), kgo.ConsumeTopics("jobs"), kgo.DisableAutoCommit())
			defer c.Close()
			ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
			defer cancel()
			err := c.CommitRecords(ctx, c.PollFetches(ctx).Records()...)
			if err != nil {
				t.Fatal(err)
			}
		}
		primary.enqueue("a", "")
		standby.awaitCopy()
		standby.consume(nil, "a")
		consumeKafka(standby)

		primary.enqueue("a", "")
		primary.consume(nil, "a", "a")
		consumeKafka(primary)
		standby.awaitCopy()
		primary.kill()
		time.Sleep(30 * time.Second)
		sync := standby.link().Sync
		if !slices.Equal(sync.Active, []string{"g", "k"}) || len(sync.Problems) == 0 {
			t.Errorf("without the primary, the status has %+v", sync)
		}
		standby.consume(nil, "a")
	})
}

// Neither a seek nor a commit without a leader epoch looks like a consumer's, but no link wrote them.
func TestDefaultLinkMovesOnlyItsOwnOffsets(t *testing.T) {
	integration.Simulation(t)
	nodetest.Bubble(t, func(t *testing.T) {
		commitKafka := func(s site, group string, at int64) {
			var offsets kadm.Offsets
			offsets.AddOffset("events", 0, at, -1)
			err := kadm.NewClient(s.cluster.Kafka()).CommitAllOffsets(t.Context(), group, offsets)
			if err != nil {
				t.Fatal(err)
			}
		}
		seek := func(s site, group string, to int64) {
			s.Want(200, "POST /v1/groups/"+group+"/seek", fmt.Sprintf(`{"topic":"events","to":"offset","offset":%d}`, to))
		}
		primary := startPrimary(t, 1)
		primary.createTopic("events", 1)
		for range 3 {
			primary.produce("events", "a")
		}
		movePrimary := func(to int64) {
			seek(primary, "native-copy", to)
			seek(primary, "native-own", to)
			commitKafka(primary, "kafka-copy", to)
			commitKafka(primary, "kafka-own", to)
		}
		movePrimary(2)
		standby := primary.startStandby(true)
		standby.awaitCopy()
		seek(standby, "native-own", 1)
		commitKafka(standby, "kafka-own", 1)
		standby.restart()
		movePrimary(3)
		standby.awaitCopy()

		sync := standby.link().Sync
		slices.Sort(sync.Active)
		slices.Sort(sync.Groups)
		if got := fmt.Sprint(sync.Groups, sync.Active); got != "[kafka-copy native-copy] [kafka-own native-own]" {
			t.Fatalf("the copied groups and those in use are %s", got)
		}
		const cure = "to copy it, delete it here"
		standby.expect(200, "GET /v1/links", "", cure)
		standby.expect(200, "POST /v1/links/main/promote", `{"quiet":"0s"}`, cure)

		standby.Want(204, "DELETE /v1/groups/native-own", "")
		standby.Want(204, "DELETE /v1/groups/kafka-own", "")
		standby.open("promote", `{"quiet":"0s"}`)
	})
}

func TestDefaultGroupsKeepTheSettingsOfALocalGroup(t *testing.T) {
	integration.Simulation(t)
	nodetest.Bubble(t, func(t *testing.T) {
		primary := startPrimary(t, 1)
		primary.createTopic("events", 1)
		primary.produce("events", "a")
		standby := primary.startStandby(true)
		standby.createTopic("local", 1)
		standby.produce("local", "b")
		standby.Want(200, "POST /v1/groups/namesake/seek", `{"topic":"local","to":"latest"}`)
		for _, group := range []string{"copy", "namesake"} {
			primary.Want(200, "POST /v1/groups/"+group+"/seek", `{"topic":"events","to":"latest"}`)
			primary.Want(200, "PATCH /v1/groups/"+group+"/config", `{"maxDeliveries":1}`)
		}
		standby.awaitCopy()

		standby.expect(200, "GET /v1/groups/copy/config", "", `"maxDeliveries":1`)
		standby.expect(200, "GET /v1/groups/namesake/config", "", `"maxDeliveries":5`)
	})
}

func TestLinkToSkeinMustStateJobs(t *testing.T) {
	integration.Simulation(t)
	nodetest.Bubble(t, func(t *testing.T) {
		primary := startPrimary(t, 1)
		primary.addJobs("a")
		unstated := func() string { return editLinks(t, primary.linksFlag(false), ", jobs: false", "") }
		c := nodetest.StartStandby(t, primary.cluster, 1, unstated())
		standby := site{c.API(t), c, t}
		const choice = `the link must state \"jobs\". With \"jobs: true\"`
		standby.expect(503, "POST /v1/links/main/sync", "", choice)
		standby.expect(200, "GET /v1/links", "", choice)
		standby.Want(404, "GET /v1/topics/jobs", "")

		// A link that has mirrors, as after an upgrade, goes on without jobs.
		standby.restart(primary.linksFlag(false))
		standby.Want(200, "POST /v1/links/main/sync", "")
		standby.restart(unstated())
		primary.createTopic("later", 1)
		primary.produce("later", "b")
		standby.expect(200, "POST /v1/links/main/sync", "", choice)
		standby.Want(404, "GET /v1/queues/q", "")
		standby.expect(200, "POST /v1/links/main/promote", `{"quiet":"0s"}`, choice)
		time.Sleep(5 * time.Second)
		primary.kill()
		time.Sleep(30 * time.Second)
		standby.expect(200, "GET /v1/links", "", choice)
		standby.expect(200, "GET /v1/links", "", "queue q: progress and settings are not copied")
		standby.open("failover", "{}")
		standby.expect(200, "GET /v1/topic/later/partitions/0/records?offset=0", "", `"b"`)
	})
}

// A consumer that waits at offset 0 would be out of range, and by default skip to the end.
func TestStartStaysWhileNoRecordExpires(t *testing.T) {
	integration.Simulation(t)
	for _, jobs := range []bool{false, true} {
		nodetest.Bubble(t, func(t *testing.T) {
			primary := startPrimary(t, 1)
			topics := []string{"aborted", "empty", "live"}
			for _, topic := range topics {
				primary.createTopic(topic, 1)
			}
			producer := primary.cluster.Kafka(kgo.TransactionalID("x"))
			transact := func(topic string, end kgo.TransactionEndTry) {
				err := producer.BeginTransaction()
				if err == nil {
					err = producer.ProduceSync(t.Context(), &kgo.Record{Topic: topic, Value: []byte("1")}).FirstErr()
				}
				if err == nil {
					err = producer.EndTransaction(t.Context(), end)
				}
				if err != nil {
					t.Fatal(err)
				}
			}
			transact("aborted", kgo.TryAbort)
			transact("aborted", kgo.TryCommit)
			standby := primary.startStandby(jobs)
			standby.awaitRecords()
			transact("live", kgo.TryAbort)
			time.Sleep(5 * time.Second) // the mirror stores those offsets before it has a record
			transact("live", kgo.TryCommit)
			time.Sleep(5 * time.Second)
			primary.kill()

			standby.open("failover", "{}")
			standby.produce("empty", "new")
			time.Sleep(time.Minute)
			starts, err := kadm.NewClient(standby.cluster.Kafka()).ListStartOffsets(t.Context(), topics...)
			if err != nil {
				t.Fatal(err)
			}
			for _, topic := range topics {
				if start := starts[topic][0]; start.Err != nil || start.Offset != 0 {
					t.Errorf("with jobs: %t, topic %s starts at offset %d, %v", jobs, topic, start.Offset, start.Err)
				}
			}
		})
	}
}
