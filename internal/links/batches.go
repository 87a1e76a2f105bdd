package links

import (
	"cmp"
	"encoding/binary"
	"fmt"
	"slices"

	"github.com/skeinmq/skein/internal/core/recordbatch"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

type abortedTransaction = kmsg.FetchResponseTopicPartitionAbortedTransaction

// aborts follows the aborted transactions through the batches of one response, as consumers do.
type aborts struct {
	ahead []abortedTransaction // by first offset
	open  map[int64]bool       // by producer ID
}

func newAborts(list []abortedTransaction) *aborts {
	slices.SortFunc(list, func(a, b abortedTransaction) int { return cmp.Compare(a.FirstOffset, b.FirstOffset) })
	return &aborts{list, map[int64]bool{}}
}

// drops reports whether the next batch is aborted or a marker (M4).
func (a *aborts) drops(h recordbatch.Header) bool {
	for ; len(a.ahead) > 0 && topology.Offset(a.ahead[0].FirstOffset) < h.Next(); a.ahead = a.ahead[1:] {
		a.open[a.ahead[0].ProducerID] = true
	}
	if !h.Control() {
		return h.Transactional() && a.open[h.ProducerID]
	}
	// An aborted transaction ends at its producer's next marker, also one that compaction has emptied.
	delete(a.open, h.ProducerID)
	return true
}

// upgradeFormat returns the batches of a response. If it starts with messages from before Kafka 0.11,
// the result has new batches with those from the given offset on.
func upgradeFormat(r *kmsg.FetchResponseTopicPartition, from topology.Offset) ([]byte, error) {
	const lengthAt, magicAt = 8, 16
	all, n := r.RecordBatches, 0
	isOld := len(all) > magicAt && all[magicAt] < 2
	// The formats are not mixed, so the next fetch starts where the other one begins.
	for n+magicAt < len(all) && (all[n+magicAt] < 2) == isOld {
		n += lengthAt + 4 + int(binary.BigEndian.Uint32(all[n+lengthAt:]))
	}
	if all = all[:min(n, len(all))]; !isOld {
		return all, nil
	}
	old := *r
	old.RecordBatches, old.AbortedTransactions = all, nil
	decoded, _ := kgo.ProcessFetchPartition(kgo.ProcessFetchPartitionOpts{Offset: int64(from)}, &old, kgo.DefaultDecompressor(), nil)
	if decoded.Err != nil {
		return nil, fmt.Errorf("decode the source's messages at offset %d: %w", from, decoded.Err)
	}
	var out []byte
	for chunk := range slices.Chunk(decoded.Records, 1000) {
		var records []recordbatch.Record
		h := recordbatch.Header{MaxTimestamp: -1}
		for _, m := range chunk {
			timestamp := int64(-1)
			if m.Attrs.TimestampType() >= 0 {
				timestamp = m.Timestamp.UnixMilli()
			}
			records = append(records, recordbatch.Record{Offset: topology.Offset(m.Offset), Timestamp: timestamp, Key: m.Key, Value: m.Value})
			h.MaxTimestamp = max(h.MaxTimestamp, timestamp)
		}
		h.BaseTimestamp = records[0].Timestamp
		out, _ = new(recordbatch.Builder).Rebuild(out, h.Covering(records[0].Offset, records[len(records)-1].Offset+1), records)
	}
	return out, nil
}
