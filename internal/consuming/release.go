package consuming

import (
	"cmp"

	"github.com/skeinmq/skein/internal/core"
)

// releaseFrom gives back the delivered records of each partition from an offset on, as if they had
// never been delivered. Earlier records and retries stay open. A member can thus end a handover
// without processing what it has prefetched, and without disturbing its other partitions (D7).
//
// It fails with core.ErrRevoked if a concurrent poll is delivering more of a partition. The caller
// holds group.mu.
func (ses *session) releaseFrom(list []core.PartitionOffset) (err error) {
	runs := map[topicPartition][]*delivery{}
	for _, a := range ses.responses() {
		for i := range a.deliveries {
			d := &a.deliveries[i]
			if d.retry == nil {
				name := topicPartition{d.sub.name, d.partition}
				runs[name] = append(runs[name], d)
			}
		}
	}
	for _, from := range list {
		open := runs[topicPartition{from.Topic, from.Partition}]
		if len(open) > 0 {
			err = cmp.Or(err, shortenRuns(open, from))
		}
	}
	return err
}

// shortenRuns ends the open runs of one partition, oldest first, at an offset.
func shortenRuns(runs []*delivery, from core.PartitionOffset) error {
	newest := runs[len(runs)-1]
	sub, c := newest.sub, newest.cursor
	end := max(from.Offset, c.committed)
	if newest.isCurrent() && end < c.next {
		if newest.to != c.next {
			return core.ErrRevoked // an ack of that poll would skip the released records
		}
		sub.moveTo(from.Partition, c, end)
		sub.feed.set(from.Partition)
		sub.wakeOwner(from.Partition, nil)
	}
	for _, d := range runs {
		d.to = min(d.to, end)
		d.shortened = true
	}
	return nil
}
