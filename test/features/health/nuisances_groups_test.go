//go:build integration

package health

import (
	"errors"
	"fmt"
	"net/http"
	"strings"
	"sync/atomic"
	"time"

	"github.com/skeinmq/skein/internal/node/nodetest"
	"github.com/skeinmq/skein/internal/transport/sqs/sqstest"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// groupNuisances are members, workers and transactions that never finish what they have begun.
func groupNuisances() []nuisance {
	return []nuisance{
		openTransaction(), unacknowledgedPolls(), nackedBacklog(), kafkaCrashLoop(), stuckMessageGroup(),
		idleShareMember("hung-share-member", func(int) string { return "hung" }),
		idleShareMember("share-member-in-a-crash-loop", func(turn int) string { return fmt.Sprint("hung-", turn) }),
	}
}

// openTransaction makes the committed readers of its partitions wait, because they deliver in order, and
// only what is committed. Producers, other transactions and other readers go on.
func openTransaction() nuisance {
	const name = "open-transaction"
	return nuisance{
		name:  name,
		waits: map[string]time.Duration{httpConsumer: untilCured, goConsumer: untilCured, committedReader: untilCured, feed: untilCured},
		start: func(s *scene) {
			p := s.newProcess()
			c := p.kafka(kgo.TransactionalID(name), kgo.TransactionTimeout(15*time.Minute), kgo.RecordPartitioner(kgo.ManualPartitioner()))
			s.must(c.BeginTransaction())
			for partition := range int32(sharedPartitions) {
				s.must(c.ProduceSync(p.ctx, &kgo.Record{Topic: eventsTopic, Partition: partition, Value: []byte("1")}).FirstErr())
			}
			p.kill()
		},
		named: shows("GET /v1/transactions", name, "Ongoing"),
		cure:  func(s *scene) { s.do("POST /v1/transactions/"+name+"/abort", "") },
	}
}

func registration(group, id, topic string) string {
	return fmt.Sprintf("PUT /v1/consumer/register?group=%s&consumerId=%s&topic=%s&onNewGroup=startFromEarliest", group, id, topic)
}

// unacknowledgedPolls is a consumer that polls once and crashes, and returns under a new id.
func unacknowledgedPolls() nuisance {
	const name = "consumer-in-a-crash-loop"
	o := new(offender)
	return nuisance{
		name: name,
		start: func(s *scene) {
			o.launch(s)
			o.repeat(1, 200*time.Millisecond, func(_, turn int) error {
				id := fmt.Sprint(name, "-", turn)
				return errors.Join(o.request(registration(name, id, eventsTopic), ""), o.request("POST /v1/consumer/poll?ack=none&consumerId="+id, ""))
			})
		},
		lasts: 20 * time.Second,
		named: shows("GET /v1/groups/"+name, name+"-50"),
		cure:  o.stop,
	}
}

// nackedBacklog is a consumer whose database is gone. It nacks every record with a stack trace.
func nackedBacklog() nuisance {
	const name, partitions, records = "nacked-backlog", 26, 1000
	o := new(offender)
	nackNext := func(api *nodetest.API, id string) error {
		r, err := send(api, "POST /v1/consumer/poll?ack=none&maxRecords=500&consumerId="+id, "")
		if r.Status != http.StatusOK {
			return err
		}
		const nack = `{"ack":%q,"delay":"1h","reason":%q}`
		_, err = send(api, "POST /v1/consumer/nack?consumerId="+id, fmt.Sprintf(nack, r.Header.Get("Skein-Poll-Id"), strings.Repeat("x", 1024)))
		return err
	}
	otherGroupNacks := func(s *scene) error {
		p := s.newProcess()
		defer p.kill()
		_, err := send(p.api, registration(p.host, p.host, name), "")
		return errors.Join(err, nackNext(p.api, p.host))
	}
	return nuisance{
		name: name,
		uses: []string{usesDisk, usesQuorum},
		prepare: func(s *scene) {
			s.createTopicOf(name, partitions*s.Size())
			topic := nodetest.Decode[struct{ Logs []struct{ Leader int } }](s.t, s.do("GET /v1/topics/"+name, ""))
			for partition, log := range topic.Logs {
				if log.Leader == 0 { // each broker has its own memory
					request := fmt.Sprintf("POST /v1/topic/%s/messages?partition=%d", name, partition)
					s.do(request, strings.Repeat("1\n", records), "Content-Type", "application/x-ndjson")
				}
			}
		},
		start: func(s *scene) {
			o.launch(s)
			s.do(registration(name, name, name), "")
			o.repeat(1, 200*time.Millisecond, func(_, _ int) error { return nackNext(o.api, name) })
		},
		named: allOf(o.got("too many pending retries"), otherGroupNacks),
		cure:  o.stop,
	}
}

// kafkaCrashLoop leaves a new transactional id at each start, and a new group in the middle of a rebalance.
func kafkaCrashLoop() nuisance {
	const name = "kafka-client-in-a-crash-loop"
	o := new(offender)
	return nuisance{
		name: name,
		start: func(s *scene) {
			o.launch(s)
			c := o.kafka()
			o.repeat(4, 200*time.Millisecond, func(loop, turn int) error {
				id := fmt.Sprint(name, "-", loop, "-", turn)
				join := kmsg.JoinGroupRequest{
					Group: id, InstanceID: &id, SessionTimeoutMillis: 45_000, RebalanceTimeoutMillis: 300_000,
					ProtocolType: "consumer", Protocols: []kmsg.JoinGroupRequestProtocol{{Name: "range"}},
				}
				_, joinErr := join.RequestWith(o.ctx, c)
				init := kmsg.InitProducerIDRequest{TransactionalID: &id, TransactionTimeoutMillis: 60_000, ProducerID: -1, ProducerEpoch: -1}
				_, initErr := init.RequestWith(o.ctx, c)
				return errors.Join(joinErr, initErr)
			})
		},
		lasts: 20 * time.Second,
		named: shows("GET /v1/groups", name+"-0-5"),
		cure:  o.stop,
	}
}

// stuckMessageGroup has a long backlog behind a message whose visibility timeout is 12 hours. Only that
// group waits, as FIFO order demands.
func stuckMessageGroup() nuisance {
	const queue = "stuck.fifo"
	sent := 0
	sendTo := func(s *scene, group string) error {
		var entries []sqstest.Request
		for range 10 {
			sent++
			id := fmt.Sprint(sent)
			entries = append(entries, sqstest.Request{"Id": id, "MessageBody": group, "MessageGroupId": group, "MessageDeduplicationId": id})
		}
		_, err := s.operator.SQS("SendMessageBatch", sqstest.Request{"QueueUrl": queue, "Entries": entries})
		return err
	}
	receiveFrom := func(s *scene, group string) error {
		r, err := s.operator.SQS("ReceiveMessage", sqstest.Request{"QueueUrl": queue, "WaitTimeSeconds": 5, "VisibilityTimeout": 12 * 3600})
		if err == nil && (len(r.Messages) == 0 || r.Messages[0].Body != group) {
			err = fmt.Errorf("received %v, want a message of %s", r.Messages, group)
		}
		return err
	}
	return nuisance{
		name: "stuck-message-group",
		prepare: func(s *scene) {
			_, err := s.operator.SQS("CreateQueue", sqstest.Request{"QueueName": queue, "Attributes": map[string]string{"FifoQueue": "true"}})
			s.must(err)
			for range 250 { // more than may be leased
				s.must(sendTo(s, "stuck"))
			}
			s.must(receiveFrom(s, "stuck"))
		},
		start: func(*scene) {},
		named: allOf(shows("GET /v1/queues/"+queue+"/jobs?state=leased", "stuck"), func(s *scene) (err error) {
			for i := 0; i < 24 && err == nil; i++ { // so that some share its partition
				group := fmt.Sprint("group-", sent)
				err = errors.Join(sendTo(s, group), receiveFrom(s, group))
			}
			return err
		}),
	}
}

// idleShareMember sends heartbeats and never fetches, beside a healthy member of its group.
func idleShareMember(name string, memberID func(turn int) string) nuisance {
	o := new(offender)
	var finished atomic.Int32
	return nuisance{
		name:    name,
		prepare: func(s *scene) { s.createTopicOf(name, sharedPartitions) },
		start: func(s *scene) {
			s.do("PUT /v1/queues/"+name, fmt.Sprintf(`{"topics":[%q]}`, name))
			healthy := s.newProcess()
			member := healthy.kafka(kgo.ShareGroup(name), kgo.ConsumeTopics(name))
			healthy.run(func() {
				for healthy.ctx.Err() == nil {
					finished.Add(int32(member.PollFetches(healthy.ctx).NumRecords()))
				}
			})
			o.launch(s)
			c := o.kafka()
			o.repeat(1, time.Second, func(_, turn int) error {
				heartbeat := kmsg.ShareGroupHeartbeatRequest{GroupID: name, MemberID: memberID(turn), SubscribedTopicNames: []string{name}}
				response, err := heartbeat.RequestWith(o.ctx, c)
				if err != nil {
					return err
				}
				return kerr.ErrorForCode(response.ErrorCode)
			})
		},
		lasts: 15 * time.Second,
		named: allOf(shows("GET /v1/queues/"+name+"/workers", "hung"), func(s *scene) error {
			want := finished.Load() + sharedPartitions
			for partition := range sharedPartitions {
				s.do(fmt.Sprintf("POST /v1/topic/%s/messages?partition=%d", name, partition), "1")
			}
			time.Sleep(patience)
			if missing := want - finished.Load(); missing > 0 {
				return fmt.Errorf("the healthy member has not got %d of %d jobs", missing, sharedPartitions)
			}
			return nil
		}),
		cure: o.stop,
	}
}
