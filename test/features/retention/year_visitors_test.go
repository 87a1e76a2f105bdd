//go:build integration

package retention

import (
	"context"
	"fmt"
	"time"

	"github.com/skeinmq/skein/client"
	"github.com/skeinmq/skein/internal/node/nodetest"
	"github.com/skeinmq/skein/internal/transport/sqs/sqstest"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
)

// A visitor comes every week under a new name, which it uses for all its ids and keys. It deletes only
// what the manual says is kept for ever, such as topics and groups.
type visitor func(y *calendar, name string)

var visitors = map[string]visitor{
	"member": visitAsMember, "group": visitAsGroup, "kafka": visitAsKafkaProducer, "kafka-group": visitAsKafkaGroups,
	"keys": visitWithKeys, "jobs": visitWithJobs, "queue": visitAsQueue, "sqs": visitWithSQS,
	"schedule": visitAsSchedule, "topic": visitAsTopic, "schema": visitWithSchemas, "user": visitAsUser, "operator": visitAsOperator,
}

// prepareForVisitors creates what the visitors share.
func (y *calendar) prepareForVisitors() {
	for _, topic := range []string{"events", "members", "activity"} {
		y.createTopic(topic, "")
	}
	for _, topic := range []string{"dlq.groups", "dlq.ordered", "dlq.latest", "dlq.capped"} {
		y.createTopic(topic, `"retentionMs":"30d"`) // by default, dead letters stay
	}
	y.createTopic("profiles", `"cleanupPolicy":"compact"`)
	y.createTopic("tiered", `"remoteStorage":true,"localRetentionMs":"1h","retentionMs":"30d"`)
	for queue, settings := range map[string]string{"ordered": `"ordering":"key"`, "latest": `"ordering":"latest"`, "capped": `"maxPerKey":1`} {
		y.createTopic(queue, "")
		y.ok("PUT /v1/queues/"+queue, fmt.Sprintf(`{"topics":[%q],%s}`, queue, settings))
	}
	y.sqs("CreateQueue", sqstest.Request{"QueueName": "orders.fifo", "Attributes": map[string]string{"FifoQueue": "true"}})
}

func (y *calendar) post(topic, query, value string, header ...string) {
	y.t.Helper()
	header = append(header, "Content-Type", "application/octet-stream")
	y.ok("POST /v1/topic/"+topic+"/messages?"+query, value, header...)
}

// pollOnce registers a consumer, and returns the broker and the query with which it acknowledges its first records.
func (y *calendar) pollOnce(id, group, topic string) (*nodetest.API, string) {
	api := y.api.At(y.api.Next())
	api.Want(200, fmt.Sprintf("PUT /v1/consumer/register?consumerId=%s&group=%s&topic=%s", id, group, topic), "")
	r := api.Want(200, "POST /v1/consumer/poll?wait=20s&consumerId="+id, "", "Accept", "application/vnd.skein.records+json")
	return api, "?consumerId=" + id + "&ack=" + r.Header.Get("Skein-Poll-Id")
}

// visitAsMember joins a lasting group, and vanishes without a goodbye.
func visitAsMember(y *calendar, name string) {
	y.post("members", "", name)
	api, ack := y.pollOnce(name, "members", "members")
	api.Want(204, "POST /v1/consumer/commit"+ack, "")
}

func visitAsGroup(y *calendar, name string) {
	y.post("events", "", name)
	api, ack := y.pollOnce(name, name, "events")
	y.ok("PATCH /v1/groups/"+name+"/config", `{"deadLetterTopic":"dlq.groups"}`)
	api.Want(204, "POST /v1/consumer/nack"+ack, fmt.Sprintf(`{"dead":true,"reason":%q}`, name))
	y.await("the dead letter of "+name, func() bool {
		r := y.api.Do("GET /v1/groups/"+name+"/dead-letters/errors", "")
		return r.Status == 200 && nodetest.Decode[struct{ Total int }](y.t, r).Total > 0
	})
	y.ok("GET /v1/groups/"+name, "")
	api.Want(200, "POST /v1/consumer/goodbye?consumerId="+name, "")
	y.await("the deletion of "+name, func() bool { return y.api.Do("DELETE /v1/groups/"+name, "").Status == 204 })
}

// newKafka returns a client that the test does not keep in memory, unlike Cluster.Kafka.
func (y *calendar) newKafka(name string, options ...kgo.Opt) *kgo.Client {
	cl, err := kgo.NewClient(append(options, kgo.ClientID(name), kgo.Dialer(y.Dial), kgo.SeedBrokers(y.Broker(0).KafkaAddr))...)
	y.must(err)
	return cl
}

// visitAsKafkaProducer commits one transaction, and abandons the next.
func visitAsKafkaProducer(y *calendar, name string) {
	idempotent := y.newKafka(name)
	defer idempotent.Close()
	y.must(y.produceKafka(idempotent, "activity", name))

	transactional := y.newKafka(name, kgo.TransactionalID(name))
	defer transactional.Close()
	y.must(y.transactKafka(transactional, "activity", name))
	y.must(transactional.BeginTransaction())
	y.must(y.produceKafka(transactional, "activity", name))
}

func visitAsKafkaGroups(y *calendar, name string) {
	y.post("events", "", name)
	y.ok("PUT /v1/queues/"+name+"-share", `{"topics":["events"],"from":"earliest"}`)
	for group, options := range map[string][]kgo.Opt{
		name + "-classic": {kgo.ConsumerGroup(name + "-classic")},
		name + "-next":    {kgo.ConsumerGroup(name + "-next"), kgo.ServerSideBalancer()},
		name + "-share":   {kgo.ShareGroup(name + "-share")},
	} {
		member := y.newKafka(name, append(options, kgo.ConsumeTopics("events"))...)
		ctx, cancel := context.WithTimeout(y.t.Context(), time.Minute)
		err := member.PollFetches(ctx).Err()
		cancel()
		if err == nil && group != name+"-share" {
			err = member.CommitUncommittedOffsets(y.t.Context())
		}
		member.Close()
		y.must(err)
	}
	admin := kadm.NewClient(y.newKafka(name))
	defer admin.Close()
	deleted, err := admin.DeleteGroups(y.t.Context(), name+"-classic", name+"-next")
	y.must(err)
	y.must(deleted.Error())
	y.ok("DELETE /v1/queues/"+name+"-share", "")
}

func visitWithKeys(y *calendar, name string) {
	y.post("activity", "", name, "Idempotency-Key", name)
	y.ok("POST /v1/transactions", `[{"topic":"activity","value":1},{"topic":"tiered","value":1}]`, "Idempotency-Key", name)
	_, err := y.producer.Send(y.t.Context(),
		client.Record{Topic: "profiles", Key: []byte(name), Value: []byte(name)},
		client.Record{Topic: "profiles", Key: []byte(name)}, // a tombstone
	)
	y.must(err)
}

// visitWithJobs finishes a job of each lasting queue, lets one die, and cancels a delayed one.
func visitWithJobs(y *calendar, name string) {
	ctx := y.t.Context()
	worker := y.newClient(client.Config{WorkerName: name})
	defer worker.Close()
	for _, queue := range []string{"ordered", "latest", "capped"} {
		enqueue := func(headers ...client.Header) string {
			id, err := worker.Enqueue(ctx, client.Record{Topic: queue, Key: []byte(name), Value: []byte(name), Headers: headers}, client.EnqueueOptions{})
			y.must(err)
			return id
		}
		receive := func() *client.Job {
			jobs, err := worker.Receive(ctx, client.ReceiveRequest{Queue: queue, Topic: queue, Wait: 20 * time.Second})
			if len(jobs) != 1 {
				y.t.Fatalf("%s got no job from %s: %v", name, queue, err)
			}
			return jobs[0]
		}
		id := enqueue()
		y.must(receive().Nack(ctx, client.NackOptions{Delay: time.Millisecond, Reason: name}))
		y.must(receive().Ack(ctx))
		_, err := worker.WaitJob(ctx, queue, id)
		y.must(err)

		enqueue()
		y.must(receive().DeadLetter(ctx, name))
		_, err = worker.CancelJob(ctx, queue, enqueue(client.Delay(time.Hour)), client.CancelOptions{})
		y.must(err)
		y.ok("GET /v1/queues/"+queue+"/dead-letters", "")
	}
}

// visitAsQueue adds a push to a lasting topic, and removes it.
func visitAsQueue(y *calendar, name string) {
	y.ok("PUT /v1/queues/"+name, fmt.Sprintf(`{"topics":["activity"],"from":"latest","push":"inbox","maxRate":"100/1s","filter":["to=%s"]}`, name))
	y.post("activity", "", name, "Skein-Header", "to="+name)
	y.awaitValue(name)
	y.ok("DELETE /v1/queues/"+name, "")
}

func visitWithSQS(y *calendar, name string) {
	temporary := y.sqs("CreateQueue", sqstest.Request{"QueueName": name}).QueueURL
	fifo := y.sqs("GetQueueUrl", sqstest.Request{"QueueName": "orders.fifo"}).QueueURL
	y.sqs("SendMessage", sqstest.Request{"QueueUrl": temporary, "MessageBody": name})
	y.sqs("SendMessage", sqstest.Request{"QueueUrl": fifo, "MessageBody": name, "MessageGroupId": name, "MessageDeduplicationId": name})
	for _, url := range []string{temporary, fifo} {
		messages := y.sqs("ReceiveMessage", sqstest.Request{"QueueUrl": url, "WaitTimeSeconds": 20}).Messages
		if len(messages) != 1 {
			y.t.Fatalf("%s got no message from %s", name, url)
		}
		y.sqs("DeleteMessage", sqstest.Request{"QueueUrl": url, "ReceiptHandle": messages[0].ReceiptHandle})
	}
	y.sqs("DeleteQueue", sqstest.Request{"QueueUrl": temporary})
}

// schedule has the busy worker receive the schedule's name at each tick.
func (y *calendar) schedule(name string, s client.Schedule) {
	s.Topic = "busy-worker"
	s.Value = []byte(name)
	_, err := y.resident.PutSchedule(y.t.Context(), name, s)
	y.must(err)
}

func visitAsSchedule(y *calendar, name string) {
	y.schedule(name, client.Schedule{Every: time.Second})
	y.awaitValue(name)
	y.ok("DELETE /v1/schedules/"+name, "")
}

// visitAsTopic uses a topic in most ways, and deletes it before its group and its queue.
func visitAsTopic(y *calendar, name string) {
	y.ok("POST /v1/topics", fmt.Sprintf(`{"name":%q,"partitions":2}`, name))
	y.ok("PUT /v1/queues/"+name+"-queue", fmt.Sprintf(`{"topics":[%q]}`, name))
	y.post(name, "", name, "Idempotency-Key", name)
	y.nativeSender(name)(name)
	producer := y.newKafka(name, kgo.TransactionalID(name))
	defer producer.Close()
	y.must(y.transactKafka(producer, name, name))

	api, ack := y.pollOnce(name, name, name)
	api.Want(200, "POST /v1/consumer/goodbye"+ack, "")
	y.api.Want(200, "POST /v1/queues/"+name+"-queue/receive?wait=20s&topic="+name, "")
	y.ok("GET /v1/topic/"+name+"/partitions/0/records?time="+time.Now().Add(-time.Hour).UTC().Format(time.RFC3339), "")
	y.ok("DELETE /v1/topics/"+name, "")
	y.ok("DELETE /v1/queues/"+name+"-queue", "")
}

func visitWithSchemas(y *calendar, name string) {
	const subject = "/registry/subjects/activity-value"
	var registered struct{ ID int }
	for _, doc := range []string{"first", "second"} {
		schema := fmt.Sprintf(`{"type":"record","name":"r","doc":"%s of %s","fields":[]}`, doc, name)
		r := y.ok("POST "+subject+"/versions", fmt.Sprintf(`{"schema":%q}`, schema), "Content-Type", "application/json")
		registered = nodetest.Decode[struct{ ID int }](y.t, r)
	}
	y.ok(fmt.Sprint("POST /v1/topic/activity/messages?schema=", registered.ID), "{}", "Content-Type", "application/json")
	y.ok("DELETE "+subject, "")
	y.ok("DELETE "+subject+"?permanent=true", "")
}

// visitAsUser creates a user, whose token creates a feed token, with which a page reads its feed.
func visitAsUser(y *calendar, name string) {
	y.addUser(name)
	y.allow(name, "all", "topic", "activity")
	y.ok("PUT /v1/quotas", fmt.Sprintf(`{"principal":%q,"produceBytesPerSecond":1000000,"fetchBytesPerSecond":1000000}`, name), as("admin")...)
	token := nodetest.Decode[struct{ Secret string }](y.t, y.ok("POST /v1/tokens", fmt.Sprintf(`{"user":%q}`, name), as("admin")...))
	y.post("activity", "partitionKey="+name, name, "Authorization", "Bearer "+token.Secret)

	backend := y.newClient(client.Config{Token: token.Secret})
	defer backend.Close()
	feedToken, err := backend.CreateFeedToken(y.t.Context(), "activity", name, time.Minute)
	y.must(err)
	page := y.newClient(client.Config{Token: feedToken})
	defer page.Close()
	for _, err := range page.Stream(y.t.Context(), "activity", client.StreamOptions{From: "15m"}) {
		y.must(err)
		break
	}
	y.ok("DELETE /v1/users/"+name, "", as("admin")...)
}

func visitAsOperator(y *calendar, _ string) {
	for _, path := range []string{"/v1/cluster", "/v1/topics?usage=true", "/v1/groups", "/v1/queues", "/v1/schedules", "/v1/transactions", "/v1/topic/tiered/partitions/0/records"} {
		y.ok("GET "+path, "")
	}
	y.ok("POST /v1/backups", "", as("admin")...)
}
