package restore

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/google/uuid"
	"github.com/skeinmq/skein/internal/archive/backup/cut"
	"github.com/skeinmq/skein/internal/archive/objectstore"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/recordbatch"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/metadata/registry/subjects"
	"github.com/skeinmq/skein/internal/metadata/schema"
)

// Scan counts the records that NewPlan reads to find their schema ids. It is safe for concurrent use.
type Scan struct{ offsets, total, bytes atomic.Int64 }

// Progress returns the offsets and bytes read so far. TotalOffsets is 0 unless the scan has begun.
func (s *Scan) Progress() Progress {
	return Progress{Offsets: s.offsets.Load(), TotalOffsets: s.total.Load(), Bytes: s.bytes.Load()}
}

// usedSchemas returns the ids among candidates that the records of the pending topics use, in
// ascending order. It reads all those records, unless there are no candidates.
func (p *Plan) usedSchemas(ctx context.Context, store objectstore.Store, candidates map[subjects.ScopedID]core.SchemaVersion) ([]subjects.ScopedID, error) {
	if len(candidates) == 0 {
		return nil, nil
	}
	byID, byGUID := map[int32][]subjects.ScopedID{}, map[uuid.UUID][]subjects.ScopedID{}
	for id, v := range candidates {
		byID[v.ID] = append(byID[v.ID], id) // a record does not name its context
		if guid, err := uuid.Parse(v.EffectiveGUID()); err == nil && guid != uuid.Nil {
			byGUID[guid] = append(byGUID[guid], id)
		}
	}
	var logs []cut.Log
	topics := map[uuid.UUID]*Topic{}
	for _, t := range p.pending() {
		logs = append(logs, t.Logs...)
		topics[uuid.MustParse(t.ID)] = t // addTopics has checked it
		p.scan.total.Add(t.Offsets())
	}
	var mu sync.Mutex
	used := map[subjects.ScopedID]bool{}
	err := each(ctx, logs, func(ctx context.Context, l cut.Log) error {
		var decoder recordbatch.Decoder
		found := map[subjects.ScopedID]bool{}
		note := func(data, header []byte) {
			frame, _ := schema.ParseFrame(data, header)
			for _, id := range byID[frame.Ref.ID] {
				found[id] = true
			}
			for _, id := range byGUID[frame.Ref.GUID] {
				found[id] = true
			}
		}
		reached := l.Start
		advance := func(to topology.Offset) {
			p.scan.offsets.Add(topics[l.Topic].offsetsIn(l, reached, to))
			reached = to
		}
		err := cut.Salvage(ctx, store, l, l.Start, func(header recordbatch.Header, batch []byte) error {
			advance(min(header.Next(), l.End))
			p.scan.bytes.Add(int64(header.Size()))
			records, err := decoder.Decode(batch)
			for _, r := range records {
				var keyHeader, valueHeader []byte
				for _, h := range r.Headers {
					switch h.Key {
					case schema.KeyHeader:
						keyHeader = h.Value
					case schema.ValueHeader:
						valueHeader = h.Value
					}
				}
				note(r.Key, keyHeader)
				note(r.Value, valueHeader)
			}
			return err
		}, func(cut.Hole) error { return nil }) // the run reports it
		if err == nil {
			advance(l.End) // the last offsets may hold no records
		}
		mu.Lock()
		defer mu.Unlock()
		maps.Copy(used, found)
		return err
	})
	return slices.SortedFunc(maps.Keys(used), func(a, b subjects.ScopedID) int {
		return cmp.Or(cmp.Compare(a.ID, b.ID), cmp.Compare(a.Context, b.Context))
	}), err
}
