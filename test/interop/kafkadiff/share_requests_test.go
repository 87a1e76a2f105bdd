//go:build kafka

package kafkadiff

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"
)

type (
	shareBeat         = *kmsg.ShareGroupHeartbeatRequest
	shareBeatResponse = *kmsg.ShareGroupHeartbeatResponse
	shareFetch        = *kmsg.ShareFetchRequest
	shareAck          = *kmsg.ShareAcknowledgeRequest
	ackBatch          = kmsg.ShareFetchRequestTopicPartitionAcknowledgementBatch
)

// Acknowledgement types.
const gap, accept, release, reject, renew = 0, 1, 2, 3, 4

func acks(first, last int64, types ...int8) ackBatch {
	return ackBatch{FirstOffset: first, LastOffset: last, AcknowledgeTypes: types}
}

func alterGroupConfig(group string, op kmsg.IncrementalAlterConfigOp, configs ...string) *kmsg.IncrementalAlterConfigsRequest {
	req := alterConfig(group, op, configs...)
	req.Resources[0].ResourceType = kmsg.ConfigResourceTypeGroupConfig
	return req
}

// shareGroup returns a group that starts at the earliest offset, once it has its configs.
func (t *target) shareGroup(name string, configs ...string) string {
	name = t.group(name)
	t.send(1, alterGroupConfig(name, kmsg.IncrementalAlterConfigOpSet, append(configs, "share.auto.offset.reset=earliest")...))
	if !until(20*time.Second, func() bool {
		resp := t.send(4, describeConfigs(kmsg.ConfigResourceTypeGroupConfig, name, "share.auto.offset.reset")).(*kmsg.DescribeConfigsResponse)
		return len(resp.Resources[0].Configs) == 1 && *resp.Resources[0].Configs[0].Value == "earliest"
	}) {
		panic("no configs for " + name)
	}
	return name
}

func (t *target) topicID(name string) [16]byte {
	return t.send(12, metadata(name)).(*kmsg.MetadataResponse).Topics[0].TopicID
}

// sharer is a member of a share group with a session for partition 0 of a topic.
type sharer struct {
	t                   *target
	conn                conn
	group, id, topic    string
	topicID             [16]byte
	epoch, sessionEpoch int32
	version             int16 // of ShareFetch and ShareAcknowledge
}

// sharer connects without joining. Kafka requires ids in the encoding of its UUIDs.
func (t *target) sharer(group, id, topic string) *sharer {
	id = strings.Repeat(id, 21) + "A"
	return &sharer{t: t, conn: t.login(), group: group, id: id, topic: topic, topicID: t.topicID(topic), version: 2}
}

func (s *sharer) beat(epoch int32, topics ...string) shareBeat {
	return &kmsg.ShareGroupHeartbeatRequest{GroupID: s.group, MemberID: s.id, MemberEpoch: epoch, SubscribedTopicNames: topics}
}

// join sends heartbeats until the member has n partitions, and returns the last response.
func (s *sharer) join(n int) (resp shareBeatResponse) {
	if !until(30*time.Second, func() bool {
		if resp = s.t.send(1, s.beat(s.epoch, s.topic)).(shareBeatResponse); resp.ErrorCode == 0 {
			s.epoch = resp.MemberEpoch
		}
		return resp.Assignment != nil && len(resp.Assignment.TopicPartitions) == 1 && len(resp.Assignment.TopicPartitions[0].Partitions) == n
	}) {
		panic(fmt.Sprintf("no assignment in %s: %+v", s.group, resp))
	}
	return resp
}

func (s *sharer) leave() {
	s.t.send(1, s.beat(-1))
	s.conn.Close()
}

// fetch asks for exactly up to n records.
func (s *sharer) fetch(n int32, batches ...ackBatch) shareFetch {
	return &kmsg.ShareFetchRequest{
		GroupID: &s.group, MemberID: &s.id, ShareSessionEpoch: s.sessionEpoch,
		MaxWaitMillis: 500, MinBytes: 1, MaxBytes: 1 << 20, MaxRecords: n, BatchSize: n, ShareAcquireMode: 1,
		Topics: []kmsg.ShareFetchRequestTopic{{TopicID: s.topicID, Partitions: []kmsg.ShareFetchRequestTopicPartition{{AcknowledgementBatches: batches}}}},
	}
}

func (s *sharer) ack(batches ...ackBatch) shareAck {
	var p kmsg.ShareAcknowledgeRequestTopicPartition
	renews := false
	for _, b := range batches {
		p.AcknowledgementBatches = append(p.AcknowledgementBatches, kmsg.ShareAcknowledgeRequestTopicPartitionAcknowledgementBatch(b))
		renews = renews || slices.Contains(b.AcknowledgeTypes, renew)
	}
	return &kmsg.ShareAcknowledgeRequest{
		GroupID: &s.group, MemberID: &s.id, ShareSessionEpoch: s.sessionEpoch, IsRenewAck: renews,
		Topics: []kmsg.ShareAcknowledgeRequestTopic{{TopicID: s.topicID, Partitions: []kmsg.ShareAcknowledgeRequestTopicPartition{p}}},
	}
}

// shareOutcome is a response without its batches. Records lists the acquired ones as offset:key#deliveries.
type shareOutcome struct {
	Response kmsg.Response
	Records  string
}

// call sends a request of the session, and advances the epoch unless it fails.
func (s *sharer) call(req kmsg.Request) (out shareOutcome) {
	_ = s.conn.SetDeadline(time.Now().Add(40 * time.Second))
	var code int16
	switch resp := s.conn.call(s.version, req).(type) {
	case *kmsg.ShareAcknowledgeResponse:
		out.Response, code = resp, resp.ErrorCode
	case *kmsg.ShareFetchResponse:
		out.Response, code = resp, resp.ErrorCode
		for _, t := range resp.Topics {
			for i := range t.Partitions {
				p := &t.Partitions[i]
				for _, r := range decode(p.Records) {
					for _, a := range p.AcquiredRecords {
						if offset := int64(r.OffsetDelta); a.FirstOffset <= offset && offset <= a.LastOffset {
							out.Records += fmt.Sprintf("%d:%s#%d ", offset, r.Key, a.DeliveryCount)
						}
					}
				}
				p.Records, p.AcquiredRecords = nil, nil
			}
		}
	default:
		panic(fmt.Sprintf("the broker disconnected after %+v", req))
	}
	if code == 0 {
		s.sessionEpoch++
	}
	return out
}

func (s *sharer) check(name string, req kmsg.Request) {
	out := s.call(req)
	s.t.note(name, out.Response)
	s.t.results[name]["records"] = out.Records
}

// take fetches until there are records, and returns them.
func (s *sharer) take(n int32) (records string) {
	until(20*time.Second, func() bool {
		records = s.call(s.fetch(n)).Records
		return records != ""
	})
	return records
}

func describeShares(groups ...string) *kmsg.ShareGroupDescribeRequest {
	return &kmsg.ShareGroupDescribeRequest{GroupIDs: groups}
}

// shareOffsets asks for all of a group's offsets if topic is empty.
func shareOffsets(group, topic string, partitions ...int32) *kmsg.DescribeShareGroupOffsetsRequest {
	g := kmsg.DescribeShareGroupOffsetsRequestGroup{GroupID: group}
	if topic != "" {
		g.Topics = []kmsg.DescribeShareGroupOffsetsRequestGroupTopic{{Topic: topic, Partitions: partitions}}
	}
	return &kmsg.DescribeShareGroupOffsetsRequest{Groups: []kmsg.DescribeShareGroupOffsetsRequestGroup{g}}
}

func alterShareOffset(group, topic string, partition int32, offset int64) *kmsg.AlterShareGroupOffsetsRequest {
	return &kmsg.AlterShareGroupOffsetsRequest{GroupID: group, Topics: []kmsg.AlterShareGroupOffsetsRequestTopic{
		{Topic: topic, Partitions: []kmsg.AlterShareGroupOffsetsRequestTopicPartition{{Partition: partition, StartOffset: offset}}},
	}}
}

func deleteShareOffsets(group, topic string) *kmsg.DeleteShareGroupOffsetsRequest {
	return &kmsg.DeleteShareGroupOffsetsRequest{GroupID: group, Topics: []kmsg.DeleteShareGroupOffsetsRequestTopic{{Topic: topic}}}
}
