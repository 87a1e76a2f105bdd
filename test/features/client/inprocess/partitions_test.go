//go:build integration

package inprocess

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/skeinmq/skein/client"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/node/nodetest"
)

// A running producer agrees with the broker on every key as the topic grows, and a running consumer
// gets each record once.
func TestPartitionersAndGrowth(t *testing.T) {
	t.Parallel()
	check := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	b := nodetest.Start(t)
	c, err := client.New(client.Config{Servers: []string{b.URL}})
	check(err)
	defer c.Close()
	topics := topology.SettingKeywords("partitioner")
	for _, name := range topics {
		b.Do("POST /v1/topics", fmt.Sprintf(`{"name":%q,"partitions":7,"config":{"partitioner":%[1]q}}`, name), nil)
	}
	producer, err := c.Producer(client.ProducerConfig{})
	check(err)
	consumer, err := c.Consumer(client.ConsumerConfig{Group: "g", Topics: topics, StartAt: client.Earliest})
	check(err)

	for _, partitions := range []int{7, 100} {
		unread := map[string]int{}
		for _, name := range topics {
			check(c.GrowTopic(ctx, name, partitions))
			reference := topology.Topic{Partitions: partitions, Config: topology.TopicConfig{Partitioner: new(topology.Partitioner(name))}}
			for i := range 10 {
				key := fmt.Sprint(strings.Repeat("k", i), partitions)
				_, err := producer.Send(ctx, client.Record{Topic: name, Key: []byte(key), Value: []byte("1")})
				check(err)
				b.Do("POST /v1/topic/"+name+"/messages?partitionKey="+key, "2", nil)
				unread[fmt.Sprintln(name, key, reference.PartitionOfKey([]byte(key)))] = 2
			}
		}
		for left := 2 * len(unread); left > 0; left-- {
			records, err := consumer.Poll(ctx, 1)
			check(err)
			id := fmt.Sprintln(records[0].Topic, string(records[0].Key), records[0].Partition)
			if unread[id]--; unread[id] < 0 {
				t.Fatalf("misplaced or repeated record: %s", id)
			}
		}
	}
	if err := c.GrowTopic(ctx, "ring", 99); !errors.Is(err, client.ErrInvalid) {
		t.Errorf("removing a partition: %v", err)
	}
}
