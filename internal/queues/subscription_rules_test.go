//go:build integration

package queues_test

import (
	"encoding/json"
	"errors"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/manifest"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/node/nodetest"
	"github.com/skeinmq/skein/internal/queues"
)

func (f fixture) tryChange(r core.QueueChange) error {
	r.Mode = core.QueueEnsure
	_, _, err := f.Core.Queues.ChangeQueue(f.t.Context(), core.Caller{}, r)
	return err
}

// tryWork makes a worker's first receive.
func (f fixture) tryWork(queue string, topics ...string) error {
	r := core.ReceiveRequest{Queue: queue, Topics: topics}
	r.Encoding.New = func(*core.Buffer) core.Encoder { return collector{new([]job)} }
	return f.Core.Queues.Receive(f.t.Context(), core.Caller{}, r, func(*core.ReceiveResult) (int, error) { return 0, nil })
}

func (f fixture) wantInvalid(err error, parts ...string) {
	f.t.Helper()
	for _, part := range parts {
		if !errors.Is(err, topology.ErrInvalid) || !strings.Contains(err.Error(), part) {
			f.t.Fatalf("got %v, want an invalid request that names %s", err, part)
		}
	}
}

func TestQ16FurtherQueueNeedsFrom(t *testing.T) {
	nodetest.Bubble(t, func(t *testing.T) {
		f := fixture{nodetest.StartCluster(t, 3).Broker(0), t}
		f.Create("jobs", 3)
		f.Create("other", 1)
		jobs := []string{"jobs"}
		f.must(f.tryWork("q", "jobs", "missing")) // no queue has a job yet
		f.wantInvalid(f.tryWork("new", "other", "missing"), "another queue reads topic missing")

		f.must(f.tryWork("existing", "other"))
		for _, err := range []error{
			f.tryWork("new", "jobs"),
			f.tryWork("new", "other", "jobs"),
			f.tryWork("existing", "jobs"),
			f.tryChange(core.QueueChange{Name: "new", AddTopics: jobs}),
			f.tryChange(core.QueueChange{Name: "new", Topics: &jobs, Settings: []byte(`{"from":null}`), ValidateOnly: true}),
		} {
			f.wantInvalid(err, "another queue reads topic", `"earliest"`, `"latest"`)
		}
		if _, err := f.Core.Queues.FindQueue(t.Context(), core.Caller{}, "new"); !errors.Is(err, topology.ErrUnknownGroup) {
			t.Errorf("a rejected queue: got %v", err)
		}

		f.must(f.tryWork("q", "jobs"))
		f.must(f.tryChange(core.QueueChange{Name: "existing", AddTopics: jobs, Settings: []byte(`{"from":"earliest"}`)}))
		f.must(f.tryChange(core.QueueChange{Name: "prepared", Settings: []byte(`{"from":"earliest"}`)}))
		f.must(f.tryWork("prepared", "jobs"))
		f.must(f.tryChange(core.QueueChange{Name: "all", AddTopics: jobs, Settings: []byte(`{"from":"earliest"}`)}))
		f.must(f.tryChange(core.QueueChange{Name: "recent", AddTopics: jobs, Settings: []byte(`{"from":"latest"}`)}))
		f.must(f.tryChange(core.QueueChange{Name: "share", AddTopics: jobs, Kafka: true}))
		f.must(f.tryChange(core.QueueChange{Name: "jobs", AddTopics: jobs, SQS: &topology.SQSChange{}}))
	})
}

func TestQ16FromDoesNotCountForLaterTopics(t *testing.T) {
	nodetest.Bubble(t, func(t *testing.T) {
		f := fixture{nodetest.StartCluster(t, 1).Broker(0), t}
		f.Create("jobs", 1)
		f.Create("first", 1)
		f.Create("empty", 1)
		f.add(0, "a")

		f.Do("PUT /v1/queues/recent", `{"topics":["first"],"from":"latest"}`, nil)
		f.Do("PATCH /v1/queues/recent", `{"lease":"1m","from":"latest"}`, nil) // as a declaration repeats it
		f.wantInvalid(f.tryWork("recent", "first", "jobs"), "must change it", "topic jobs")
		f.must(f.tryWork("recent", "first", "empty", "missing"))
		declare := func(from string) error {
			topics := []string{"first", "jobs"}
			return f.tryChange(core.QueueChange{Name: "recent", Topics: &topics, Settings: []byte(`{"from":"` + from + `"}`)})
		}
		f.wantInvalid(declare("latest"), "must change it", "topic jobs", "the current time")
		f.must(declare(time.Now().Add(time.Millisecond).Format(time.RFC3339Nano)))

		f.Do("PUT /v1/queues/all", `{"topics":["first"],"from":"earliest"}`, nil)
		f.wantInvalid(f.tryWork("all", "first", "jobs"), "another queue reads topic jobs")
	})
}

func TestQ16FinishedJobsOutlastTheirQueue(t *testing.T) {
	for name, leave := range map[string]func(fixture){
		"deleted":       func(f fixture) { f.Do("DELETE /v1/queues/q", "", nil) },
		"topic removed": func(f fixture) { f.Do("PATCH /v1/queues/q", `{"topics":[]}`, nil) },
	} {
		t.Run(name, func(t *testing.T) {
			nodetest.Bubble(t, func(t *testing.T) {
				f := fixture{nodetest.StartCluster(t, 3).Broker(0), t}
				f.Create("jobs", 2)
				f.add(0, "a")
				f.add(1, "b")
				f.receiveAll("a", "b")
				leave(f)
				f.must(f.settle(core.Settlement{}, f.receiveAll("a", "b")...)) // it had finished nothing

				leave(f)
				for _, queue := range []string{"q", "renamed"} {
					f.wantInvalid(f.tryWork(queue, "jobs"), "no longer reads topic jobs has finished jobs", `"earliest"`)
				}
				f.must(f.tryChange(core.QueueChange{Name: "q", AddTopics: []string{"jobs"}, Settings: []byte(`{"from":"earliest"}`)}))
				f.receiveAll("a", "b")
			})
		})
	}
}

func TestQ16NoQueueOnACompactedTopic(t *testing.T) {
	f := start(t, 1)
	ctx, admin := t.Context(), f.Core.TopicAdmin
	var compact topology.TopicPatch
	f.must(json.Unmarshal([]byte(`{"cleanupPolicy":"compact"}`), &compact))
	compacted := compact.Apply(topology.TopicConfig{})

	_, _, err := admin.CreateTopic(ctx, core.Caller{}, "table", 1, compacted)
	f.must(err)
	f.wantInvalid(f.tryWork("q", "table"), "compacted")
	f.wantInvalid(f.tryChange(core.QueueChange{Name: "q", AddTopics: []string{"table"}}), "compacted")

	f.must(f.tryWork("q", "jobs", "later"))
	_, err = admin.UpdateTopic(ctx, core.Caller{}, "jobs", compact)
	f.wantInvalid(err, `queue "q"`)
	_, err = admin.ValidateUpdateTopic(ctx, core.Caller{}, "jobs", compact)
	f.wantInvalid(err, `queue "q"`)
	_, _, err = admin.CreateTopic(ctx, core.Caller{}, "later", 1, compacted)
	f.wantInvalid(err, `queue "q"`)

	// Kafka allows a share group on a compacted topic.
	f.Create("shared", 1)
	f.must(f.tryChange(core.QueueChange{Name: "share", AddTopics: []string{"table", "shared"}, Kafka: true}))
	_, err = admin.UpdateTopic(ctx, core.Caller{}, "shared", compact)
	f.must(err)
	status, err := f.Core.Queues.DescribeQueue(ctx, core.Caller{}, "share")
	if err != nil || status.Partitions[0].Compacted {
		t.Errorf("the status of a share group: %+v, %v", status, err)
	}
}

func TestQ16DeadLetterTopicKeepsItsLetters(t *testing.T) {
	nodetest.Bubble(t, func(t *testing.T) {
		c := nodetest.StartCluster(t, 1)
		f := fixture{c.Broker(0), t}
		api := c.API(t)
		rejects := func(request, body, cause string) {
			t.Helper()
			if r := api.Want(400, request, body); !strings.Contains(r.Body, cause) {
				t.Errorf("%s %s: got %s", request, body, r.Body)
			}
		}
		const compact = `"config":{"cleanupPolicy":"compact"}`
		f.Create("jobs", 1)
		f.Create("letters", 1)
		api.Want(201, "POST /v1/topics", `{"name":"dlq.table",`+compact+`}`)

		rejects("PUT /v1/queues/q", `{"topics":["jobs"],"deadLetterTopic":"jobs"}`, "reads that topic")
		rejects("PUT /v1/queues/table", `{"topics":["jobs"]}`, "is compacted")
		api.Want(201, "PUT /v1/queues/q", `{"topics":["jobs"]}`)
		rejects("POST /v1/topics", `{"name":"dlq.q",`+compact+`}`, "writes its dead letters")
		rejects("PATCH /v1/queues/q", `{"deadLetterTopic":"jobs"}`, "reads that topic")
		rejects("PATCH /v1/queues/q", `{"deadLetterTopic":"dlq.table","dryRun":true}`, "is compacted")
		api.Want(200, "PATCH /v1/queues/q", `{"deadLetterTopic":"letters"}`)
		rejects("PATCH /v1/topics/letters", `{`+compact+`}`, "writes its dead letters")
		f.wantInvalid(f.tryWork("q", "jobs", "letters"), "reads that topic")

		for _, letters := range []string{"jobs", "dlq.table"} {
			name := "stored-" + letters
			stored := &topology.Queue{Topics: []string{"jobs"}, QueueSettings: topology.DefaultQueueSettings(name, false)}
			stored.DeadLetterTopic = letters
			f.must(f.Core.Queues.(*queues.Service).Import(t.Context(), manifest.Group{Name: name, Queue: stored}))
			api.Want(200, "PATCH /v1/queues/"+name, `{"addTopics":["jobs"],"deadLetterTopic":"`+letters+`","lease":"1m"}`)
			f.must(f.tryWork(name, "jobs"))
		}
	})
}

// A restore is the only way left to a queue on a compacted topic.
func TestStoredQueueOnACompactedTopicRunsAndCountsItsLosses(t *testing.T) {
	for _, ordering := range []string{topology.OrderingNone, topology.OrderingKey} {
		nodetest.Bubble(t, func(t *testing.T) {
			f := fixture{nodetest.StartCluster(t, 1, "--idempotency-window=1s").Broker(0), t} // compaction waits for it
			f.Do("POST /v1/topics", `{"name":"jobs","partitions":1,"config":{"cleanupPolicy":"compact","minCompactionLagMs":"1d","segmentMs":1000}}`, nil)
			stored := &topology.Queue{Topics: []string{"jobs"}, QueueSettings: topology.DefaultQueueSettings("q", false)}
			stored.Ordering = ordering
			f.must(f.Core.Queues.(*queues.Service).Import(t.Context(), manifest.Group{Name: "q", Queue: stored}))
			f.change(core.QueueChange{AddTopics: []string{"jobs"}, Settings: []byte(`{"lease":"1h"}`)})
			f.add(0, slices.Repeat(strings.Split("0123456789", ""), 100)...)
			leased, err := f.tryReceive(t.Context(), 20, time.Second, nil)
			f.must(err)
			f.must(f.settle(core.Settlement{}, leased[:10]...))
			if !f.status().Partitions[0].Compacted {
				t.Error("the status does not say that the topic is compacted")
			}

			f.Do("PATCH /v1/topics/jobs", `{"config":{"cleanupPolicy":"compact","minCompactionLagMs":0}}`, nil)
			nodetest.AwaitWithin(t, 5*time.Minute, "a loss without a worker", func() bool { return f.status().Lost > 900 })
			held := int64(len(leased) - 10)
			f.must(f.settle(core.Settlement{}, f.receiveAll(strings.Split("0123456789", "")...)...))
			nodetest.Await(t, "the final counts", func() bool {
				s := f.status()
				return s.Backlog == held && s.Leased == held && s.Acked == 20 && s.Lost == 980-held
			})
		})
	}
}
