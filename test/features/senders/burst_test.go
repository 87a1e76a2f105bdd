//go:build integration

package senders

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"math/rand/v2"
	"net/http"
	"strconv"
	"sync"
	"testing"
	"time"

	"github.com/skeinmq/skein/internal/base/integration"
	"github.com/skeinmq/skein/internal/base/wait"
	"github.com/skeinmq/skein/internal/core/recordbatch"
	"github.com/skeinmq/skein/internal/node/nodetest"
	"github.com/skeinmq/skein/internal/transport/sqs/sqstest"
	"github.com/twmb/franz-go/pkg/kgo"
)

const (
	burstBudget     = 1152 << 10 // the largest message of SQS must fit
	burstValueBytes = 32 << 10
	burstPartitions = 12
	// writesPerBroker is four times the budget.
	writesPerBroker = 4 * burstBudget / burstValueBytes
)

var eachWay = flag.Bool("each-way", false, "before the mixed burst, send a whole one in each way to write")

// burstWrite is one write of a burst. Its record has the key id, which is unique.
type burstWrite struct {
	api   *nodetest.API // of a random broker
	topic string
	id    string
	value string
}

// post fails unless the broker accepts the request at the first attempt.
func (w burstWrite) post(request, body string, header ...string) error {
	r, err := w.api.Try(request, body, header...)
	if err == nil && r.Status >= http.StatusMultipleChoices {
		return fmt.Errorf("status %d: %.200s", r.Status, r.Body)
	}
	return err
}

func (w burstWrite) postMessage(query string, header ...string) error {
	return w.post("POST /v1/topic/"+w.topic+"/messages"+query, w.value, append(header, "Content-Type", "text/plain")...)
}

func (w burstWrite) postKeyed() error { return w.postMessage("?partitionKey=" + w.id) }

func (w burstWrite) produce(producer *kgo.Client) error {
	return producer.ProduceSync(producer.Context(), &kgo.Record{Topic: w.topic, Key: []byte(w.id), Value: []byte(w.value)}).FirstErr()
}

func (w burstWrite) number() int {
	n, _ := strconv.Atoi(w.id)
	return n
}

// record returns the members of the write's JSON record, with its topic.
func (w burstWrite) record() string {
	return fmt.Sprintf(`"topic":%q,"key":%q,"value":%q`, w.topic, w.id, w.value)
}

// burstWay is a way to write.
type burstWay struct {
	topic  string
	create func(t *testing.T, c *nodetest.Cluster, topic string) // nil creates a plain topic
	write  func(w burstWrite) error
	count  func() int // of the stored records; nil counts the topic's offsets
}

// kafkaTransactor adds concurrent writes to one transaction, which the last of them commits.
type kafkaTransactor struct {
	client *kgo.Client

	mu      wait.Mutex
	writers int // under mu
}

func (k *kafkaTransactor) write(w burstWrite) error {
	if err := k.join(); err != nil {
		return err
	}
	err := w.produce(k.client)
	return errors.Join(err, k.leave())
}

func (k *kafkaTransactor) join() error {
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.writers == 0 {
		if err := k.client.BeginTransaction(); err != nil {
			return err
		}
	}
	k.writers++
	return nil
}

func (k *kafkaTransactor) leave() error {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.writers--
	if k.writers > 0 {
		return nil
	}
	return k.client.EndTransaction(k.client.Context(), kgo.TryCommit)
}

// kafkaTransactions has several producers, so that some commit while the others still write.
func kafkaTransactions(c *nodetest.Cluster, topic string) burstWay {
	transactors := make([]kafkaTransactor, 5)
	for i := range transactors {
		transactors[i].client = burstProducer(c, kgo.TransactionalID(fmt.Sprint("burst-", i)))
	}
	write := func(w burstWrite) error { return transactors[w.number()%len(transactors)].write(w) }

	reader := sync.OnceValue(func() *kgo.Client {
		return c.Kafka(kgo.ConsumeTopics(topic), kgo.FetchIsolationLevel(kgo.ReadCommitted()))
	})
	committed := 0
	count := func() int {
		ctx, cancel := context.WithTimeout(reader().Context(), time.Second)
		defer cancel()
		committed += reader().PollFetches(ctx).NumRecords()
		return committed
	}
	return burstWay{topic: topic, write: write, count: count}
}

func burstProducer(c *nodetest.Cluster, options ...kgo.Opt) *kgo.Client {
	return c.Kafka(append(options, kgo.ProducerBatchCompression(kgo.NoCompression()), kgo.ProducerBatchMaxBytes(128<<10),
		kgo.BrokerMaxWriteBytes(burstBudget/2), kgo.RecordRetries(0))...)
}

func createSQSQueue(attributes map[string]string) func(*testing.T, *nodetest.Cluster, string) {
	return func(t *testing.T, c *nodetest.Cluster, name string) {
		if _, err := c.API(t).SQS("CreateQueue", sqstest.Request{"QueueName": name, "Attributes": attributes}); err != nil {
			t.Fatal(err)
		}
	}
}

func burstWays(c *nodetest.Cluster) []burstWay {
	producer := burstProducer(c)
	return []burstWay{
		{topic: "plain", write: func(w burstWrite) error { return w.postMessage("") }},
		{topic: "keyed", write: burstWrite.postKeyed},
		{topic: "idempotent", write: func(w burstWrite) error { return w.postMessage("", "Idempotency-Key", w.id) }},
		{topic: "independent", write: func(w burstWrite) error {
			body := fmt.Sprintf(`[{"idempotencyKey":%q,"record":{"key":%[1]q,"value":%q}}]`, w.id, w.value)
			return w.post("POST /v1/topic/"+w.topic+"/writes", body, "Content-Type", "application/json")
		}},
		{topic: "batches", write: func(w burstWrite) error {
			var b recordbatch.Builder
			now := time.Now().UnixMilli()
			b.SetCompression(false)
			b.Reset(now)
			b.Append(&recordbatch.Record{Timestamp: now, Value: []byte(w.value)})
			path := fmt.Sprintf("POST /v1/topic/%s/messages?partition=%d", w.topic, w.number()%burstPartitions)
			return w.post(path, string(b.Seal(nil)), "Content-Type", "application/vnd.skein.recordbatch")
		}},
		{topic: "transactions", write: func(w burstWrite) error {
			return w.post("POST /v1/transactions", "{"+w.record()+"}", "Content-Type", "application/vnd.skein.records+json")
		}},
		{topic: "kafka", write: func(w burstWrite) error { return w.produce(producer) }},
		kafkaTransactions(c, "kafka-transactions"),
		{topic: "sqs", create: createSQSQueue(nil), write: func(w burstWrite) error {
			_, err := w.api.SQS("SendMessage", sqstest.Request{"QueueUrl": w.topic, "MessageBody": w.value})
			return err
		}},
		{topic: "sqs.fifo", create: createSQSQueue(map[string]string{"FifoQueue": "true"}), write: func(w burstWrite) error {
			request := sqstest.Request{"QueueUrl": w.topic, "MessageBody": w.value, "MessageGroupId": w.id, "MessageDeduplicationId": w.id}
			_, err := w.api.SQS("SendMessage", request)
			return err
		}},
		{topic: "scheduled", write: func(w burstWrite) error {
			if err := w.post("PUT /v1/schedules/"+w.id, "{"+w.record()+`,"every":"24h"}`, "Content-Type", "application/json"); err != nil {
				return err
			}
			return w.post("POST /v1/schedules/"+w.id+"/run", "")
		}},
		{topic: "dead", create: createDyingJobs, write: func(w burstWrite) error {
			w.topic = "jobs"
			if err := w.postKeyed(); err != nil {
				return err
			}
			return w.post("POST /v1/queues/jobs/receive?topic=jobs&maxRecords=1&lease=1s&wait=30s", "")
		}},
	}
}

// createDyingJobs creates a queue whose jobs become dead letters when their first lease expires.
func createDyingJobs(t *testing.T, c *nodetest.Cluster, deadLetterTopic string) {
	c.Broker(0).Create("jobs", burstPartitions)
	c.Broker(0).Create(deadLetterTopic, burstPartitions)
	queue := fmt.Sprintf(`{"topics":["jobs"],"maxDeliveries":1,"deadLetterTopic":%q}`, deadLetterTopic)
	c.API(t).Want(http.StatusCreated, "PUT /v1/queues/jobs", queue)
}

// P23: bursts of four times the budgets arrive through random brokers, in all ways to write.
// Every write is stored at its first attempt.
func TestP23BurstsThroughRandomBrokers(t *testing.T) {
	integration.Simulation(t)
	for _, size := range []int{3, 6} {
		t.Run(fmt.Sprint("brokers=", size), func(t *testing.T) {
			nodetest.Bubble(t, func(t *testing.T) {
				c := nodetest.StartCluster(t, size, fmt.Sprint("--memory-budget=", burstBudget),
					fmt.Sprint("--max-request-bytes=", burstBudget), "--max-record-bytes=256KiB")
				ways := burstWays(c)
				for _, way := range ways {
					if way.create == nil {
						c.Broker(0).Create(way.topic, burstPartitions)
					} else {
						way.create(t, c, way.topic)
					}
				}
				for i := range size {
					c.Slow(i, 5*time.Millisecond) // so that writes pile up in virtual time
				}
				b := burster{t: t, c: c, random: rand.New(rand.NewPCG(1, 0)), written: map[string]int{}}
				if *eachWay {
					for _, way := range ways {
						b.burst(way)
					}
				}
				b.burst(ways...)
			})
		})
	}
}

type burster struct {
	t       *testing.T
	c       *nodetest.Cluster
	random  *rand.Rand
	lastID  int
	written map[string]int // by topic
}

// burst divides one burst among the ways, and waits until it is stored.
func (b *burster) burst(ways ...burstWay) {
	t, c := b.t, b.c
	text := randomText(burstValueBytes + c.Size()*writesPerBroker)
	errs := make([]error, c.Size()*writesPerBroker)
	var writers sync.WaitGroup
	for i := range errs {
		way := ways[i%len(ways)]
		b.lastID++
		b.written[way.topic]++
		api := c.API(t).At(c.URL(b.random.IntN(c.Size())))
		w := burstWrite{api: api, topic: way.topic, id: strconv.Itoa(b.lastID), value: text[i:][:burstValueBytes]}
		writers.Go(func() { errs[i] = way.write(w) })
	}
	writers.Wait()

	failures := map[string][]error{}
	for i, err := range errs {
		if topic := ways[i%len(ways)].topic; err != nil {
			failures[topic] = append(failures[topic], err)
		}
	}
	for _, way := range ways {
		if failed := failures[way.topic]; len(failed) > 0 {
			t.Errorf("%s: %d writes of a burst of %d failed, the first with: %v", way.topic, len(failed), len(errs), failed[0])
		}
	}
	if t.Failed() {
		return
	}
	for _, way := range ways {
		nodetest.Await(t, "all records of "+way.topic, func() bool { return b.stored(way) == b.written[way.topic] })
	}
}

func (b *burster) stored(way burstWay) int {
	if way.count != nil {
		return way.count()
	}
	return b.c.Broker(0).Count(way.topic)
}
