//go:build integration

package twins

import (
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// The operations of the Kafka protocol.

var kafkaWriterFeature = feature{
	operations: []action{
		{"produce", 2, produce},
		{"produce in a transaction", 2, produceInTransaction},
		{deleteSome, 1, deleteRecords},
	},
}

var kafkaGroupFeature = feature{
	operations: []action{
		{"consume with Kafka", 4, consumeWithKafka},
		{"stop a Kafka group", 1, stopKafkaGroup},
		{"delete a Kafka group", 1, deleteKafkaGroup},
		{compactOnce, 1, compact},
	},
}

// kafkaKeyPrefix marks the keys of Kafka producers, which ignore the topic's partitioner.
const kafkaKeyPrefix = "kafka-"

const kafkaGroup = "kafka-group"

func (w *twin) newKafkaClient(options ...kgo.Opt) *kgo.Client {
	defaults := []kgo.Opt{
		kgo.ProducerLinger(10 * time.Millisecond), // so that the batches do not depend on scheduling
		kgo.MetadataMinAge(100 * time.Millisecond),
		kgo.RecordPartitioner(kgo.ManualPartitioner()),
		kgo.ProducerBatchCompression(w.kafkaCodec()),
		kgo.RetryBackoffFn(func(int) time.Duration { return 200 * time.Millisecond }),
		kgo.DisableClientMetrics(),
	}
	return w.cluster.Kafka(append(defaults, options...)...)
}

// kafka returns the client for single requests. A change to the brokers replaces it.
func (w *twin) kafka() *kgo.Client {
	if w.kafkaClient == nil {
		w.kafkaClient = w.newKafkaClient()
	}
	return w.kafkaClient
}

func (w *twin) admin() *kadm.Client { return kadm.NewClient(w.kafka()) }

func produce(g *generator) step {
	t := *g.topic()
	records := g.records(pick(g, kafkaKeyPrefix, kafkaKeyPrefix, ""))
	return does(func(w *twin) {
		producer := w.newKafkaClient()
		defer producer.Close()
		w.produce(producer, t, records)
	}, "produce to %s %v", t.name, records)
}

// produce uses the first two partitions, which every topic has had from its start.
func (w *twin) produce(producer *kgo.Client, t topic, records []record) {
	for batch := range slices.Chunk(records, w.batchSize) {
		var converted []*kgo.Record
		for _, r := range batch {
			c := &kgo.Record{Topic: t.name, Partition: int32(r.Value % 2), Value: fmt.Append(nil, r.Value)}
			c.Headers = []kgo.RecordHeader{{Key: "type", Value: []byte(r.Headers["type"])}}
			if r.Key != "" {
				c.Key = []byte(r.Key)
			}
			converted = append(converted, c)
		}
		for _, result := range producer.ProduceSync(w.t.Context(), converted...) {
			w.facts.note(fmt.Sprintf("produced [%s]", result.Record.Value), fmt.Sprint(result.Record.Offset, result.Err))
		}
	}
}

// parkedPollsEnd is twice the time for which a broker keeps an ended poll parked at its peers. A parked poll
// commits past aborted records. One broker parks none, so it would pass them only at the next poll.
const parkedPollsEnd = 500 * time.Millisecond

// produceInTransaction begins a transaction and leaves it open, or ends the one that is open.
func produceInTransaction(g *generator) step {
	t := *g.topic()
	records := g.records(kafkaKeyPrefix)
	commits := !g.oneIn(3)
	return does(func(w *twin) {
		if w.transaction != nil {
			time.Sleep(parkedPollsEnd)
			w.endTransaction(commits)
			return
		}
		w.beginTransaction(t, records)
	}, "end the open transaction with commit=%t, or begin one and produce to %s %v", commits, t.name, records)
}

// abortFirstTransaction comes before all other writes, so that two partitions begin with aborted records.
var abortFirstTransaction = action{draw: func(g *generator) step {
	t := *g.topics[0]
	g.serial += 2
	records := []record{{Key: kafkaKeyPrefix, Value: g.serial - 1}, {Key: kafkaKeyPrefix, Value: g.serial}}
	return does(func(w *twin) {
		w.beginTransaction(t, records)
		time.Sleep(parkedPollsEnd)
		w.endTransaction(false)
	}, "produce to %s %v in a transaction, and abort it", t.name, records)
}}

func (w *twin) beginTransaction(t topic, records []record) {
	w.transaction = w.newKafkaClient(kgo.TransactionalID("transaction"), kgo.TransactionTimeout(15*time.Minute))
	w.must(w.transaction.BeginTransaction())
	w.produce(w.transaction, t, records)
}

// abortedTransaction is in a twin's history once a log may have aborted records.
const abortedTransaction = "abort a transaction"

func (w *twin) endTransaction(commits bool) {
	err := w.transaction.EndTransaction(w.t.Context(), kgo.TransactionEndTry(commits))
	if !commits || err != nil {
		w.history[abortedTransaction] = true
	}
	w.facts.note("end of the transaction", err)
	if errors.Is(err, kerr.TransactionAbortable) { // the client does not commit once a topic was created again
		w.facts.note("abort of the transaction", w.transaction.EndTransaction(w.t.Context(), kgo.TryAbort))
	}
	w.transaction.Close()
	w.transaction = nil
	// The coordinator records a second later that the markers are stored. A restart before that repeats
	// them, and each takes an offset (X1).
	time.Sleep(2 * time.Second)
}

// commitOpenTransaction must follow a deletion of records. A new leader knows a transaction only by the
// records that remain, so it may let readers go further than its predecessor did (X6).
func (w *twin) commitOpenTransaction() {
	if w.transaction != nil {
		w.endTransaction(true)
	}
}

func deleteRecords(g *generator) step {
	if g.move != "" { // as in expireRecords
		return produce(g)
	}
	t := g.topic()
	return deleteBefore(t.name, g.IntN(t.partitions), 1+g.IntN(4))
}

func deleteBefore(topic string, partition, offset int) step {
	var offsets kadm.Offsets
	offsets.AddOffset(topic, int32(partition), int64(offset), -1)
	return does(func(w *twin) {
		w.countGaps(topic)
		deleted, err := w.admin().DeleteRecords(w.t.Context(), offsets)
		w.facts.note("deleted", fmt.Sprint(deleted.Sorted(), err))
		w.commitOpenTransaction()
		w.startTimer() // queues notice in the background
	}, "delete the records before %v", offsets.Sorted())
}

// kafkaMember speaks the classic group protocol itself, because a library would read ahead and commit
// in the background.
type kafkaMember struct {
	topic      string
	id         string
	generation int32
}

// newKafkaMember returns a member that has not joined. It can commit while the group is empty.
func newKafkaMember(topic string) *kafkaMember { return &kafkaMember{topic: topic, generation: -1} }

// join joins the group, and assigns all partitions of the topic to the member.
func (m *kafkaMember) join(w *twin) {
	subscription := kmsg.ConsumerMemberMetadata{Topics: []string{m.topic}}
	join := kmsg.NewPtrJoinGroupRequest()
	join.Group = kafkaGroup
	join.ProtocolType = "consumer"
	join.SessionTimeoutMillis = int32((5 * time.Minute).Milliseconds())
	join.RebalanceTimeoutMillis = 1000
	join.Protocols = []kmsg.JoinGroupRequestProtocol{{Name: "range", Metadata: subscription.AppendTo(nil)}}
	join.MemberID = m.id
	joined, err := join.RequestWith(w.t.Context(), w.kafka())
	w.must(err)
	if joined.ErrorCode == kerr.MemberIDRequired.Code {
		m.id = joined.MemberID
		m.join(w)
		return
	}
	w.must(kerr.ErrorForCode(joined.ErrorCode))
	m.generation = joined.Generation

	assigned := kmsg.ConsumerMemberAssignmentTopic{Topic: m.topic, Partitions: w.describeWithKafka(m.topic).Partitions.Numbers()}
	slices.Sort(assigned.Partitions)
	assignment := kmsg.ConsumerMemberAssignment{Topics: []kmsg.ConsumerMemberAssignmentTopic{assigned}}
	sync := kmsg.NewPtrSyncGroupRequest()
	sync.Group = kafkaGroup
	sync.MemberID = m.id
	sync.Generation = m.generation
	sync.ProtocolType = joined.ProtocolType
	sync.Protocol = joined.Protocol
	sync.GroupAssignment = []kmsg.SyncGroupRequestGroupAssignment{{MemberID: m.id, MemberAssignment: assignment.AppendTo(nil)}}
	synced, err := sync.RequestWith(w.t.Context(), w.kafka())
	w.must(err)
	w.must(kerr.ErrorForCode(synced.ErrorCode))
	time.Sleep(2 * time.Millisecond) // so that later records are newer than the assignment
}

// commitPositions commits the start of the partitions that the group has left out, much as Java's client
// commits before a rebalance. Only a coordinator's memory has the positions of earlier assignments.
func (m *kafkaMember) commitPositions(w *twin) {
	offsets, err := w.admin().FetchOffsets(w.t.Context(), kafkaGroup)
	w.must(err)
	if m.id == "" && len(offsets[m.topic]) == 0 {
		return
	}
	topic := w.describeWithKafka(m.topic)
	starts, err := w.admin().ListStartOffsets(w.t.Context(), m.topic)
	w.must(err)
	for partition, start := range starts[m.topic] {
		if _, hasCommitted := offsets.Lookup(m.topic, partition); !hasCommitted {
			m.commit(w, topic, partition, start.Offset)
		}
	}
}

// heartbeat never joins again, because a member must outlast a failover of its coordinator.
func (m *kafkaMember) heartbeat(w *twin) {
	request := &kmsg.HeartbeatRequest{Group: kafkaGroup, MemberID: m.id, Generation: m.generation}
	response, err := request.RequestWith(w.t.Context(), w.kafka())
	w.must(err)
	w.must(kerr.ErrorForCode(response.ErrorCode))
}

func (m *kafkaMember) leave(w *twin) {
	m.commitPositions(w)
	request := &kmsg.LeaveGroupRequest{Group: kafkaGroup, Members: []kmsg.LeaveGroupRequestMember{{MemberID: m.id}}}
	response, err := request.RequestWith(w.t.Context(), w.kafka())
	w.must(err)
	w.facts.note("left", response.ErrorCode)
}

func (m *kafkaMember) commit(w *twin, topic kadm.TopicDetail, partition int32, offset int64) {
	committed := kmsg.NewOffsetCommitRequestTopicPartition()
	committed.Partition = partition
	committed.Offset = offset
	committed.Metadata = new(fmt.Sprint("before ", offset))
	request := kmsg.NewPtrOffsetCommitRequest()
	request.Group = kafkaGroup
	request.MemberID = m.id
	request.Generation = m.generation
	request.Topics = []kmsg.OffsetCommitRequestTopic{{Topic: topic.Topic, TopicID: topic.ID, Partitions: []kmsg.OffsetCommitRequestTopicPartition{committed}}}
	response, err := request.RequestWith(w.t.Context(), w.kafka())
	w.must(err)
	w.facts.note(fmt.Sprintf("commit [%d]", partition), response.Topics[0].Partitions[0].ErrorCode)
}

// commitEnds gives the Kafka group an offset on every partition of a topic.
func (w *twin) commitEnds(topic string) {
	client := w.newKafkaClient() // a client remembers the ids of topics
	defer client.Close()
	admin := kadm.NewClient(client)
	ends, err := admin.ListEndOffsets(w.t.Context(), topic)
	w.must(err)
	w.must(admin.CommitAllOffsets(w.t.Context(), kafkaGroup, ends.Offsets()))
}

// consumeWithKafka reads each partition from the committed offset, and commits up to where the
// handler hangs.
func consumeWithKafka(g *generator) step {
	name := g.topics[0].name
	h := g.handler(hang)
	return does(func(w *twin) { w.consumeWithKafka(name, h) }, "consume %s with Kafka and %v", name, h)
}

func (w *twin) consumeWithKafka(name string, h handler) {
	m, isMember := w.members[kafkaGroup].(*kafkaMember)
	if !isMember {
		m = newKafkaMember(name)
		w.members[kafkaGroup] = m
	}
	m.commitPositions(w)
	m.join(w) // the topic may have grown
	offsets, err := w.admin().FetchOffsets(w.t.Context(), kafkaGroup)
	w.must(err)
	topic := w.describeWithKafka(name)
	for _, p := range topic.Partitions.Sorted() {
		committed, _ := offsets.Lookup(name, p.Partition)
		records := w.fetch(topic, p.Partition, committed.At)
		hangs := slices.IndexFunc(records, func(r *kgo.Record) bool { return h.fateOf(string(r.Value)) == hang })
		if hangs >= 0 {
			records = records[:hangs]
		}
		if len(records) > 0 {
			m.commit(w, topic, p.Partition, records[len(records)-1].Offset+1)
		}
	}
}

func stopKafkaGroup(*generator) step {
	return does(func(w *twin) { w.leave(kafkaGroup) }, "stop the Kafka group")
}

func deleteKafkaGroup(*generator) step {
	return does(func(w *twin) {
		w.leave(kafkaGroup)
		_, err := w.admin().DeleteGroup(w.t.Context(), kafkaGroup)
		w.facts.note("deleted", err)
		time.Sleep(w.timeToForget())
	}, "stop and delete the Kafka group")
}

// deleteKafkaGroupWithoutOffsets precedes a move, which copies a group only as its offsets.
func (w *twin) deleteKafkaGroupWithoutOffsets() {
	if !w.hasKafkaOffsets() {
		_, err := w.admin().DeleteGroup(w.t.Context(), kafkaGroup)
		w.facts.note("deleted", err)
		time.Sleep(w.timeToForget())
	}
}

func (w *twin) hasKafkaOffsets() bool {
	offsets, err := w.admin().FetchOffsets(w.t.Context(), kafkaGroup)
	w.must(err)
	return len(offsets) > 0
}

// describeWithKafka bypasses the client's cache of metadata.
func (w *twin) describeWithKafka(topic string) kadm.TopicDetail {
	request := &kmsg.MetadataRequest{Topics: []kmsg.MetadataRequestTopic{{Topic: &topic}}}
	response, err := request.RequestWith(w.t.Context(), w.kafka())
	w.must(err)
	detail := kadm.TopicDetail{Topic: topic, ID: response.Topics[0].TopicID, Partitions: kadm.PartitionDetails{}}
	for _, p := range response.Topics[0].Partitions {
		detail.Partitions[p.Partition] = kadm.PartitionDetail{Partition: p.Partition, Leader: p.Leader}
	}
	return detail
}

// fetch notes and returns the committed records of a partition, from an offset or from its start.
func (w *twin) fetch(topic kadm.TopicDetail, partition int32, offset int64) (records []*kgo.Record) {
	for range maxRounds {
		fetched, next := w.fetchOnce(topic, partition, offset)
		switch {
		case errors.Is(fetched.Err, kerr.OffsetOutOfRange):
			starts, err := w.admin().ListStartOffsets(w.t.Context(), topic.Topic)
			w.must(err)
			next = starts[topic.Topic][partition].Offset
		case kerr.IsRetriable(fetched.Err):
			time.Sleep(100 * time.Millisecond)
			topic = w.describeWithKafka(topic.Topic)
			continue
		}
		for _, r := range fetched.Records {
			w.facts.note(fmt.Sprintf("fetched [%s %d:%d]", r.Topic, partition, r.Offset), fmt.Sprintf("%s=%s", r.Key, r.Value))
		}
		records = append(records, fetched.Records...)
		if next == offset {
			w.facts.note(fmt.Sprintf("end of fetch [%s %d]", topic.Topic, partition), fmt.Sprint(next, fetched.Err))
			break
		}
		offset = next
	}
	return records
}

func (w *twin) fetchOnce(topic kadm.TopicDetail, partition int32, offset int64) (_ kgo.FetchPartition, next int64) {
	wanted := kmsg.NewFetchRequestTopicPartition()
	wanted.Partition = partition
	wanted.FetchOffset = offset
	wanted.PartitionMaxBytes = 1 << 20
	request := kmsg.NewPtrFetchRequest()
	request.IsolationLevel = 1
	request.Topics = []kmsg.FetchRequestTopic{{Topic: topic.Topic, TopicID: topic.ID, Partitions: []kmsg.FetchRequestTopicPartition{wanted}}}
	leader := w.kafka().Broker(int(topic.Partitions[partition].Leader))
	response, err := leader.RetriableRequest(w.t.Context(), request)
	w.must(err)
	options := kgo.ProcessFetchPartitionOpts{Topic: topic.Topic, Partition: partition, Offset: offset, IsolationLevel: kgo.ReadCommitted()}
	return kgo.ProcessFetchPartition(options, &response.(*kmsg.FetchResponse).Topics[0].Partitions[0], kgo.DefaultDecompressor(), nil)
}
