//go:build kafka

package kafkadiff

import (
	"fmt"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// txnProduce returns a request with one transactional record for partition 0.
func (t *target) txnProduce(x txn, topic string, sequence int32) *kmsg.ProduceRequest {
	req := produce(topic, 0, t.batch(0, func(b *kmsg.RecordBatch) {
		b.Attributes, b.ProducerID, b.ProducerEpoch, b.FirstSequence = 0x10, x.producer, x.epoch, sequence
	}, record("k", "v")))
	req.TransactionID = &x.id
	return req
}

// noteLog compares the records and markers of partition 0, without the markers' timestamps.
func (t *target) noteLog(name, topic string) {
	var log struct{ Records []string }
	for _, r := range t.read(topic, 0) {
		log.Records = append(log.Records, fmt.Sprintf("%d:%x=%x", r.OffsetDelta, r.Key, r.Value))
	}
	t.note(name, log)
}

func txnProduceCases(t *target) {
	for _, v := range []int16{3, 9, 11} {
		n := fmt.Sprintf("v%d: ", v)
		topic, x := t.topic(fmt.Sprint("v", v), 1), t.newTxn(n)
		t.check(n+"before the partition is added", v, t.txnProduce(x, topic, 0))
		t.send(3, x.addPartitions(topic, 0))
		t.check(n+"other producer", v, t.txnProduce(x.otherProducer(), topic, 0))
		t.check(n+"unknown id", v, t.txnProduce(x.named("unknown"), topic, 0))
		t.check(n+"no id", v, with(t.txnProduce(x, topic, 0), func(r *kmsg.ProduceRequest) { r.TransactionID = nil }))
		t.check(n+"future epoch", v, t.txnProduce(x.plus(1), topic, 0))
		t.check(n+"first", v, t.txnProduce(x, topic, 0))
		t.note(n+"repeated", t.outcome(t.txnProduce(x, topic, 0)))
		t.note(n+"gap", t.outcome(t.txnProduce(x, topic, 5)))
		t.check(n+"second", v, t.txnProduce(x, topic, 1))
		t.check(n+"producers while open", 0, describeProducers(topic, 0))
		t.send(3, x.end(true))
		t.awaitTxn(x, "Complete")
		t.check(n+"after the commit", v, t.txnProduce(x, topic, 2))
		t.send(3, x.addPartitions(topic, 0))
		t.check(n+"next transaction", v, t.txnProduce(x, topic, 2))
		successor, _ := t.initTxn(x.fresh(), time.Minute)
		t.check(n+"fenced", v, t.txnProduce(x, topic, 3))
		t.send(3, successor.addPartitions(topic, 0))
		t.check(n+"successor", v, t.txnProduce(successor, topic, 0))
		t.noteLog(n+"log", topic)
	}

	topic, x := t.topic("v12", 1), t.newTxn("v12")
	t.check("v12: other producer", 12, t.txnProduce(x.otherProducer(), topic, 0))
	t.check("v12: future epoch", 12, t.txnProduce(x.plus(1), topic, 0))
	t.check("v12: unknown topic", 12, t.txnProduce(x, "missing", 0))
	t.check("v12: adds the partition", 12, t.txnProduce(x, topic, 0))
	t.check("v12: transaction", 0, x.describe())
	t.send(5, x.end(false))
	t.awaitTxn(x, "Complete")
	t.check("v12: previous epoch", 12, t.txnProduce(x, topic, 1))
	t.check("v12: next epoch", 12, t.txnProduce(x.plus(1), topic, 0))
	t.send(5, x.plus(1).end(true))
	t.awaitTxn(x, "Complete")
	t.noteLog("v12: log", topic)
	t.check("v12: producers after the commit", 0, describeProducers(topic, 0))
}
