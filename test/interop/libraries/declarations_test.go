//go:build cluster

package libraries

import (
	"fmt"
	"net/http"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/skeinmq/skein/client"
	"github.com/skeinmq/skein/test/harness"
)

// testOldBrokerDeclarations has each library declare one queue on several topics at once, on brokers that
// lack addTopics. It also declares fewer partitions than the first topic has.
func (p *project) testOldBrokerDeclarations(t *testing.T) {
	commits := []string{"63e0fc0c"} // 0.6.0
	if isSoak() {
		commits = append(commits, "6831ccea") // 0.5.0
	}
	for _, commit := range commits {
		b := harness.Start(t, harness.Options{Binary: harness.ReleasedBroker(t, commit)})
		url := b.URL(harness.AdminPort, "")
		c, err := client.New(client.Config{Servers: []string{url}, Via: client.Through})
		check(t, err)
		t.Cleanup(func() { c.Close() })

		script := func(command ...string) declarer {
			return func(t *testing.T, queue string, topics []string) {
				p.run(t, slices.Concat([]string{"SKEIN_URL=" + url}, command, []string{queue}, topics)...)
			}
		}
		for name, declare := range map[string]declarer{
			"python":     script("python3", "declarations.py"),
			"typescript": script("node", "declarations.js"),
			"go":         goDeclarer(c),
		} {
			t.Run(commit+"/"+name, func(t *testing.T) { checkDeclarations(t, b, c, name, declare) })
		}
	}
}

type declarer func(t *testing.T, queue string, topics []string)

func goDeclarer(c *client.Client) declarer {
	return func(t *testing.T, queue string, topics []string) {
		smaller := client.TopicSettings{Partitions: 1, Config: map[string]any{"retentionMs": time.Hour}}
		check(t, c.DeclareTopic(t.Context(), topics[0], smaller))
		var declaring sync.WaitGroup
		for _, topic := range topics {
			declaring.Go(func() {
				err := c.DeclareQueue(t.Context(), queue, topic, client.QueueSettings{MaxDeliveries: new(1)})
				if err != nil {
					t.Error(err)
				}
			})
		}
		declaring.Wait()
	}
}

func checkDeclarations(t *testing.T, b *harness.Broker, c *client.Client, queue string, declare declarer) {
	var topics []string
	for i := range 6 {
		topics = append(topics, fmt.Sprint(queue, i))
	}
	first := topics[0]
	withJob := topics[1]
	b.CreateTopic(t, first, 3, "")
	b.CreateTopic(t, withJob, 1, "")
	b.MustProduce(t, withJob, "key", "1")
	b.Must(t, http.StatusCreated, "PUT", harness.AdminPort, "/v1/queues/"+queue, fmt.Sprintf(`{"topics":[%q],"maxPerKey":2}`, first))

	declare(t, queue, topics)

	status, err := c.DescribeQueue(t.Context(), queue)
	check(t, err)
	if !slices.Equal(status.Topics, topics) {
		t.Errorf("the queue reads %v", status.Topics)
	}
	jobs, err := c.Receive(t.Context(), client.ReceiveRequest{Queue: queue, Topic: withJob, Wait: 20 * time.Second})
	check(t, err)
	if len(jobs) != 1 || jobs[0].Deliveries != 1 {
		t.Errorf("the waiting job has lost its only delivery: got %+v", jobs)
	}
	var topic struct {
		Partitions int
		Config     struct{ RetentionMs int64 }
	}
	b.MustJSON(t, &topic, "GET", harness.AdminPort, "/v1/topics/"+first, "")
	if topic.Partitions != 3 || topic.Config.RetentionMs != time.Hour.Milliseconds() {
		t.Errorf("the larger topic has %+v", topic)
	}
}
