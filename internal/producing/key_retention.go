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
func (p *Producer) SaveKeys(t *topology.Topic, partition topology.Partition, start topology.Offset) topology.Offset {
	if p.cfg.FeatureLevel() < topology.Level3 { // there are no snapshots
		return start
	}
	co, log := p.cfg.Coalescer, t.Log(partition)
	recent, err := co.cfg.Logs.OffsetForTime(log, co.cfg.Now().Add(-p.keys.Window()))
	if errors.Is(err, anycopy.ErrGap) { // the records exist, and may have keys
		return 0
	}
	if err != nil || recent >= start { // a log that cannot be read must still expire
		return start
	}
	route, ok := co.cfg.Router.Route(t.PartitionToken(partition))
	if !ok || !route.Here {
		return recent
	}

	ctx, cancel := context.WithTimeout(context.Background(), keyLoadSlice)
	defer cancel()
	generation := route.Generation.Version
	allowed := p.keys.FirstUnsaved(ctx, log, generation, recent, start)
	allowed = co.sequences.FirstUnsaved(log, generation, recent, allowed)
	if allowed < start {
		co.SaveProducers(log, generation, math.MaxInt64) // even if the last snapshot is recent, since it lacks keys
	}
	return allowed
}
