//go:build integration

package health

import (
	"bufio"
	"context"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"net"
	"net/http"
	"strings"
	"time"

	"github.com/skeinmq/skein/client"
	"github.com/skeinmq/skein/internal/base/wait"
	"github.com/skeinmq/skein/internal/node/nodetest"
	"github.com/skeinmq/skein/internal/transport/sqs/sqstest"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// The bystanders' topics, which nuisances share where they can.
const (
	eventsTopic  = "events"
	tasksTopic   = "tasks"
	orderedTopic = "ordered"
	ticksTopic   = "ticks"
	sqsQueue     = "sqs"

	sharedPartitions = 3 // of the first three: one in each range
)

// The names of the bystanders, and of their groups, queues and schedules.
const (
	// These write to eventsTopic.
	httpProducer      = "http-producer"
	binaryProducer    = "binary-producer"
	kafkaProducer     = "kafka-producer"
	kafkaTransactions = "kafka-transactions"
	goProducer        = "go-producer"
	feedProducer      = "feed-producer"

	// These read eventsTopic.
	httpConsumer    = "http-consumer"
	kafkaConsumer   = "kafka-consumer"
	committedReader = "committed-reader" // a Kafka client with read_committed and without a group
	goConsumer      = "go-consumer"
	feed            = "feed" // the records of feedProducer's key

	// These write to tasksTopic, and run its jobs.
	enqueuer   = "enqueuer"
	httpWorker = "http-worker"
	goWorker   = "go-worker"
	webhook    = "webhook"

	orderedProducer = "ordered-producer"
	orderedWorker   = "ordered-worker" // its queue has key order
	sqsSender       = "sqs-sender"
	sqsReceiver     = "sqs-receiver"
	schedule        = "schedule"
)

// A bystander is a healthy client with default settings. It has either produce or consume.
type bystander struct {
	name  string
	topic string
	key   string // if set, the only key that it writes or reads
	like  string // if set, the bystander whose waits it shares

	produce produceFunc
	consume consumeFunc
}

// A produceFunc makes one attempt to write a record.
type produceFunc func(ctx context.Context, key, value string) error

// A consumeFunc passes what it receives to receive. It is called again whenever it returns.
type consumeFunc func(ctx context.Context, receive func(string)) error

func (s *scene) createSharedTopics() {
	for _, topic := range []string{eventsTopic, tasksTopic, orderedTopic} {
		s.do("POST /v1/topics", fmt.Sprintf(`{"name":%q,"partitions":%d}`, topic, sharedPartitions))
	}
	s.do("POST /v1/topics", fmt.Sprintf(`{"name":%q,"partitions":1}`, ticksTopic))
	const queue = `{"topics":[%q],"from":"earliest"%s}`
	s.do("PUT /v1/queues/"+goWorker, fmt.Sprintf(queue, tasksTopic, ""))
	s.do("PUT /v1/queues/"+httpWorker, fmt.Sprintf(queue, tasksTopic, ""))
	s.do("PUT /v1/queues/"+webhook, fmt.Sprintf(queue, tasksTopic, `,"push":"`+webhook+`"`))
	s.do("PUT /v1/queues/"+orderedWorker, fmt.Sprintf(queue, orderedTopic, `,"ordering":"key"`))
	_, err := s.operator.SQS("CreateQueue", sqstest.Request{"QueueName": sqsQueue})
	s.must(err)
}

// requestTimeout is that of the bystanders without a library. It outlasts their long polls of 20 s.
const requestTimeout = 30 * time.Second

func (s *scene) newBystanders() []bystander {
	p := s.bystanders
	api := p.api.Through(&http.Client{Transport: p.http.Transport, Timeout: requestTimeout})
	library := p.client(client.Config{})
	readCommitted := kgo.FetchIsolationLevel(kgo.ReadCommitted())
	return []bystander{
		{name: httpProducer, topic: eventsTopic, produce: produceOverHTTP(api, eventsTopic)},
		{name: binaryProducer, topic: eventsTopic, produce: (&binaryClient{p: p}).produce},
		{name: kafkaProducer, topic: eventsTopic, produce: produceOverKafka(p.kafka())},
		{name: kafkaTransactions, topic: eventsTopic, produce: transactOverKafka(p)},
		{name: goProducer, topic: eventsTopic, produce: s.produceInGo(library)},
		{name: feedProducer, topic: eventsTopic, key: feed, produce: produceOverHTTP(api, eventsTopic)},

		{name: httpConsumer, topic: eventsTopic, consume: consumeOverHTTP(api)},
		{name: kafkaConsumer, topic: eventsTopic, consume: consumeInKafkaGroup(p)},
		{name: committedReader, topic: eventsTopic, consume: consumeOverKafka(p, readCommitted)},
		{name: goConsumer, topic: eventsTopic, consume: consumeInGo(library)},
		{name: feed, topic: eventsTopic, key: feed, consume: followFeed(p)},

		{name: enqueuer, topic: tasksTopic, produce: enqueueInGo(library)},
		{name: httpWorker, topic: tasksTopic, consume: workOverHTTP(api, httpWorker, tasksTopic)},
		{name: goWorker, topic: tasksTopic, consume: s.superviseWorker},
		{name: webhook, topic: tasksTopic, consume: s.receivePushes},

		{name: orderedProducer, topic: orderedTopic, produce: produceOverHTTP(api, orderedTopic)},
		{name: orderedWorker, topic: orderedTopic, consume: workOverHTTP(api, orderedWorker, orderedTopic)},
		{name: sqsSender, topic: sqsQueue, produce: sendOverSQS(api)},
		{name: sqsReceiver, topic: sqsQueue, consume: receiveOverSQS(api)},
		{name: schedule, topic: ticksTopic, produce: s.watchSchedule(library)},
	}
}

func produceOverHTTP(api *nodetest.API, topic string) produceFunc {
	return func(_ context.Context, key, value string) error {
		_, err := send(api, fmt.Sprintf("POST /v1/topic/%s/messages?partitionKey=%s", topic, key), value)
		return err
	}
}

// binaryClient writes with PolarStreams' binary protocol. After a failure, it connects to the next broker.
type binaryClient struct {
	p     *process
	conn  net.Conn
	dials int
}

func (c *binaryClient) produce(ctx context.Context, _, value string) (err error) {
	const opStartup, opReady, opProduce, opProduced = 1, 2, 4, 5
	if c.conn == nil {
		c.dials++
		c.conn, err = c.p.dial(ctx, "tcp", c.p.s.Broker(c.dials%c.p.s.Size()).BinaryAddr)
		if err != nil {
			return err
		}
		err = c.exchange(opStartup, opReady, nil)
	}
	if err == nil {
		body := append([]byte{0, byte(len(eventsTopic))}, eventsTopic...)
		body = binary.BigEndian.AppendUint32(body, uint32(len(value)))
		err = c.exchange(opProduce, opProduced, append(body, value...))
	}
	if err != nil {
		c.conn.Close()
		c.conn = nil
	}
	return err
}

func (c *binaryClient) exchange(op, wantOp byte, body []byte) error {
	_ = c.conn.SetDeadline(time.Now().Add(requestTimeout))
	frame := binary.BigEndian.AppendUint32([]byte{1, 0, 0, 1, op}, uint32(len(body)))
	frame = binary.BigEndian.AppendUint32(frame, crc32.ChecksumIEEE(frame))
	if _, err := c.conn.Write(append(frame, body...)); err != nil {
		return err
	}
	var header [13]byte
	_, err := io.ReadFull(c.conn, header[:])
	if err == nil && header[4] != wantOp {
		err = fmt.Errorf("response with opcode %d, want %d", header[4], wantOp)
	}
	return err
}

func produceOverKafka(c *kgo.Client) produceFunc {
	return func(ctx context.Context, key, value string) error {
		return c.ProduceSync(ctx, &kgo.Record{Topic: eventsTopic, Key: []byte(key), Value: []byte(value)}).FirstErr()
	}
}

// transactOverKafka writes each record in a transaction, whose markers are calls between brokers.
func transactOverKafka(p *process) produceFunc {
	c := p.kafka(kgo.TransactionalID(kafkaTransactions))
	return func(ctx context.Context, key, value string) error {
		err := c.BeginTransaction()
		if err == nil {
			err = produceOverKafka(c)(ctx, key, value)
		}
		if err == nil {
			err = c.EndTransaction(ctx, kgo.TryCommit)
		}
		if err != nil && ctx.Err() == nil { // the new client's epoch aborts the transaction
			c = p.kafka(kgo.TransactionalID(kafkaTransactions))
		}
		return err
	}
}

func (s *scene) produceInGo(c *client.Client) produceFunc {
	producer, err := c.Producer(client.ProducerConfig{})
	s.must(err)
	return func(ctx context.Context, key, value string) error {
		_, err := producer.Send(ctx, client.Record{Topic: eventsTopic, Key: []byte(key), Value: []byte(value)})
		return err
	}
}

func consumeOverHTTP(api *nodetest.API) consumeFunc {
	register := fmt.Sprintf("PUT /v1/consumer/register?consumerId=%s&group=%[1]s&topic=%s", httpConsumer, eventsTopic)
	ack := "" // empty until it has registered
	return func(_ context.Context, receive func(string)) error {
		if ack == "" {
			if _, err := send(api, register, ""); err != nil {
				return err
			}
			ack = "none"
		}
		r, err := send(api, fmt.Sprintf("POST /v1/consumer/poll?consumerId=%s&wait=20s&ack=%s", httpConsumer, ack), "")
		switch r.Status {
		case http.StatusOK:
			receive(r.Body)
			ack = r.Header.Get("Skein-Poll-Id")
		case http.StatusConflict:
			ack = ""
		}
		return err
	}
}

func consumeOverKafka(p *process, option kgo.Opt) consumeFunc {
	c := p.kafka(kgo.ConsumeTopics(eventsTopic), option)
	return func(ctx context.Context, receive func(string)) error {
		fetches := c.PollFetches(ctx)
		fetches.EachRecord(func(r *kgo.Record) { receive(string(r.Value)) })
		return fetches.Err()
	}
}

// consumeInKafkaGroup sends its own commits. Those of franz-go wait for a mutex during a rebalance,
// which stops virtual time.
func consumeInKafkaGroup(p *process) consumeFunc {
	c := p.kafka(kgo.ConsumeTopics(eventsTopic), kgo.ConsumerGroup(kafkaConsumer), kgo.DisableAutoCommit())
	return func(ctx context.Context, receive func(string)) error {
		fetches := c.PollFetches(ctx)
		fetches.EachRecord(func(r *kgo.Record) { receive(string(r.Value)) })
		errs := []error{fetches.Err()}
		fetches.EachTopic(func(t kgo.FetchTopic) { errs = append(errs, commitOverKafka(ctx, c, t)) })
		return errors.Join(errs...)
	}
}

func commitOverKafka(ctx context.Context, c *kgo.Client, fetched kgo.FetchTopic) error {
	topic := kmsg.OffsetCommitRequestTopic{Topic: fetched.Topic, TopicID: fetched.TopicID}
	for _, p := range fetched.Partitions {
		if len(p.Records) > 0 {
			last := p.Records[len(p.Records)-1]
			next := kmsg.OffsetCommitRequestTopicPartition{Partition: p.Partition, Offset: last.Offset + 1, LeaderEpoch: last.LeaderEpoch}
			topic.Partitions = append(topic.Partitions, next)
		}
	}
	if len(topic.Partitions) == 0 {
		return nil
	}
	request := kmsg.OffsetCommitRequest{Group: kafkaConsumer, Topics: []kmsg.OffsetCommitRequestTopic{topic}}
	request.MemberID, request.Generation = c.GroupMetadata()
	response, err := request.RequestWith(ctx, c)
	if err != nil {
		return err
	}
	return kerr.ErrorForCode(response.Topics[0].Partitions[0].ErrorCode)
}

func consumeInGo(c *client.Client) consumeFunc {
	return func(ctx context.Context, receive func(string)) error {
		cfg := client.ConsumerConfig{Group: goConsumer, Topics: []string{eventsTopic}}
		return c.Consume(ctx, cfg, func(_ context.Context, r *client.Record) error {
			receive(string(r.Value))
			return nil
		})
	}
}

// followFeed reads server-sent events, and resumes as a browser does.
func followFeed(p *process) consumeFunc {
	lastID := ""
	return func(ctx context.Context, receive func(string)) error {
		url := fmt.Sprintf("%s/v1/topic/%s/stream?from=earliest&key=%s", p.api.Next(), eventsTopic, feed)
		request, err := http.NewRequestWithContext(ctx, http.MethodGet, url, nil)
		if err != nil {
			return err
		}
		if lastID != "" {
			request.Header.Set("Last-Event-ID", lastID)
		}
		response, err := p.http.Do(request)
		if err != nil {
			return err
		}
		defer response.Body.Close()
		lines := bufio.NewScanner(response.Body)
		for lines.Scan() {
			receive(lines.Text())
			if id, ok := strings.CutPrefix(lines.Text(), "id: "); ok {
				lastID = id
			}
		}
		return fmt.Errorf("the stream with status %d has ended: %v", response.StatusCode, lines.Err())
	}
}

func enqueueInGo(c *client.Client) produceFunc {
	return func(ctx context.Context, key, value string) error {
		_, err := c.Enqueue(ctx, client.Record{Topic: tasksTopic, Key: []byte(key), Value: []byte(value)}, client.EnqueueOptions{})
		return err
	}
}

// workOverHTTP acknowledges each job singly. A job counts once that has succeeded.
func workOverHTTP(api *nodetest.API, queue, topic string) consumeFunc {
	var held []json.RawMessage // kept across a transient failure
	return func(_ context.Context, receive func(string)) error {
		if len(held) == 0 {
			r, err := send(api, fmt.Sprintf("POST /v1/queues/%s/receive?topic=%s&wait=20s", queue, topic), "")
			if r.Status != http.StatusOK {
				return err
			}
			if err := json.Unmarshal([]byte(r.Body), &held); err != nil {
				return err
			}
		}
		for ; len(held) > 0; held = held[1:] {
			var job struct{ Receipt string }
			if err := json.Unmarshal(held[0], &job); err != nil {
				return err
			}
			r, err := send(api, fmt.Sprintf("POST /v1/queues/%s/ack?receipt=%s", queue, job.Receipt), "")
			if isTransient(r.Status) {
				return err
			}
			if err == nil { // otherwise the lease is lost, and the job comes again
				receive(string(held[0]))
			}
		}
		return nil
	}
}

// superviseWorker runs one process of goWorker, until Work returns or the process is killed.
func (s *scene) superviseWorker(ctx context.Context, receive func(string)) error {
	p := s.newProcess()
	defer wait.Sleep(ctx, s.stage.restartDelay)
	defer p.kill()
	s.mu.Lock()
	s.workers = append(s.workers, p)
	s.mu.Unlock()

	c := p.client(client.Config{WorkerName: p.host})
	ended := make(chan error, 1)
	p.run(func() {
		ended <- c.Work(p.ctx, s.stage.worker, func(ctx context.Context, job *client.Job) error {
			s.mu.Lock()
			handler := s.handlers[string(job.Value)]
			s.mu.Unlock()
			if handler != nil {
				return handler(ctx, job)
			}
			receive(string(job.Value))
			return nil
		})
	})
	select {
	case err := <-ended:
		fmt.Fprintln(&p.log, "Work has returned:", err)
		return fmt.Errorf("the worker has ended: %v", err)
	case <-p.ctx.Done():
		return errors.New("the worker was killed")
	}
}

func (s *scene) receivePushes(ctx context.Context, receive func(string)) error {
	s.receiver.HandleFunc("/"+webhook, func(_ http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body)
		receive(string(body))
	})
	<-ctx.Done()
	return nil
}

func sendOverSQS(api *nodetest.API) produceFunc {
	return func(_ context.Context, _, value string) error {
		_, err := api.SQS("SendMessage", sqstest.Request{"QueueUrl": sqsQueue, "MessageBody": value})
		return err
	}
}

func receiveOverSQS(api *nodetest.API) consumeFunc {
	var held []sqstest.Message // kept until they are deleted
	return func(_ context.Context, receive func(string)) error {
		if len(held) == 0 {
			r, err := api.SQS("ReceiveMessage", sqstest.Request{"QueueUrl": sqsQueue, "WaitTimeSeconds": 20})
			if err != nil {
				return err
			}
			held = r.Messages
		}
		for ; len(held) > 0; held = held[1:] {
			_, err := api.SQS("DeleteMessage", sqstest.Request{"QueueUrl": sqsQueue, "ReceiptHandle": held[0].ReceiptHandle})
			switch {
			case err == nil:
				receive(held[0].Body)
			case sqstest.CodeOf(err) != "ReceiptHandleIsInvalid": // with that code, the message comes again
				return err
			}
		}
		return nil
	}
}

// watchSchedule sets a schedule. Its operation is to see that the latest tick was written.
func (s *scene) watchSchedule(c *client.Client) produceFunc {
	const interval = 3 * time.Second
	_, err := c.PutSchedule(s.t.Context(), schedule, client.Schedule{Topic: ticksTopic, Value: []byte("1"), Every: interval})
	s.must(err)
	return func(ctx context.Context, _, _ string) error {
		due := time.Now().Add(-interval)
		for {
			status, err := c.GetSchedule(ctx, schedule)
			switch {
			case err != nil:
				return err
			case !status.LastRun.Before(due):
				return nil
			case status.Error != "":
				return errors.New(status.Error)
			case !wait.Sleep(ctx, time.Second):
				return ctx.Err()
			}
		}
	}
}
