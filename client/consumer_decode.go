package client

import (
	"encoding/json"
	"fmt"
)

// parseDecodedItems returns the items of a poll with ConsumerConfig.Decode, whose response is JSON.
func parseDecodedItems(body []byte) ([]item, error) {
	var runs []struct {
		Topic      string
		Partition  int32
		Generation uint32
		Deliveries int // 0 unless it is a retry
		Records    []decodedJSON
	}
	if err := json.Unmarshal(body, &runs); err != nil {
		return nil, fmt.Errorf("%w: %w", errItem, err)
	}
	var items []item
	for _, run := range runs {
		if len(run.Records) == 0 {
			continue
		}
		next := item{topic: []byte(run.Topic), partition: run.Partition, first: run.Records[0].Offset, deliveries: max(1, run.Deliveries)}
		if len(items) == 0 || !items[len(items)-1].isContinuedBy(&next) {
			items = append(items, next)
		}
		it := &items[len(items)-1]
		for i := range run.Records {
			r, err := run.Records[i].record()
			if err != nil {
				return nil, fmt.Errorf("%w: %w", errItem, err)
			}
			r.Generation = run.Generation
			it.decoded = append(it.decoded, r)
			it.next = r.Offset + 1
		}
	}
	return items, nil
}

// isContinuedBy reports whether next has later records of the same partition, and neither is a retry.
func (it *item) isContinuedBy(next *item) bool {
	samePartition := it.partition == next.partition && string(it.topic) == string(next.topic)
	return samePartition && it.deliveries == 1 && next.deliveries == 1 && it.next <= next.first
}
