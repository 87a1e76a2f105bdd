package importing

import (
	"context"
	"errors"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/recordbatch"
	"github.com/skeinmq/skein/internal/core/topology"
)

// timedLog keeps the append time of each batch.
type timedLog struct {
	inheritedLog
	times []int64
}

func (l *timedLog) Import(_ context.Context, list []core.Import) {
	for rest := list[0].Batches; len(rest) > 0; {
		h, _ := recordbatch.ParseHeader(rest)
		l.times = append(l.times, h.AppendTime())
		rest = rest[h.Size():]
	}
}

// Retention removes a hole by its time, and a consumer that waits before it is then out of range.
func TestHolesExpireWithTheirRecords(t *testing.T) {
	type step func(*Partition) error
	addKafka := func(p *Partition, batch []byte) error {
		h, err := recordbatch.Check(batch)
		return errors.Join(err, p.AddKafka(h, batch))
	}
	dropped := func(timestamp int64) step {
		return func(p *Partition) error {
			return p.Drop(recordbatch.Header{MaxTimestamp: timestamp}.Covering(p.Next(), p.Next()+1))
		}
	}
	empty := func(add func(*Partition, []byte) error, timestamp int64) step {
		return func(p *Partition) error { return add(p, recordbatch.AppendHole(nil, p.Next(), p.Next()+1, timestamp)) }
	}
	record := func(add func(*Partition, []byte) error, timestamp int64) step {
		return func(p *Partition) error {
			var b recordbatch.Builder
			b.Reset(timestamp)
			b.Append(&recordbatch.Record{Timestamp: timestamp})
			batch := b.Seal(nil)
			recordbatch.SetPosition(batch, p.Next(), 1)
			return add(p, batch)
		}
	}
	add := (*Partition).Add
	synctest.Test(t, func(t *testing.T) {
		now := time.Now().UnixMilli()
		for name, c := range map[string]struct {
			steps []step
			want  []int64
		}{
			"before a record":          {[]step{dropped(5), dropped(now), record(addKafka, 70)}, []int64{70, 70}},
			"before a stored record":   {[]step{empty(add, 0), record(add, 70)}, []int64{70, 70}},
			"between records":          {[]step{record(addKafka, 5), dropped(6), record(addKafka, 70)}, []int64{5, 70, 70}},
			"after a record":           {[]step{record(addKafka, 5), dropped(9), dropped(7)}, []int64{5, 9}},
			"older than its record":    {[]step{record(addKafka, 5), dropped(3)}, []int64{5, 5}},
			"without a time":           {[]step{dropped(-1)}, []int64{now}},
			"from the future":          {[]step{dropped(now + 1)}, []int64{now}},
			"emptied by compaction":    {[]step{empty(addKafka, 9)}, []int64{9}},
			"stored as an empty batch": {[]step{empty(add, 9)}, []int64{9}},
		} {
			log := new(timedLog)
			im := New(log)
			p, err := im.Open(topology.Topic{Partitions: 1}, 0)
			for _, step := range c.steps {
				err = errors.Join(err, step(p))
			}
			err = errors.Join(err, im.Flush(t.Context(), p))
			if err != nil || !slices.Equal(log.times, c.want) {
				t.Errorf("a hole %s: the batches have the times %v, want %v: %v", name, log.times, c.want, err)
			}
		}
	})
}
