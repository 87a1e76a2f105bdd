package client

import (
	"fmt"
	"reflect"
	"slices"
	"strings"
	"sync"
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
			{settings{Partitions: 3, Config: config{"partitioner": "ring"}}, settings{Partitions: 3, Config: hour}, false},
			{settings{Partitions: 1}, settings{Partitions: 3, Config: hour}, false},
			{settings{Partitions: 2, Config: config{"retentionMs": nil}}, settings{Partitions: 3, Config: config{}}, false},
			{settings{Partitions: 2, Config: hour}, settings{Partitions: 3, Config: hour}, false},
			{settings{Config: config{"partitioner": "crc32"}}, settings{Partitions: 3, Config: hour}, true},
			{settings{Config: config{"colour": "red"}}, settings{Partitions: 3, Config: hour}, true},
			{settings{Config: config{"retentionMs": nil}}, settings{Partitions: 3, Config: config{}}, false},
		} {
			err := c.DeclareTopic(t.Context(), "t", step.declared)
			got := settings{Config: config{}}
			cluster.Broker(0).Do("GET /v1/topics/t", "", &got)
			delete(got.Config, "partitioner")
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
		err = c.DeclareQueue(t.Context(), "q", "bulk", client.QueueSettings{Ordering: "key"})
		if err == nil || !strings.Contains(err.Error(), "including finished ones") {
			t.Errorf("adding key order: %v", err)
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
