//go:build kafka

package kafkadiff

import (
	"fmt"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// noteIsolation compares what each isolation level shows of partition 0. Kafka lists aborted
// transactions and Skein removes their batches, so records are compared after a client's filter.
func (t *target) noteIsolation(name, topic string, offsets ...int64) {
	for level, isolation := range []kgo.IsolationLevel{kgo.ReadUncommitted(), kgo.ReadCommitted()} {
		name := fmt.Sprintf("%s, isolation %d: ", name, level)
		for _, timestamp := range []int64{-2, -1, 0} {
			t.check(fmt.Sprint(name, "timestamp ", timestamp), 7, with(listOffsets(topic, 0, timestamp), func(r *kmsg.ListOffsetsRequest) { r.IsolationLevel = int8(level) }))
		}
		for _, offset := range offsets {
			req := with(fetch(topic, offset), func(r *kmsg.FetchRequest) { r.IsolationLevel = int8(level) })
			p := t.send(12, req).(*kmsg.FetchResponse).Topics[0].Partitions[0]
			got, next := kgo.ProcessFetchPartition(kgo.ProcessFetchPartitionOpts{Offset: offset, IsolationLevel: isolation}, &p, kgo.DefaultDecompressor(), nil)
			seen := struct {
				ErrorCode                   int16
				HighWatermark, Stable, Next int64
				Offsets                     []int64
			}{p.ErrorCode, p.HighWatermark, p.LastStableOffset, next, nil}
			for _, r := range got.Records {
				seen.Offsets = append(seen.Offsets, r.Offset)
			}
			t.note(fmt.Sprint(name, "fetch at ", offset), seen)
		}
	}
}

func txnReadCases(t *target) {
	topic, a, b := t.topic("t", 1), t.newTxn("a"), t.newTxn("b")
	write := func(x txn, sequence int32) {
		t.send(3, x.addPartitions(topic, 0))
		t.send(9, t.txnProduce(x, topic, sequence))
	}
	end := func(x txn, commit bool) {
		t.send(3, x.end(commit))
		t.awaitTxn(x, "Complete")
	}
	write(a, 0)
	t.noteIsolation("open", topic, 0, 1)
	t.check("open, isolation 1: highest timestamp", 7, with(listOffsets(topic, 0, -3), func(r *kmsg.ListOffsetsRequest) { r.IsolationLevel = 1 }))
	write(b, 0)
	end(a, false)
	t.noteIsolation("aborted before an open one", topic, 0, 1, 2, 3, 4)
	write(a, 1)
	end(b, true)
	end(a, true)
	write(b, 1)
	end(b, false)
	t.noteIsolation("aborted tail", topic, 0, 3, 6, 8)
}
