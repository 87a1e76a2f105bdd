package producing

import (
	"context"
	"errors"
	"math"
	"time"

	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/data/anycopy"
)

// keyLoadSlice is how long retention waits for the keys of one log. Its next pass continues the load.
const keyLoadSlice = 200 * time.Millisecond

// SaveKeys is called before retention deletes the records of a partition below start. It returns how far
// that can go while a new leader still finds all idempotency keys, and saves a snapshot for the rest in
// the background. Keeping the records instead would stretch a short retention to the idempotency window.
//
// loaded is false while this broker has yet to read those keys, so that a deletion would lose them at once.
func (p *Producer) SaveKeys(t *topology.Topic, partition topology.Partition, start topology.Offset) (allowed topology.Offset, loaded bool) {
	co, log := p.cfg.Coalescer, t.Log(partition)
	recent, err := co.cfg.Logs.OffsetForTime(log, co.cfg.Now().Add(-p.keys.Window()))
	if errors.Is(err, anycopy.ErrGap) && recent < start { // the records from there on exist, and may have keys
		return recent, false
	}
	if err != nil || recent >= start { // a log that cannot be read must still expire
		return start, true
	}
	route, ok := co.cfg.Router.Route(t.PartitionToken(partition))
	if !ok || !route.Here {
		return recent, false
	}

	ctx, cancel := context.WithTimeout(context.Background(), keyLoadSlice)
	defer cancel()
	generation := route.Generation.Version
	firstKey, keysErr := p.keys.FirstUnsaved(ctx, log, generation, recent, start)
	firstBatch, batchesErr := co.sequences.FirstUnsaved(ctx, log, generation, recent, start)
	if keysErr != nil || batchesErr != nil {
		return recent, false
	}
	allowed = min(firstKey, firstBatch)
	if allowed < start {
		co.SaveProducers(log, generation, math.MaxInt64) // even if the last snapshot is recent, since it lacks keys
	}
	return allowed, true
}
