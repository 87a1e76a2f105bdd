//go:build cluster

package history

import (
	"fmt"
	"net/http"
	"os"
	"time"

	"github.com/skeinmq/skein/test/harness"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// point is a time, and the first offset after it in every partition.
type point struct {
	time   time.Time
	offset int64
}

// measureTimeLookups reports the most bytes that the first lookup in a partition reads. The ports take
// alternate partitions, so that neither profits from the other.
func (c *cluster) measureTimeLookups(want point) {
	client := c.kafka()
	defer client.Close()
	most := map[string]int64{}
	for p := range partitions {
		before := c.bytesRead()
		var port string
		var got int64
		if p%2 == 0 {
			port = "http"
			got = c.lookUpOverHTTP(p, want.time)
		} else {
			port = "kafka"
			got = c.lookUpOverKafka(client, p, want.time)
		}
		most[port] = max(most[port], c.bytesRead()-before)
		if got != want.offset {
			c.b.Errorf("%s lookup in partition %d: offset %d, want %d", port, p, got, want.offset)
		}
	}
	for port, bytes := range most {
		c.report(float64(bytes)/mib, "lookup-"+port+"-MiB")
	}
}

// bytesRead sums what all brokers have read from files and sockets, whether cached or not.
func (c *cluster) bytesRead() (sum int64) {
	for _, broker := range c.Live() {
		text, err := os.ReadFile(fmt.Sprintf("/proc/%d/io", broker.PID()))
		must(c.b, err)
		var bytes int64
		_, err = fmt.Sscanf(string(text), "rchar: %d", &bytes)
		must(c.b, err)
		sum += bytes
	}
	return sum
}

func (c *cluster) lookUpOverHTTP(partition int, at time.Time) int64 {
	var page struct{ Records []harness.Record }
	path := fmt.Sprintf("/v1/topic/%s/partitions/%d/records?time=%d&maxRecords=1&maxBytes=1", topic, partition, at.UnixMilli())
	leader := c.Broker(0).Topic(c.b, topic).Logs[partition].Leader
	c.Broker(leader).MustJSON(c.b, &page, http.MethodGet, harness.AdminPort, path, "")
	if len(page.Records) == 0 {
		return -1
	}
	return page.Records[0].Offset
}

func (c *cluster) lookUpOverKafka(client *kgo.Client, partition int, at time.Time) int64 {
	query := kmsg.NewListOffsetsRequestTopicPartition()
	query.Partition = int32(partition)
	query.Timestamp = at.UnixMilli()
	request := kmsg.NewPtrListOffsetsRequest()
	request.Topics = []kmsg.ListOffsetsRequestTopic{{Topic: topic, Partitions: []kmsg.ListOffsetsRequestTopicPartition{query}}}
	response, err := request.RequestWith(c.b.Context(), client)
	must(c.b, err)
	return response.Topics[0].Partitions[0].Offset
}
