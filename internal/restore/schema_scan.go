package restore

import (
	"context"
	"maps"
	"slices"
	"sync"

	"github.com/google/uuid"
	"github.com/skeinmq/skein/internal/backup/cut"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/objectstore"
	"github.com/skeinmq/skein/internal/recordbatch"
	"github.com/skeinmq/skein/internal/schema"
)

// usedSchemas returns the ids among candidates that the records of the pending topics use, in
// ascending order. It reads all those records, unless there are no candidates.
func (p *Plan) usedSchemas(ctx context.Context, store objectstore.Store, candidates map[int32]core.SchemaVersion) ([]int32, error) {
	if len(candidates) == 0 {
		return nil, nil
	}
	byGUID := map[uuid.UUID][]int32{}
	for id, v := range candidates {
		if guid, err := uuid.Parse(v.EffectiveGUID()); err == nil && guid != uuid.Nil {
			byGUID[guid] = append(byGUID[guid], id)
		}
	}
	var logs []cut.Log
	for _, t := range p.Topics {
		if t.pending() {
			logs = append(logs, t.Logs...)
		}
	}
	var mu sync.Mutex
	used := map[int32]bool{}
	err := each(ctx, logs, func(ctx context.Context, l cut.Log) error {
		var decoder recordbatch.Decoder
		found := map[int32]bool{}
		note := func(data, header []byte) {
			frame, _ := schema.ParseFrame(data, header)
			if _, ok := candidates[frame.Ref.ID]; ok {
				found[frame.Ref.ID] = true
			}
			for _, id := range byGUID[frame.Ref.GUID] {
				found[id] = true
			}
		}
		err := cut.Read(ctx, store, l, l.Start, func(_ recordbatch.Header, batch []byte) error {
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
		})
		mu.Lock()
		defer mu.Unlock()
		maps.Copy(used, found)
		return err
	})
	return slices.Sorted(maps.Keys(used)), err
}
