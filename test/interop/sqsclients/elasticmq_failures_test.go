//go:build ecosystem

package sqsclients

import (
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"
)

// scripted returns a sequence without random steps, for its helpers.
func scripted(p pair) *sequence { return &sequence{pair: p} }

func (s *sequence) createWith(name string, attributes fields) *testQueue {
	s.must("CreateQueue", fields{"QueueName": name, "Attributes": attributes})
	return &testQueue{name: name}
}

// wantBatch receives once from each server, expects the bodies in order, and returns the labels.
func (s *sequence) wantBatch(q *testQueue, options fields, want string) (labels []string) {
	s.t.Helper()
	request := q.request(fields{"MaxNumberOfMessages": 10, "VisibilityTimeout": longSeconds, "AttributeNames": []string{"ApproximateReceiveCount"}})
	if want != "" {
		request["WaitTimeSeconds"] = 10
	}
	maps.Copy(request, options)
	var bodies []string
	for _, m := range s.must("ReceiveMessage", request).Messages {
		bodies = append(bodies, m.Body)
		labels = append(labels, m.MessageID)
	}
	if got := strings.Join(bodies, " "); got != want {
		s.t.Fatalf("both servers deliver %q from %s, want %q", got, q.name, want)
	}
	return labels
}

// compareTimeouts lets two last deliveries time out, and deletes one of them late.
func compareTimeouts(p pair) {
	s := scripted(p)
	dead := s.createWith("slow-dead", fields{})
	q := s.createWith("slow", fields{"RedrivePolicy": redriveTo(dead.name, 1)})
	for _, body := range []string{"finished", "abandoned"} {
		s.must("SendMessage", q.request(fields{"MessageBody": body}))
		labels := s.wantBatch(q, fields{"VisibilityTimeout": 1}, body)
		time.Sleep(1500 * time.Millisecond)
		s.compareCounts(q)
		s.compareCounts(dead)
		if body == "finished" {
			s.settle(q, "DeleteMessage", labels, nil)
		}
		s.wantBatch(q, nil, "")
	}
	s.wantBatch(dead, nil, "abandoned")
}

// compareRedrives returns dead letters with a move task, and then with a reversed policy.
func compareRedrives(p pair) {
	s := scripted(p)
	dead := s.createWith("redriven-dead", fields{})
	q := s.createWith("redriven", fields{"RedrivePolicy": redriveTo(dead.name, 1)})
	want := []string{"a", "b", "c"}
	for _, body := range want {
		s.must("SendMessage", q.request(fields{"MessageBody": body}))
	}
	// The servers give moved messages different ids and counts, so this compares only bodies.
	failAll := func(q *testQueue) {
		for _, server := range []*peer{s.skein, s.elasticMQ} {
			request := q.request(fields{"MaxNumberOfMessages": 10, "VisibilityTimeout": longSeconds})
			var bodies []string
			for _, m := range s.drain(server, request, len(want)) {
				bodies = append(bodies, m.Body)
				server.call(s.t, "ChangeMessageVisibility", q.request(fields{"ReceiptHandle": receiptOf(m.MessageID), "VisibilityTimeout": 0}))
			}
			slices.Sort(bodies)
			if !slices.Equal(bodies, want) {
				s.t.Fatalf("%s delivers %v from %s", server.client.Endpoint, bodies, q.name)
			}
			s.drain(server, request, 0)
		}
		s.compareCounts(dead)
	}
	failAll(q)
	s.must("StartMessageMoveTask", fields{"SourceArn": "arn:aws:sqs:us-east-1:000000000000:" + dead.name})
	failAll(q)

	// ElasticMQ continues the receive count, so it can move a letter on without delivering it.
	s.must("SetQueueAttributes", q.request(setting("RedrivePolicy", redriveTo(dead.name, 100))))
	s.must("SetQueueAttributes", dead.request(setting("RedrivePolicy", redriveTo(q.name, 1))))
	for _, server := range []*peer{s.skein, s.elasticMQ} {
		s.drain(server, dead.request(fields{"MaxNumberOfMessages": 10, "VisibilityTimeout": 0}), 0)
	}
	failAll(q)
}

func compareFIFOBatches(p pair) {
	s := scripted(p)
	q := s.createWith("batches.fifo", fields{"FifoQueue": "true", "ContentBasedDeduplication": "true"})
	for i := range 14 {
		s.must("SendMessage", q.request(fields{"MessageBody": strconv.Itoa(i), "MessageGroupId": "g"}))
	}
	first := s.wantBatch(q, nil, "0 1 2 3 4 5 6 7 8 9")
	s.settle(q, "DeleteMessage", first[:7], nil)
	s.wantBatch(q, nil, "")
	s.settle(q, "ChangeMessageVisibility", first[9:], fields{"VisibilityTimeout": 0})
	s.wantBatch(q, nil, "")
	s.settle(q, "DeleteMessage", first[8:9], nil)
	s.settle(q, "ChangeMessageVisibility", first[7:8], fields{"VisibilityTimeout": 1})
	second := s.wantBatch(q, fields{"MaxNumberOfMessages": 4}, "7 9 10 11")
	s.settle(q, "DeleteMessage", second, nil)
	for range 2 {
		s.wantBatch(q, fields{"ReceiveRequestAttemptId": "a", "AttributeNames": []string{}}, "12 13")
	}
	s.compareCounts(q)
}
