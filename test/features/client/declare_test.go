//go:build integration

package client

import (
	"errors"
	"fmt"
	"net/http"
	"reflect"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/skeinmq/skein/client"
	"github.com/skeinmq/skein/internal/node/nodetest"
)

func TestDeclareTopicAppliesOrRejectsEachSetting(t *testing.T) {
	nodetest.Bubble(t, func(t *testing.T) {
		cluster := nodetest.StartCluster(t, 1)
		c := cluster.Client(client.Config{})
		type settings = client.TopicSettings
		type config = map[string]any
		hour := config{"retentionMs": 3600e3}
		for _, step := range []struct {
			declared, want settings
			rejected       bool
		}{
			{settings{Partitions: 2}, settings{Partitions: 2, Config: config{}}, false},
			{settings{Partitions: 2, Config: config{"retentionMs": time.Hour}}, settings{Partitions: 2, Config: hour}, false},
			{settings{}, settings{Partitions: 2, Config: hour}, false},
			{settings{Partitions: 3, Config: config{"partitioner": "murmur2"}}, settings{Partitions: 3, Config: hour}, false},
			{settings{Partitions: 1}, settings{Partitions: 3, Config: hour}, false},
			{settings{Partitions: 2, Config: config{"retentionMs": nil}}, settings{Partitions: 3, Config: config{}}, false},
			{settings{Partitions: 2, Config: hour}, settings{Partitions: 3, Config: hour}, false},
			{settings{Partitions: 2, Config: config{"retention": "1m"}}, settings{Partitions: 3, Config: hour}, false},
			{settings{Config: config{"partitioner": "crc32"}}, settings{Partitions: 3, Config: hour}, true},
			{settings{Config: config{"colour": "red"}}, settings{Partitions: 3, Config: hour}, true},
			{settings{Config: config{"retentionMs": nil}}, settings{Partitions: 3, Config: config{}}, false},
		} {
			err := c.DeclareTopic(t.Context(), "t", step.declared)
			got := settings{Config: config{}}
			cluster.Broker(0).Do("GET /v1/topics/t", "", &got)
			delete(got.Config, "partitioner")
			delete(got.Config, "keepKeyOrder") // the growth sets it
			if (err != nil) != step.rejected || !reflect.DeepEqual(got, step.want) {
				t.Errorf("declaring %v: error %v, and the topic has %v", step.declared, err, got)
			}
		}
	})
}

func TestDeclareQueueAddsTopicsAndRemovesNone(t *testing.T) {
	nodetest.Bubble(t, func(t *testing.T) {
		c := nodetest.StartCluster(t, 1).Client(client.Config{})
		for _, topics := range []string{"bulk", "urgent,bulk", "other"} {
			err := c.DeclareQueue(t.Context(), "q", topics, client.QueueSettings{})
			if err != nil {
				t.Fatal(err)
			}
		}
		status, err := c.DescribeQueue(t.Context(), "q")
		if !slices.Equal(status.Topics, []string{"bulk", "other", "urgent"}) {
			t.Errorf("the queue reads %v; error %v", status.Topics, err)
		}
		err = c.DeclareQueue(t.Context(), "q", "bulk", client.QueueSettings{Filter: []string{"type=a"}})
		if err == nil || !strings.Contains(err.Error(), "create another queue with from=latest") {
			t.Errorf("adding a filter: %v", err)
		}
	})
}

func TestConcurrentDeclarationsKeepEveryTopic(t *testing.T) {
	nodetest.Bubble(t, func(t *testing.T) {
		c := nodetest.StartCluster(t, 1).Client(client.Config{})
		var topics []string
		var declaring sync.WaitGroup
		for i := range 8 {
			topic := fmt.Sprint("t", i)
			topics = append(topics, topic)
			declaring.Go(func() {
				err := c.DeclareQueue(t.Context(), "q", topic, client.QueueSettings{})
				if err != nil {
					t.Error(err)
				}
			})
		}
		declaring.Wait()
		status, err := c.DescribeQueue(t.Context(), "q")
		if !slices.Equal(status.Topics, topics) {
			t.Errorf("the queue reads %v; error %v", status.Topics, err)
		}
	})
}

func TestDeclarationLogsTheOldValueOfALowerLimit(t *testing.T) {
	logged := watchDefaultLog(t, "the declaration lowered a limit")
	nodetest.Bubble(t, func(t *testing.T) {
		cluster := nodetest.StartCluster(t, 1)
		c := cluster.Client(client.Config{})
		queue := func(s client.QueueSettings) error { return c.DeclareQueue(t.Context(), "q", "t", s) }
		want := func(err error, warnings ...string) {
			t.Helper()
			if got := logged.take(); err != nil || !slices.Equal(got, warnings) {
				t.Errorf("got %q and error %v, want %q", got, err, warnings)
			}
		}

		want(queue(client.QueueSettings{MaxDeliveries: new(0)}))
		want(queue(client.QueueSettings{MaxDeliveries: new(3)}), "queue=q setting=maxDeliveries old=0 new=3")
		want(queue(client.QueueSettings{MaxRate: "100/1m"}), `queue=q setting=maxRate old="" new=100/1m`)
		want(queue(client.QueueSettings{MaxRate: "2/1s", MaxDeliveries: new(4)}))
		want(queue(client.QueueSettings{MaxRate: "900/1d"}), "queue=q setting=maxRate old=2/1s new=900/1d")
	})
}

func TestDeclarationKeepsWhatWouldDeleteData(t *testing.T) {
	logged := watchDefaultLog(t, "the topic keeps more records than declared")
	nodetest.Bubble(t, func(t *testing.T) {
		cluster := nodetest.StartCluster(t, 1)
		c := cluster.Client(client.Config{})
		declare := func(setting string, value any, warnings ...string) {
			t.Helper()
			err := c.DeclareTopic(t.Context(), "t", client.TopicSettings{Config: map[string]any{setting: value}})
			if got := logged.take(); err != nil || !slices.Equal(got, warnings) {
				t.Errorf("%s=%v: got %q and error %v, want %q", setting, value, got, err, warnings)
			}
		}
		noDeadLetters := client.QueueSettings{DeadLetterTopic: new("")}
		noError(t, c.DeclareQueue(t.Context(), "q", "t", noDeadLetters))

		declare("retentionMs", time.Hour) // the topic is unused, and had the default
		declare("retentionMs", -1)
		declare("retentionMs", nil, "topic=t setting=retentionMs value=-1")
		declare("retainUnsettled", true)
		declare("retainUnsettled", false, "topic=t setting=retainUnsettled value=true")
		cluster.Broker(0).Add("t", 0, client.Record{Value: []byte("1")})
		declare("deleteRetentionMs", 0, "topic=t setting=deleteRetentionMs value=86400000")

		var queue struct{ DeadLetterTopic, Lease string }
		cluster.Broker(0).Do("PATCH /v1/queues/q", `{"deadLetterTopic":"saved"}`, nil)
		noDeadLetters.Lease = 5 * time.Second
		noError(t, c.DeclareQueue(t.Context(), "q", "t", noDeadLetters))
		cluster.Broker(0).Do("GET /v1/queues/q", "", &queue)
		if queue.DeadLetterTopic != "saved" || queue.Lease != "5s" {
			t.Errorf("the queue has %+v", queue)
		}
	})
}

func TestADeclarationWritesOnlyADifference(t *testing.T) {
	t.Parallel()
	b := nodetest.Start(t).Proxy()
	c, err := client.New(client.Config{Servers: []string{b.URL}, Via: client.Through})
	noError(t, err)
	defer c.Close()
	topic := client.TopicSettings{Partitions: 2, Config: map[string]any{"retentionMs": 36 * time.Hour, "segmentMs": "1d", "keepKeyOrder": true}}
	queue := client.QueueSettings{Lease: 90 * time.Second, RetryDelayMax: 24 * time.Hour, MaxRate: "100/m", MaxDeliveries: new(0)}
	noError(t, c.DeclareTopic(limit(t), "t", topic))
	noError(t, c.DeclareQueue(limit(t), "q", "t,u", queue))

	var writes, failingReads atomic.Int32
	b.Inject(func(w http.ResponseWriter, r *http.Request) bool {
		switch {
		case r.Method != http.MethodGet:
			writes.Add(1)
			nodetest.Reject(w, http.StatusForbidden, "needs alter")
		case r.URL.Path == "/v1/queues/q" && failingReads.Add(-1) >= 0:
			nodetest.Reject(w, http.StatusServiceUnavailable, "no leader")
		default:
			return false
		}
		return true
	})
	noError(t, c.DeclareTopic(limit(t), "t", topic))
	noError(t, c.DeclareQueue(limit(t), "q", "u", queue))
	if writes.Load() != 0 {
		t.Errorf("%d writes, although nothing differs", writes.Load())
	}
	failingReads.Store(3)
	noError(t, c.DeclareQueue(limit(t), "q", "u", queue))
	noError(t, c.DeclareTopic(limit(t), "t", client.TopicSettings{Config: map[string]any{"retentionBytes": nil}}))

	for name, err := range map[string]error{
		"another topic":     c.DeclareQueue(limit(t), "q", "v", queue),
		"another lease":     c.DeclareQueue(limit(t), "q", "t", client.QueueSettings{Lease: time.Minute}),
		"another rate":      c.DeclareQueue(limit(t), "q", "t", client.QueueSettings{MaxRate: "100/1s"}),
		"more partitions":   c.DeclareTopic(limit(t), "t", client.TopicSettings{Partitions: 3}),
		"another retention": c.DeclareTopic(limit(t), "t", client.TopicSettings{Config: map[string]any{"retentionMs": "1d"}}),
	} {
		if !errors.Is(err, client.ErrForbidden) {
			t.Errorf("%s: got %v, want ErrForbidden", name, err)
		}
	}
}
