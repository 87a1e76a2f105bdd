package nodetest

import (
	"fmt"

	"github.com/skeinmq/skein/client"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
)

// Create creates a topic.
func (b *Broker) Create(topic string, partitions int) {
	b.t.Helper()
	b.Do("POST /v1/topics", fmt.Sprintf(`{"name":%q,"partitions":%d}`, topic, partitions), nil)
}

// Add appends records to a partition.
func (b *Broker) Add(topic string, partition int, records ...client.Record) {
	b.t.Helper()
	c := b.connect()
	defer c.Close()
	p, err := c.Producer(client.ProducerConfig{Manual: true, Compression: client.None, Timeout: timeout})
	b.must(err)
	for _, r := range records { // one batch each, so that stored sizes are deterministic
		r.Topic, r.Partition = topic, int32(partition)
		_, err := p.Send(b.t.Context(), r)
		b.must(err)
	}
	b.must(p.Close(b.t.Context()))
}

// Stored returns the records of a partition.
func (b *Broker) Stored(topic string, partition int) (records []*client.Record) {
	b.t.Helper()
	c := b.connect()
	defer c.Close()
	for r, err := range c.Read(b.t.Context(), topic, int32(partition), client.FromEarliest().ToEnd()) {
		b.must(err)
		records = append(records, r)
	}
	return records
}

// Count returns the number of records in a topic. In a cluster it can lag acknowledged writes, so
// wait for the expected number.
func (b *Broker) Count(topic string) (n int) {
	b.t.Helper()
	var info core.TopicInfo
	b.Do("GET /v1/topics/"+topic, "", &info)
	for _, p := range info.Logs {
		n += int(p.HighWatermark - p.Start)
	}
	return n
}

// Join registers a consumer. A new group starts at the earliest offset.
func (b *Broker) Join(group, id, topic string) {
	b.t.Helper()
	query := fmt.Sprintf("group=%s&consumerId=%s&topic=%s", group, id, topic)
	b.Do("PUT /v1/consumer/register?"+query, "", nil)
}

// Group describes a consumer group.
func (b *Broker) Group(name string) (group topology.GroupDetail) {
	b.t.Helper()
	b.Do("GET /v1/groups/"+name, "", &group)
	return group
}

// Committed returns a group's committed offset, or 0 if it has none.
func (b *Broker) Committed(group, topic string, partition int) int {
	b.t.Helper()
	for _, p := range b.Group(group).Partitions {
		if p.Topic == topic && int(p.Partition) == partition && p.Committed != nil {
			return int(*p.Committed)
		}
	}
	return 0
}

func (b *Broker) connect() *client.Client {
	b.t.Helper()
	c, err := client.New(client.Config{Servers: []string{b.URL}, DialContext: b.dial})
	b.must(err)
	return c
}
