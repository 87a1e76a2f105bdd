//go:build kafka

package kafkadiff

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// txn builds the requests of one incarnation of a transactional producer.
type txn struct {
	id       string
	producer int64
	epoch    int16
}

func (x txn) init(timeout time.Duration) *kmsg.InitProducerIDRequest {
	return &kmsg.InitProducerIDRequest{TransactionalID: &x.id, TransactionTimeoutMillis: int32(timeout.Milliseconds()), ProducerID: x.producer, ProducerEpoch: x.epoch}
}

// addPartitions suits every version.
func (x txn) addPartitions(topic string, partitions ...int32) *kmsg.AddPartitionsToTxnRequest {
	return &kmsg.AddPartitionsToTxnRequest{
		TransactionalID: x.id, ProducerID: x.producer, ProducerEpoch: x.epoch,
		Topics: []kmsg.AddPartitionsToTxnRequestTopic{{Topic: topic, Partitions: partitions}},
		Transactions: []kmsg.AddPartitionsToTxnRequestTransaction{{
			TransactionalID: x.id, ProducerID: x.producer, ProducerEpoch: x.epoch,
			Topics: []kmsg.AddPartitionsToTxnRequestTransactionTopic{{Topic: topic, Partitions: partitions}},
		}},
	}
}

func (x txn) addOffsets(group string) *kmsg.AddOffsetsToTxnRequest {
	return &kmsg.AddOffsetsToTxnRequest{TransactionalID: x.id, ProducerID: x.producer, ProducerEpoch: x.epoch, Group: group}
}

func (x txn) commitOffset(group, topic string, offset int64) *kmsg.TxnOffsetCommitRequest {
	return &kmsg.TxnOffsetCommitRequest{
		TransactionalID: x.id, ProducerID: x.producer, ProducerEpoch: x.epoch, Group: group, Generation: -1,
		Topics: []kmsg.TxnOffsetCommitRequestTopic{{Topic: topic, Partitions: []kmsg.TxnOffsetCommitRequestTopicPartition{{Offset: offset, LeaderEpoch: -1}}}},
	}
}

func (x txn) end(commit bool) *kmsg.EndTxnRequest {
	return &kmsg.EndTxnRequest{TransactionalID: x.id, ProducerID: x.producer, ProducerEpoch: x.epoch, Commit: commit}
}

func (x txn) abortAt(topic string) *kmsg.WriteTxnMarkersRequest {
	return &kmsg.WriteTxnMarkersRequest{Markers: []kmsg.WriteTxnMarkersRequestMarker{{
		ProducerID: x.producer, ProducerEpoch: x.epoch, Topics: []kmsg.WriteTxnMarkersRequestMarkerTopic{{Topic: topic, Partitions: []int32{0}}},
	}}}
}

func (x txn) describe() *kmsg.DescribeTransactionsRequest {
	return &kmsg.DescribeTransactionsRequest{TransactionalIDs: []string{x.id}}
}

func (x txn) fresh() txn          { return txn{x.id, -1, -1} }
func (x txn) plus(n int16) txn    { return txn{x.id, x.producer, x.epoch + n} }
func (x txn) otherProducer() txn  { return txn{x.id, x.producer + 1000, x.epoch} }
func (x txn) named(id string) txn { return txn{id, x.producer, x.epoch} }

// initTxn repeats InitProducerId, as clients do, while the coordinator is not ready.
func (t *target) initTxn(x txn, timeout time.Duration) (_ txn, resp *kmsg.InitProducerIDResponse) {
	until(30*time.Second, func() bool {
		t.send(3, &kmsg.FindCoordinatorRequest{CoordinatorType: 1, CoordinatorKey: x.id})
		resp = t.send(4, x.init(timeout)).(*kmsg.InitProducerIDResponse)
		return resp.ErrorCode != kerr.ConcurrentTransactions.Code && !kerr.IsRetriable(kerr.ErrorForCode(resp.ErrorCode))
	})
	return txn{x.id, resp.ProducerID, resp.ProducerEpoch}, resp
}

func (t *target) newTxn(name string) txn {
	x, _ := t.initTxn(txn{id: t.prefix + name}.fresh(), time.Minute)
	return x
}

// awaitTxn waits until the state of x begins with prefix.
func (t *target) awaitTxn(x txn, prefix string) {
	if !until(30*time.Second, func() bool {
		return strings.HasPrefix(t.send(0, x.describe()).(*kmsg.DescribeTransactionsResponse).TransactionStates[0].State, prefix)
	}) {
		panic(x.id + " did not reach the state " + prefix)
	}
}

func initProducerCases(t *target) {
	topic, x := t.topic("t", 1), t.newTxn("init")
	for _, v := range []int16{1, 3, 4, 6} {
		t.check(fmt.Sprint("find v", v), v, &kmsg.FindCoordinatorRequest{CoordinatorType: 1, CoordinatorKey: x.id, CoordinatorKeys: []string{x.id, "other"}})
	}
	t.check("describe a new id", 0, x.describe())
	for v := range int16(6) {
		t.check(fmt.Sprint("successor v", v), v, x.fresh().init(time.Minute))
	}
	x = x.plus(6)
	for _, timeout := range []time.Duration{-time.Millisecond, 0, 15*time.Minute + time.Millisecond} {
		t.check(fmt.Sprint("timeout ", timeout), 4, x.init(timeout))
	}
	t.check("fenced v3", 3, x.plus(-1).init(time.Minute))
	t.check("fenced v4", 4, x.plus(-1).init(time.Minute))
	t.check("future epoch", 4, x.plus(1).init(time.Minute))
	t.check("other producer", 4, x.otherProducer().init(time.Minute))
	t.check("id without an epoch", 4, txn{x.id, x.producer, -1}.init(time.Minute))
	t.check("recover", 4, x.init(15*time.Minute))
	t.check("recover again", 4, x.init(time.Minute))
	t.check("recover with an unknown id", 4, x.named(t.prefix+"unknown").init(time.Minute))

	x = x.plus(1)
	t.send(3, x.addPartitions(topic, 0))
	x, resp := t.initTxn(x, time.Minute)
	t.note("recover in a transaction", resp)
	t.send(3, x.addPartitions(topic, 0))
	_, resp = t.initTxn(x.fresh(), time.Minute)
	t.note("successor in a transaction", resp)
	t.check("zombie commits", 4, x.end(true))
	t.check("zombie aborts", 5, x.end(false))
	t.check("zombie recovers", 4, x.init(time.Minute))
}

func addToTxnCases(t *target) {
	topic, group, x := t.topic("t", 3), t.group("g"), t.newTxn("add")
	for v := range int16(6) {
		t.check(fmt.Sprint("partitions v", v), v, x.addPartitions(topic, 0, 1))
		t.check(fmt.Sprint("partitions, fenced v", v), v, x.plus(1).addPartitions(topic, 0))
	}
	t.check("describe", 0, x.describe())
	t.check("partition twice", 3, x.addPartitions(topic, 0, 0))
	t.check("no partitions", 3, x.addPartitions(topic))
	t.check("unknown partition", 3, x.addPartitions(topic, 2, 3, -1))
	t.check("unknown topic", 3, x.addPartitions("missing", 0))
	t.check("invalid topic", 3, x.addPartitions("a b", 0))
	t.check("partitions, other producer", 3, x.otherProducer().addPartitions(topic, 0))
	t.check("partitions, unknown id", 3, x.named("unknown").addPartitions(topic, 0))
	t.check("partitions, empty id", 3, x.named("").addPartitions(topic, 0))
	t.check("verify", 5, with(x.addPartitions(topic, 1, 2), func(r *kmsg.AddPartitionsToTxnRequest) { r.Transactions[0].VerifyOnly = true }))

	for v := range int16(5) {
		t.check(fmt.Sprint("offset before its group v", v), v, x.commitOffset(group, topic, 1))
	}
	for v := range int16(5) {
		t.check(fmt.Sprint("group v", v), v, x.addOffsets(group))
		t.check(fmt.Sprint("group, fenced v", v), v, x.plus(1).addOffsets(group))
	}
	t.check("group, other producer", 3, x.otherProducer().addOffsets(group))
	t.check("group, unknown id", 3, x.named("unknown").addOffsets(group))
	t.check("offset, other producer", 3, x.otherProducer().commitOffset(group, topic, 1))
	t.check("offset, fenced", 3, x.plus(1).commitOffset(group, topic, 1))
	for v := range int16(5) {
		t.check(fmt.Sprint("offset v", v), v, x.commitOffset(group, topic, 10+int64(v)))
	}
	t.check("offset of an unknown topic", 3, x.commitOffset(group, "missing", 1))
	t.check("offset of an unknown member", 3, with(x.commitOffset(group, topic, 1), func(r *kmsg.TxnOffsetCommitRequest) { r.MemberID, r.Generation = "m", 1 }))
	stable := with(committed(group, topic, 0), func(r *kmsg.OffsetFetchRequest) { r.RequireStable = true })
	t.check("pending offset", 7, stable)
	t.send(4, x.end(true))
	t.awaitTxn(x, "Complete")
	t.check("committed offset", 7, stable)

	t.check("offset v5 adds its group", 5, x.commitOffset(group, topic, 20))
	t.send(5, x.end(false))
	t.awaitTxn(x, "Complete")
	t.check("aborted offset", 7, stable)
	t.check("offset v5 after the end", 5, x.commitOffset(group, topic, 30))
}

func endTxnCases(t *target) {
	topic := t.topic("t", 1)
	slow, _ := t.initTxn(txn{id: t.prefix + "slow"}.fresh(), 500*time.Millisecond)
	t.send(3, slow.addPartitions(topic, 0))
	for _, v := range []int16{1, 4, 5} {
		for _, commit := range []bool{true, false} {
			n := fmt.Sprintf("v%d, commit=%t: ", v, commit)
			t.check(n+"without a transaction", v, t.newTxn(n+"empty").end(commit))
			x := t.newTxn(n)
			t.send(3, x.addPartitions(topic, 0))
			t.check(n+"future epoch", v, x.plus(1).end(commit))
			t.check(n+"other producer", v, x.otherProducer().end(commit))
			t.check(n+"unknown id", v, x.named("unknown").end(commit))
			t.check(n+"empty id", v, x.named("").end(commit))
			t.check(n+"end", v, x.end(commit))
			t.awaitTxn(x, "Complete")
			t.check(n+"describe", 0, x.describe())
			t.check(n+"repeated", v, x.end(commit))
			t.check(n+"reversed", v, x.end(!commit))
			t.check(n+"commit with the next epoch", v, x.plus(1).end(true))
			t.check(n+"abort with the next epoch", v, x.plus(1).end(false))
		}
	}
	t.awaitTxn(slow, "Complete")
	t.check("timed out: describe", 0, slow.describe())
	t.check("timed out: add", 3, slow.addPartitions(topic, 0))
	for _, v := range []int16{4, 5} {
		t.check(fmt.Sprint("timed out: commit v", v), v, slow.end(true))
		t.check(fmt.Sprint("timed out: abort v", v), v, slow.end(false))
	}
	t.check("timed out: recover", 4, slow.init(time.Minute))
}

func transactionSequenceCases(t *target) {
	topic, x := t.topic("t", 1), t.newTxn("sequences")
	const transactional = 0x10
	batch := t.batch(0, func(h header) {
		h.Attributes = transactional
		h.ProducerID, h.ProducerEpoch, h.FirstSequence = x.producer, x.epoch, 0
	}, values(1, 1)...)
	request := produce(topic, 0, batch)
	request.TransactionID = &x.id
	try := func(name string) {
		p := t.send(9, request).(*kmsg.ProduceResponse).Topics[0].Partitions[0]
		t.note(name, fmt.Sprint(errorName(p.ErrorCode), p.BaseOffset))
	}
	t.send(3, x.addPartitions(topic, 0))
	try("first")
	try("duplicate")
	t.send(4, x.end(false))
	t.awaitTxn(x, "Complete")
	t.send(3, x.addPartitions(topic, 0))
	try("duplicate of an aborted batch")
}

func transactionAdminCases(t *target) {
	topic, idle, open := t.topic("t", 1), t.newTxn("idle"), t.newTxn("open")
	open, _ = t.initTxn(open, time.Minute)
	t.send(3, open.addPartitions(topic, 0))
	t.send(9, with(produce(topic, 0, t.batch(0, func(b *kmsg.RecordBatch) {
		b.Attributes, b.ProducerID, b.ProducerEpoch, b.FirstSequence = 0x10, open.producer, open.epoch, 0
	}, record("k", "v"))), func(r *kmsg.ProduceRequest) { r.TransactionID = &open.id }))
	list := func(name string, version int16, req kmsg.ListTransactionsRequest) {
		resp := t.send(version, &req).(*kmsg.ListTransactionsResponse)
		resp.TransactionStates = slices.DeleteFunc(resp.TransactionStates, func(s kmsg.ListTransactionsResponseTransactionState) bool {
			return !strings.HasPrefix(s.TransactionalID, t.prefix) // of another suite
		})
		t.note(name, resp)
	}
	list("list v0", 0, kmsg.ListTransactionsRequest{})
	list("list v1", 1, kmsg.ListTransactionsRequest{DurationFilterMillis: -1})
	for _, pattern := range []string{".*open", "open", "", "("} {
		list(fmt.Sprintf("list by the pattern %q", pattern), 2, kmsg.ListTransactionsRequest{DurationFilterMillis: -1, TransactionalIDPattern: &pattern})
	}
	list("list by state", 0, kmsg.ListTransactionsRequest{StateFilters: []string{"Ongoing", "Dead", "empty"}})
	list("list by an unknown state", 0, kmsg.ListTransactionsRequest{StateFilters: []string{"Open"}})
	list("list by producer", 0, kmsg.ListTransactionsRequest{ProducerIDFilters: []int64{idle.producer, -5}})
	list("list by duration", 1, kmsg.ListTransactionsRequest{DurationFilterMillis: 3_600_000})
	t.check("describe", 0, &kmsg.DescribeTransactionsRequest{TransactionalIDs: []string{idle.id, open.id, "unknown", ""}})
	broker := fmt.Sprint(t.send(9, metadata()).(*kmsg.MetadataResponse).Brokers[0].NodeID)
	for _, name := range []string{"transaction.max.timeout.ms", "transactional.id.expiration.ms"} {
		t.note(name, t.send(4, describeConfigs(kmsg.ConfigResourceTypeBroker, broker, name)).(*kmsg.DescribeConfigsResponse).Resources[0].Configs[0].Value)
	}

	stableOffset := with(listOffsets(topic, 0, -1), func(r *kmsg.ListOffsetsRequest) { r.IsolationLevel = 1 })
	t.check("stable offset before the abort", 7, stableOffset)
	t.check("abort in an unknown topic", 1, open.abortAt("missing"))
	t.check("abort with an earlier epoch", 1, open.plus(-1).abortAt(topic))
	t.check("abort", 1, open.abortAt(topic))
	t.check("stable offset after the abort", 7, stableOffset)
}

// transactionACLCases grant the user app one permission after another.
func transactionACLCases(t *target) {
	everything := &kmsg.DeleteACLsRequest{Filters: []kmsg.DeleteACLsRequestFilter{{ResourceType: 1, ResourcePatternType: 1, Operation: 1, PermissionType: 1}}}
	topic, group, x := t.topic("t", 1), t.group("g"), t.newTxn("acl")
	t.send(3, everything)
	defer t.send(3, everything)
	for _, grant := range []*kmsg.CreateACLsRequest{
		acl(kmsg.ACLResourceTypeTopic, "other", kmsg.ACLOperationWrite),
		acl(kmsg.ACLResourceTypeTransactionalId, x.id, kmsg.ACLOperationDescribe),
		acl(kmsg.ACLResourceTypeTransactionalId, x.id, kmsg.ACLOperationWrite),
		acl(kmsg.ACLResourceTypeGroup, group, kmsg.ACLOperationRead),
		acl(kmsg.ACLResourceTypeTopic, topic, kmsg.ACLOperationAll),
	} {
		n := fmt.Sprint(grant.Creations[0].ResourceType, " ", grant.Creations[0].Operation, ": ")
		t.send(3, grant)
		time.Sleep(time.Second)
		x, _ = t.initTxn(x.fresh(), time.Minute)
		t.user = "app"
		t.check(n+"find", 4, &kmsg.FindCoordinatorRequest{CoordinatorType: 1, CoordinatorKeys: []string{x.id}})
		t.check(n+"list", 0, &kmsg.ListTransactionsRequest{})
		t.check(n+"describe", 0, x.describe())
		t.check(n+"partitions", 3, x.addPartitions(topic, 0))
		t.check(n+"group", 3, x.addOffsets(group))
		t.check(n+"offset", 3, x.commitOffset(group, topic, 1))
		t.check(n+"markers", 1, x.abortAt(topic))
		t.check(n+"end", 3, x.end(false))
		t.check(n+"init", 4, x.init(0))
		t.user = "admin"
	}
}
