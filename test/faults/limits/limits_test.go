//go:build faults

package limits

import (
	"bytes"
	"context"
	"crypto/rand"
	"errors"
	"flag"
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
)

var (
	width      = flag.Int("partitions", 12_288, "partitions of TestWidestTopic")
	topicCount = flag.Int("topics", 20_000, "topics of TestMostTopics")
	groupCount = flag.Int("groups", 2_403, "groups of TestMostOffsets, each of which counts as 104 offsets")
)

// produceToAll writes a record to each partition, and returns the offsets of those records.
func (s *site) produceToAll(topic string, partitions int) kadm.Offsets {
	records := make([]*kgo.Record, partitions)
	for p := range records {
		records[p] = &kgo.Record{Topic: topic, Partition: int32(p), Value: []byte("1")}
	}
	client := s.Kafka(kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.RecordDeliveryTimeout(patience))
	defer client.Close()
	must(s.t, client.ProduceSync(s.t.Context(), records...).FirstErr())
	offsets := kadm.Offsets{}
	for _, r := range records {
		offsets.AddOffset(topic, r.Partition, r.Offset, -1)
	}
	return offsets
}

// compareOffsets reports an offset that a Kafka group lacks.
func (s *site) compareOffsets(group string, want kadm.Offsets) error {
	client := s.Kafka()
	defer client.Close()
	fetched, err := kadm.NewClient(client).FetchOffsets(s.t.Context(), group)
	if err != nil {
		return fmt.Errorf("fetch the offsets: %w", err)
	}
	for _, o := range want.Sorted() {
		got, ok := fetched.Lookup(o.Topic, o.Partition)
		if !ok || got.At != o.At || got.Metadata != o.Metadata {
			return fmt.Errorf("the Kafka group has %.200v, want %.200v", got, o)
		}
	}
	return nil
}

// fill sends requests until one gets the status full, and returns how many have succeeded.
func (s *site) fill(full int, request func(i int) (line, body string)) int {
	s.t.Helper()
	for i := 0; ; i++ {
		line, body := request(i)
		r := s.api().Do(line, body, "Content-Type", "application/json")
		switch {
		case r.Status == full:
			return i
		case r.Status >= http.StatusMultipleChoices:
			s.t.Fatalf("%s: %d %s", line, r.Status, r.Body)
		}
	}
}

func compareCount(what string, got, want int) error {
	if got != want {
		return fmt.Errorf("%s: got %d, want %d", what, got, want)
	}
	return nil
}

// The topic has a record in every partition between any two margins, a queue, and a group of each kind.
func TestWidestTopic(t *testing.T) {
	const keptMargins = 4 // older ones count as records
	rounds := 0
	var committed kadm.Offsets
	survive(t, load{
		create: func(s *site) {
			s.Broker(0).Create("wide", *width)
			s.Broker(0).Do("PUT /v1/queues/jobs", `{"topics":["wide"]}`, nil)
			s.Broker(0).Do("POST /v1/groups/native/seek", `{"topic":"wide","to":"latest"}`, nil)
		},
		use: func(s *site) {
			committed = s.produceToAll("wide", *width)
			rounds++
			client := s.Kafka()
			defer client.Close()
			must(s.t, kadm.NewClient(client).CommitAllOffsets(s.t.Context(), "kafka", committed))
		},
		problem: func(s *site) error {
			var info core.TopicInfo
			var group topology.GroupDetail
			var queue struct{ Backlog int }
			err := errors.Join(s.get("/v1/topics/wide", &info), s.get("/v1/groups/native", &group), s.get("/v1/queues/jobs", &queue))
			if err != nil {
				return err
			}
			err = errors.Join(s.compareOffsets("kafka", committed), compareCount("native offsets", len(group.Partitions), *width))
			if rounds > keptMargins {
				return err
			}
			records := 0
			for _, l := range info.Logs {
				records += int(info.RecordsIn(l))
			}
			want := rounds * *width
			return errors.Join(err, compareCount("records", records, want), compareCount("jobs", queue.Backlog, want))
		},
	})
}

// The names have the greatest length.
func TestMostTopics(t *testing.T) {
	survive(t, load{
		create: func(s *site) {
			api := s.api()
			for i := range *topicCount {
				api.Want(http.StatusCreated, "POST /v1/topics", fmt.Sprintf(`{"name":"t%0248d","partitions":1}`, i))
			}
		},
		problem: func(s *site) error {
			var list struct{ Topics []struct{} }
			if err := s.get("/v1/topics", &list); err != nil {
				return err
			}
			return compareCount("topics", len(list.Topics), *topicCount)
		},
	})
}

func TestMostOffsets(t *testing.T) {
	const partitions = 100
	survive(t, load{
		create: func(s *site) {
			s.Broker(0).Create("orders", partitions)
			s.produceToAll("orders", partitions)
			api := s.api()
			for i := range *groupCount {
				api.Want(http.StatusOK, fmt.Sprintf("POST /v1/groups/g%d/seek", i), `{"topic":"orders","to":"latest"}`)
			}
		},
		problem: func(s *site) error {
			var list struct{ Groups []topology.GroupSummary }
			if err := s.get("/v1/groups", &list); err != nil {
				return err
			}
			for _, g := range list.Groups {
				if g.Lag != 0 {
					return fmt.Errorf("group %s has a lag of %d", g.Name, g.Lag)
				}
			}
			var last topology.GroupDetail
			if err := s.get(fmt.Sprint("/v1/groups/g", *groupCount-1), &last); err != nil {
				return err
			}
			return errors.Join(compareCount("groups", len(list.Groups), *groupCount), compareCount("offsets", len(last.Partitions), partitions))
		},
	})
}

func TestLargestRecord(t *testing.T) {
	const limit = 65_472 << 10
	value := make([]byte, limit)
	rand.Read(value)
	survive(t, load{
		flags: []string{"--max-request-bytes=64MiB", "--memory-budget=128MiB"},
		create: func(s *site) {
			s.Broker(0).Do("POST /v1/topics", fmt.Sprintf(`{"name":"videos","partitions":1,"config":{"maxRecordBytes":%d}}`, limit), nil)
			s.api().Want(http.StatusOK, "POST /v1/topic/videos/messages", string(value), "Content-Type", "application/octet-stream")
		},
		problem: func(s *site) error {
			client := s.Kafka(kgo.ConsumeTopics("videos"))
			defer client.Close()
			ctx, cancel := context.WithTimeout(s.t.Context(), 10*time.Second)
			defer cancel()
			fetches := client.PollRecords(ctx, 1)
			if err := fetches.Err(); err != nil {
				return err
			}
			if got := fetches.Records()[0].Value; !bytes.Equal(got, value) {
				return fmt.Errorf("got another record, of %d bytes", len(got))
			}
			return nil
		},
	})
}

func TestFullRegistry(t *testing.T) {
	schemas := 0
	survive(t, load{
		create: func(s *site) {
			s.Broker(0).Create("orders", 1)
			schemas = s.fill(http.StatusUnprocessableEntity, func(i int) (string, string) {
				schema := fmt.Sprintf(`{"type":"record","name":"r%d","doc":%q,"fields":[]}`, i, strings.Repeat("d", 1<<20-100))
				return fmt.Sprintf("POST /registry/subjects/s%d/versions", i), fmt.Sprintf(`{"schema":%q}`, schema)
			})
			must(s.t, compareCount("schemas of 1 MiB that fit", schemas, 31))
		},
		problem: func(s *site) error {
			var subjects []string
			if err := s.get("/registry/subjects", &subjects); err != nil {
				return err
			}
			return compareCount("subjects", len(subjects), schemas)
		},
	})
}

func TestFullSchedules(t *testing.T) {
	const recordBytes = 60 << 10
	schedules := 0
	survive(t, load{
		create: func(s *site) {
			s.Broker(0).Create("ticks", 1)
			body := fmt.Sprintf(`{"topic":"ticks","value":%q,"every":"1d"}`, strings.Repeat("v", recordBytes))
			schedules = s.fill(http.StatusTooManyRequests, func(i int) (string, string) { return fmt.Sprint("PUT /v1/schedules/s", i), body })
			must(s.t, compareCount("schedules that fit", schedules, 32<<20/(1<<10+2*recordBytes)))
		},
		problem: func(s *site) error {
			for i := range schedules {
				if err := s.get(fmt.Sprint("/v1/schedules/s", i), new(struct{})); err != nil {
					return err
				}
			}
			return nil
		},
	})
}

// One group with the longest id and the largest metadata fills its shard.
func TestFullKafkaShard(t *testing.T) {
	const partitions = 3000
	group := strings.Repeat("g", 32_767)
	committed := kadm.Offsets{}
	survive(t, load{
		create: func(s *site) {
			s.Broker(0).Create("orders", partitions)
			client := s.Kafka()
			defer client.Close()
			for p := range int32(partitions) {
				o := kadm.Offset{Topic: "orders", Partition: p, LeaderEpoch: -1, Metadata: strings.Repeat("m", 4096)}
				err := kadm.NewClient(client).CommitAllOffsets(s.t.Context(), group, kadm.OffsetsList{o}.Offsets())
				if errors.Is(err, kerr.InvalidCommitOffsetSize) {
					return
				}
				must(s.t, err)
				committed.Add(o)
			}
			s.t.Fatal("the shard is not full")
		},
		problem: func(s *site) error {
			var info core.TopicInfo
			if err := s.get("/v1/topics/orders", &info); err != nil {
				return err
			}
			for p, o := range committed["orders"] { // a Kafka group resumes after a margin
				o.At = int64(info.MarginsOf(topology.Partition(p)).Skip(0))
				committed["orders"][p] = o
			}
			return s.compareOffsets(group, committed)
		},
	})
}

func TestQueueWithMostTopics(t *testing.T) {
	const topics = 1000
	survive(t, load{
		create: func(s *site) {
			var quoted []string
			for i := range topics {
				s.Broker(0).Create(fmt.Sprint("t", i), 1)
				quoted = append(quoted, fmt.Sprintf(`"t%d"`, i))
			}
			s.Broker(0).Do("PUT /v1/queues/jobs", `{"topics":[`+strings.Join(quoted, ",")+`]}`, nil)
			for i := range topics {
				s.Broker(0).Do(fmt.Sprintf("POST /v1/topic/t%d/messages", i), "1", nil)
			}
		},
		problem: func(s *site) error {
			var queue struct{ Backlog int }
			if err := s.get("/v1/queues/jobs", &queue); err != nil {
				return err
			}
			return compareCount("jobs", queue.Backlog, topics)
		},
	})
}
