//go:build ecosystem

package sqsclients

import (
	"cmp"
	"fmt"
	"maps"
	"math/rand/v2"
	"reflect"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/skeinmq/skein/internal/transport/sqs/sqstest"
)

const (
	sequenceSeeds = 12
	sequenceSteps = 250

	// longSeconds is a delay or a visibility timeout that outlasts the test.
	longSeconds = 900
	// maxExpired limits the visibility timeouts that one step ends.
	maxExpired = 4
)

// A sequence applies random operations to both servers. SQS does not define which messages a receive
// returns, so a sequence always receives until a queue is empty, and compares the sets.
type sequence struct {
	pair
	random *rand.Rand
	prefix string // of the names of its queues
	queues []*testQueue
	bodies int // the number that it has made
}

type testQueue struct {
	name       string
	isFIFO     bool
	deadLetter *testQueue // nil without a redrive policy
	inFlight   []string   // the labels of received messages
}

func (q *testQueue) request(members fields) fields {
	request := fields{"QueueUrl": queueURL(q.name)}
	maps.Copy(request, members)
	return request
}

func runSequence(p pair, seed uint64) {
	s := &sequence{pair: p, random: rand.New(rand.NewPCG(seed, 0)), prefix: fmt.Sprintf("seed%d-", seed)}
	for _, suffix := range []string{"", ".fifo"} {
		dead := s.create("dead"+suffix, nil)
		s.create("retried"+suffix, dead)
		s.create("plain"+suffix, nil)
	}

	operations := []struct {
		weight int
		apply  func(*testQueue)
	}{
		{20, s.send}, {12, s.sendBatch}, {25, s.receive},
		{8, s.delete}, {5, s.deleteBatch}, {5, s.extend}, {20, s.expire}, {1, s.timeOut},
		{8, s.compareCounts}, {4, s.setAttributes}, {5, s.changeTags}, {3, s.list},
		{1, s.purge}, {1, s.recreate}, {8, s.sendInvalid},
	}
	var weighted []func(*testQueue)
	for _, operation := range operations {
		for range operation.weight {
			weighted = append(weighted, operation.apply)
		}
	}
	for range sequenceSteps {
		pick(s, weighted...)(pick(s, s.queues...))
	}
	for _, q := range s.queues {
		s.receive(q)
		s.compareCounts(q)
	}
	for _, q := range slices.Backward(s.queues) {
		s.must("DeleteQueue", q.request(nil))
	}
}

func pick[T any](s *sequence, choices ...T) T { return choices[s.random.IntN(len(choices))] }

func (s *sequence) oneIn(n int) bool { return s.random.IntN(n) == 0 }

func (s *sequence) create(name string, deadLetter *testQueue) *testQueue {
	q := &testQueue{name: s.prefix + name, isFIFO: strings.HasSuffix(name, ".fifo"), deadLetter: deadLetter}
	s.define(q)
	s.queues = append(s.queues, q)
	return q
}

func (s *sequence) define(q *testQueue) {
	attributes := fields{"VisibilityTimeout": strconv.Itoa(longSeconds)}
	if q.isFIFO {
		attributes["FifoQueue"] = "true"
		attributes["ContentBasedDeduplication"] = "true"
	}
	if q.deadLetter != nil {
		attributes["RedrivePolicy"] = redriveTo(q.deadLetter.name, pick(s, 1, 2, 3))
	}
	request := fields{"QueueName": q.name, "Attributes": attributes, "tags": fields{"team": s.text()}}
	s.must("CreateQueue", request)
	s.must("CreateQueue", request)
}

func redriveTo(target string, maxReceiveCount int) string {
	return fmt.Sprintf(`{"deadLetterTargetArn":"arn:aws:sqs:us-east-1:000000000000:%s","maxReceiveCount":%d}`, target, maxReceiveCount)
}

func (s *sequence) text() string {
	return pick(s, "plain", `{"json":["\\",null]}`, "<&>'\"", "tab\tand\r\nlines", " padded ", "żółć 漢字 😀", "\u007f\u2028\ufffd", "%2F+")
}

func (s *sequence) message(q *testQueue) fields {
	s.bodies++
	message := fields{"MessageBody": fmt.Sprint(s.text(), s.bodies)}
	attributes := fields{}
	for range pick(s, 0, 0, 1, 3, 10) {
		name := pick(s, "a", "A", "b.one", "b.two", "Z_9", "trace-id", "c")
		attributes[name] = pick(s,
			sqstest.Attribute{DataType: pick(s, "String", "String.json"), StringValue: s.text()},
			sqstest.Attribute{DataType: pick(s, "Number", "Number.int"), StringValue: pick(s, "0", "-17", "3.25")},
			sqstest.Attribute{DataType: pick(s, "Binary", "Binary.gif"), BinaryValue: []byte{0, 0xff, byte(s.bodies)}},
		)
	}
	if len(attributes) > 0 {
		message["MessageAttributes"] = attributes
	}
	if s.oneIn(8) {
		trace := sqstest.Attribute{DataType: "String", StringValue: "Root=1-5759e988-bd862e3fe1be46a994272793"}
		message["MessageSystemAttributes"] = fields{"AWSTraceHeader": trace}
	}
	if !q.isFIFO {
		if s.oneIn(8) {
			message["DelaySeconds"] = pick(s, 0, longSeconds)
		}
		return message
	}

	// Queues share no groups or deduplication ids. Unlike SQS, ElasticMQ orders and deduplicates a dead
	// letter as if it had been sent to the dead-letter queue in the first place.
	message["MessageGroupId"] = q.name + pick(s, "red", "green", "blue", "!~#")
	switch s.random.IntN(6) {
	case 0:
		message["MessageDeduplicationId"] = fmt.Sprint(q.name, pick(s, "first", "second", "third"))
	case 1:
		message["MessageBody"] = fmt.Sprint(q.name, s.text()) // repeats, for deduplication by content
	}
	return message
}

func (s *sequence) send(q *testQueue) { s.must("SendMessage", q.request(s.message(q))) }

func (s *sequence) sendBatch(q *testQueue) {
	entries := make([]fields, 1+s.random.IntN(10))
	for i := range entries {
		entries[i] = s.message(q)
		entries[i]["Id"] = strconv.Itoa(i)
	}
	s.must("SendMessageBatch", q.request(fields{"Entries": entries}))
}

func (s *sequence) receive(q *testQueue) {
	names := pick(s, []string{}, []string{"All"}, []string{".*"}, []string{"b.*"}, []string{"a", "c", "absent"})
	request := q.request(fields{"MaxNumberOfMessages": pick(s, 1, 3, 10), "MessageAttributeNames": names})
	parameter := pick(s, "AttributeNames", "MessageSystemAttributeNames")
	request[parameter] = pick(s, []string{}, []string{"All"}, []string{"ApproximateReceiveCount", "SentTimestamp"})
	if q.isFIFO {
		request["MaxNumberOfMessages"] = 1 // the servers choose different groups; see compareFIFOBatches
	}

	theirRequest := maps.Clone(request)
	if slices.Contains(names, "b.*") { // ElasticMQ lacks prefixes
		theirRequest["MessageAttributeNames"] = []string{"b.one", "b.two"}
	}
	theirs := s.drain(s.elasticMQ, theirRequest, 0)
	if q.deadLetter != nil {
		for range maxExpired { // a receive that moves a dead letter can be empty
			theirs = append(theirs, s.drain(s.elasticMQ, theirRequest, 0)...)
		}
	}
	ours := s.drain(s.skein, request, len(theirs))
	byID := func(a, b sqstest.Message) int { return cmp.Compare(a.MessageID, b.MessageID) }
	slices.SortFunc(ours, byID)
	slices.SortFunc(theirs, byID)
	if !reflect.DeepEqual(ours, theirs) {
		s.t.Fatalf("ReceiveMessage %v\nonly Skein:     %+v\nonly ElasticMQ: %+v", request, without(ours, theirs), without(theirs, ours))
	}
	for _, message := range ours {
		q.inFlight = append(q.inFlight, message.MessageID)
	}
}

func without(messages, others []sqstest.Message) []sqstest.Message {
	return slices.DeleteFunc(slices.Clone(messages), func(m sqstest.Message) bool {
		return slices.ContainsFunc(others, func(other sqstest.Message) bool { return reflect.DeepEqual(m, other) })
	})
}

// drain receives until the queue is empty. It uses long polls for the expected number of messages,
// because a short poll need not return any.
func (s *sequence) drain(from *peer, request fields, expected int) (messages []sqstest.Message) {
	for {
		request["WaitTimeSeconds"] = 0
		if len(messages) < expected {
			request["WaitTimeSeconds"] = 10
		}
		result := from.call(s.t, "ReceiveMessage", request)
		if result.Error != "" {
			s.t.Fatalf("ReceiveMessage %v at %s: %s", request, from.client.Endpoint, result.Error)
		}
		if len(result.Messages) == 0 {
			return messages
		}
		messages = append(messages, result.Messages...)
	}
}

// take removes up to n random messages from those in flight, and returns their labels.
func (s *sequence) take(q *testQueue, n int) (labels []string) {
	for len(labels) < n && len(q.inFlight) > 0 {
		i := s.random.IntN(len(q.inFlight))
		labels = append(labels, q.inFlight[i])
		q.inFlight = slices.Delete(q.inFlight, i, i+1)
	}
	return labels
}

// settle applies DeleteMessage or ChangeMessageVisibility, in its batch form for several messages.
func (s *sequence) settle(q *testQueue, operation string, labels []string, members fields) {
	entries := make([]fields, len(labels))
	for i, label := range labels {
		entries[i] = fields{"ReceiptHandle": receiptOf(label)}
		maps.Copy(entries[i], members)
	}
	switch len(entries) {
	case 0:
	case 1:
		s.must(operation, q.request(entries[0]))
	default:
		for i, entry := range entries {
			entry["Id"] = strconv.Itoa(i)
		}
		if failed := s.must(operation+"Batch", q.request(fields{"Entries": entries})).Failed; len(failed) > 0 {
			s.t.Fatalf("%sBatch failed for %v", operation, failed)
		}
	}
}

func (s *sequence) delete(q *testQueue) { s.settle(q, "DeleteMessage", s.take(q, 1), nil) }

func (s *sequence) deleteBatch(q *testQueue) { s.settle(q, "DeleteMessage", s.take(q, 10), nil) }

func (s *sequence) extend(q *testQueue) {
	labels := s.take(q, pick(s, 1, 10))
	s.settle(q, "ChangeMessageVisibility", labels, fields{"VisibilityTimeout": pick(s, longSeconds, 2*longSeconds)})
	q.inFlight = append(q.inFlight, labels...)
}

func (s *sequence) expire(q *testQueue) {
	s.settle(q, "ChangeMessageVisibility", s.take(q, pick(s, 1, maxExpired)), fields{"VisibilityTimeout": 0})
	s.moveDeadLetters(q)
}

func (s *sequence) timeOut(q *testQueue) {
	labels := s.take(q, 1)
	if len(labels) == 0 {
		return
	}
	s.settle(q, "ChangeMessageVisibility", labels, fields{"VisibilityTimeout": 1})
	time.Sleep(1100 * time.Millisecond)
	s.moveDeadLetters(q)
	s.compareCounts(q)
}

// moveDeadLetters hides a documented difference: Skein moves a message as soon as it is given back,
// or times out in a FIFO queue. ElasticMQ does so at the next receive.
func (s *sequence) moveDeadLetters(q *testQueue) {
	if q.deadLetter != nil {
		s.receive(q)
		s.compareCounts(q.deadLetter)
	}
}

// compareCounts waits until the counts are equal, since they are approximate.
func (s *sequence) compareCounts(q *testQueue) {
	request := q.request(fields{"AttributeNames": []string{
		"ApproximateNumberOfMessages", "ApproximateNumberOfMessagesNotVisible", "ApproximateNumberOfMessagesDelayed",
	}})
	for deadline := time.Now().Add(10 * time.Second); time.Now().Before(deadline); time.Sleep(20 * time.Millisecond) {
		ours := s.skein.call(s.t, "GetQueueAttributes", request)
		theirs := s.elasticMQ.call(s.t, "GetQueueAttributes", request)
		if ours.String() == theirs.String() {
			break
		}
	}
	s.must("GetQueueAttributes", request)
}

func (s *sequence) setAttributes(q *testQueue) {
	attributes := fields{"VisibilityTimeout": pick(s, "900", "3600", "43200")}
	if !q.isFIFO && s.oneIn(2) {
		attributes["DelaySeconds"] = pick(s, "0", "0", "900")
	}
	if s.oneIn(2) {
		attributes["ReceiveMessageWaitTimeSeconds"] = pick(s, "0", "20")
	}
	s.must("SetQueueAttributes", q.request(fields{"Attributes": attributes}))

	names := []string{"VisibilityTimeout", "DelaySeconds", "ReceiveMessageWaitTimeSeconds", "QueueArn", "CreatedTimestamp", "LastModifiedTimestamp"}
	if q.isFIFO {
		names = append(names, "FifoQueue", "ContentBasedDeduplication")
	}
	if q.deadLetter != nil {
		names = append(names, "RedrivePolicy")
	}
	s.must("GetQueueAttributes", q.request(fields{"AttributeNames": names}))
}

func (s *sequence) changeTags(q *testQueue) {
	key := pick(s, "team", "Team", "cost centre", "żółć")
	if s.oneIn(3) {
		s.must("UntagQueue", q.request(fields{"TagKeys": []string{key}}))
	} else {
		s.must("TagQueue", q.request(fields{"Tags": fields{key: pick(s, "", "one", "a b/c")}}))
	}
	s.must("ListQueueTags", q.request(nil))
}

// list also checks that Skein's pages add up to ElasticMQ's list, which has no paging.
func (s *sequence) list(q *testQueue) {
	s.must("GetQueueUrl", fields{"QueueName": q.name})
	s.must("ListDeadLetterSourceQueues", q.request(nil))
	request := fields{"QueueNamePrefix": s.prefix + pick(s, "", "dead", "plain.", "Plain")}
	want := s.must("ListQueues", request).QueueURLs

	pageSize := 1 + s.random.IntN(4)
	request["MaxResults"] = pageSize
	var got []string
	for range len(want) + 1 {
		page := s.skein.call(s.t, "ListQueues", request)
		if page.Error != "" || len(page.QueueURLs) > pageSize {
			s.t.Fatalf("ListQueues %v: %v", request, page)
		}
		got = append(got, page.QueueURLs...)
		if page.NextToken == "" {
			break
		}
		request["NextToken"] = page.NextToken
	}
	if !slices.Equal(got, want) {
		s.t.Fatalf("pages of %d have %v, want %v", pageSize, got, want)
	}
}

func (s *sequence) purge(q *testQueue) {
	s.must("PurgeQueue", q.request(nil))
	q.inFlight = nil
	s.compareCounts(q)
}

func (s *sequence) recreate(q *testQueue) {
	isTarget := func(source *testQueue) bool { return source.deadLetter == q }
	if slices.ContainsFunc(s.queues, isTarget) {
		return
	}
	s.must("DeleteQueue", q.request(nil))
	s.same("GetQueueUrl", fields{"QueueName": q.name})
	s.same("SendMessage", q.request(s.message(q)))
	s.same("ReceiveMessage", q.request(nil))
	q.inFlight = nil
	s.define(q)
}

// sendInvalid makes a request that both servers reject. Later steps notice if it had an effect.
func (s *sequence) sendInvalid(q *testQueue) {
	var rejected []edgeCase
	for _, c := range edgeCases() {
		isValidHere := c.name == "no deduplication id" // these queues deduplicate by content
		if c.isRejectedByBoth() && c.isFIFO == q.isFIFO && !isValidHere {
			rejected = append(rejected, c)
		}
	}
	c := pick(s, rejected...)
	if s.skein.call(s.t, c.operation, q.request(c.request)).Error == "" {
		s.t.Fatalf("Skein accepts %s", c.name)
	}
	if s.elasticMQ.call(s.t, c.operation, q.request(c.request)).Error == "" {
		s.t.Fatalf("ElasticMQ accepts %s", c.name)
	}
}
