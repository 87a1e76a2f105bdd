package ownership

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/rs/zerolog"
	"github.com/skeinmq/skein/internal/base/stopwatch"
	"github.com/skeinmq/skein/internal/base/wait"
	"github.com/skeinmq/skein/internal/core/topology"
)

// persistRetry is the pause between attempts to write to a full disk.
const persistRetry = 100 * time.Millisecond

// writer stores one change at a time, outside the goroutine that runs the Machine.
type writer struct {
	ledger  Ledger
	log     zerolog.Logger
	metrics *metrics
	running stopwatch.Stopwatch
}

type writeResult struct {
	took time.Duration // without the wait for free space
	err  error
}

// persist returns once the change is durable (O5). A full disk has written nothing, so persist waits
// for space: the broker casts no vote meanwhile, but keeps serving reads and applying deletions.
func (w *writer) persist(ctx context.Context, p Persist) writeResult {
	var warned time.Time
	for {
		result := w.write(p)
		if !errors.Is(result.err, topology.ErrDiskFull) {
			return result
		}
		if time.Since(warned) >= warnInterval {
			warned = time.Now()
			w.log.Error().Err(result.err).Msg("no disk space for promises and decisions; this broker cannot vote until space is freed")
		}
		if !wait.Sleep(ctx, persistRetry) {
			return writeResult{err: errStopped}
		}
	}
}

func (w *writer) write(p Persist) writeResult {
	w.running.Start()
	err := w.ledger.Update(true, func(put func(key, value []byte), del func(key []byte)) {
		for _, k := range p.Dels {
			del(k)
		}
		for _, kv := range p.Puts {
			put(kv.Key, kv.Value)
		}
	})
	took := w.running.Stop()
	w.metrics.persists.Observe(took.Seconds())
	if err != nil {
		return writeResult{err: fmt.Errorf("persist promises and decisions: %w", err)}
	}
	return writeResult{took: took}
}
