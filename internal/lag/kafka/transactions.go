package kafka

import (
	"bytes"
	"cmp"
	"maps"
	"slices"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// transactions resolves the transactional commits in one partition of the offsets topic.
//
// A read_committed fetch stops at the oldest open transaction, which would hide the commits of all
// other groups in the partition. The monitor reads uncommitted instead and does what Kafka's group
// coordinator does: plain records apply at once, transactional records apply at their commit
// marker, and for each key the record with the highest offset wins.
type transactions struct {
	// next is the first offset not processed yet. After a restart, earlier records are read again
	// only to rebuild open.
	next int64
	open map[int64]map[string]*kgo.Record // by producer ID, then record key
}

// resolve consumes consecutive records and returns those that take effect, in order.
func (t *transactions) resolve(records []*kgo.Record) (effective []*kgo.Record) {
	for _, r := range records {
		var decided []*kgo.Record
		switch {
		case r.Attrs.IsControl():
			decided = t.finish(r)
		case r.Attrs.IsTransactional():
			if t.open[r.ProducerID] == nil {
				t.open[r.ProducerID] = map[string]*kgo.Record{}
			}
			// Copy the record, which would otherwise pin the whole fetch response.
			t.open[r.ProducerID][string(r.Key)] = &kgo.Record{
				Key: bytes.Clone(r.Key), Value: bytes.Clone(r.Value), Offset: r.Offset, Timestamp: r.Timestamp,
			}
		default:
			decided = []*kgo.Record{r}
		}
		for _, d := range decided {
			t.supersede(d)
		}
		if r.Offset >= t.next {
			effective, t.next = append(effective, decided...), r.Offset+1
		}
	}
	return effective
}

// finish ends the transaction of a marker, and returns its records if it committed.
func (t *transactions) finish(marker *kgo.Record) []*kgo.Record {
	records := t.open[marker.ProducerID]
	delete(t.open, marker.ProducerID)
	var key kmsg.ControlRecordKey
	if key.ReadFrom(marker.Key) != nil || key.Type != kmsg.ControlRecordKeyTypeCommit {
		return nil
	}
	return slices.SortedFunc(maps.Values(records), func(a, b *kgo.Record) int { return cmp.Compare(a.Offset, b.Offset) })
}

// supersede drops the undecided records that r overrides.
func (t *transactions) supersede(r *kgo.Record) {
	for _, records := range t.open {
		if old := records[string(r.Key)]; old != nil && old.Offset < r.Offset {
			delete(records, string(r.Key))
		}
	}
}

// oldest returns the offset of the oldest undecided record, or limit if that is lower.
func (t *transactions) oldest(limit int64) int64 {
	for _, records := range t.open {
		for _, r := range records {
			limit = min(limit, r.Offset)
		}
	}
	return limit
}
