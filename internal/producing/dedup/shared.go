package dedup

import (
	"context"
	"encoding/binary"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/skeinmq/skein/internal/base/fair"
	"github.com/skeinmq/skein/internal/base/metric"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/recordbatch"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/data/anycopy"
)

// A shared key is the deduplication id of a FIFO message (P17). Unlike an ordinary key, it is
// never forgotten before its window ends, so its memory is bounded by throttling:
//
//  1. All partitions that a broker leads use one pool. A new key is charged to the principal that
//     writes it, and is rejected if that principal has used its share. A duplicate costs nothing.
//  2. A new leader must load every key of the window, although another broker admitted them. It
//     charges them by the same rule. Those that do not fit go to an overflow of the pool's size, so
//     that inherited keys do not take the reserve of lighter principals.
//  3. While both are full, a load that needs the overflow pauses, and its partition rejects all
//     shared keys. That ends within the window.
//
// Evicting whole partitions and reloading them on demand would need no throttling, but each message
// could then cost a scan of five minutes of log.

const (
	// sharedKeyBytes is the memory that a key counts for. See sharedIndex.
	sharedKeyBytes = 64

	// sharedScanWindow is the age of the oldest batch that may hold an unexpired key. A batch can be
	// slightly older than the keys that joined it.
	sharedScanWindow = core.SharedKeyWindow + time.Second
)

// SharedKeysConfig configures NewSharedKeys. Logs and MemoryBytes are required.
type SharedKeysConfig struct {
	Logs        LogReader
	MemoryBytes int64 // the limit of the pool

	Now        func() time.Time
	Registerer prometheus.Registerer
}

// NewSharedKeys returns a Keys for marks that have Shared set.
func NewSharedKeys(cfg SharedKeysConfig) *Keys {
	limit := cfg.MemoryBytes / sharedKeyBytes
	budget := &sharedBudget{pool: fair.NewPool("deduplication_ids", limit)}
	budget.pool.Register(cfg.Registerer)
	budget.pauses = fair.RegisterMetrics(cfg.Registerer, "inherited_deduplication_ids", limit, budget.overflow.Load)

	d := newKeys(KeysConfig{Logs: cfg.Logs, Window: core.SharedKeyWindow, Now: cfg.Now, Shared: true})
	d.scanWindow = sharedScanWindow
	d.budget = budget
	d.newIndex = func() keyIndex { return newSharedIndex(budget) }
	d.loads = metric.With(cfg.Registerer).Counter("skein_produce_deduplication_loads_total", "Times the FIFO deduplication ids of a partition were read from its log.")
	return d
}

// sharedBudget counts the shared keys of all partitions.
type sharedBudget struct {
	pool     *fair.Pool
	overflow atomic.Int64 // loaded keys that did not fit into the pool
	pauses   prometheus.Counter
}

// accountOf returns the name of a Mark.Owner in the pool.
func accountOf(owner uint32) string {
	var name [4]byte
	binary.BigEndian.PutUint32(name[:], owner)
	return string(name[:])
}

// checkOverflow returns topology.ErrBusy if both the pool and the overflow are full.
func (b *sharedBudget) checkOverflow() error {
	if b.pool.Used() < b.pool.Limit() || b.overflow.Load() < b.pool.Limit() {
		return nil
	}
	b.pauses.Inc()
	return fmt.Errorf("%w: the partition's deduplication ids cannot be loaded until others expire", topology.ErrBusy)
}

// FirstSharedKey returns the offset of the first batch below end that may hold an unexpired shared
// key, or end if there is none. A new leader needs the log from there on. Records that cannot be read
// count as such a batch.
func FirstSharedKey(logs LogReader, log topology.LogID, end topology.Offset, now time.Time) topology.Offset {
	at, err := logs.OffsetForTime(log, now.Add(-sharedScanWindow))
	if err != nil {
		return 0
	}
	committed := max(end, logs.Info(log).HighWatermark) // end may lie within a batch
	var buf []byte
	var decoder recordbatch.Decoder
	scan := keyScan{partial: map[Digest]Entry{}}
	for at < end {
		var res anycopy.Result
		res, buf, err = anycopy.Read(context.Background(), logs, log, at, committed, scanBytes, buf) // each read has a deadline
		if err != nil {
			return at
		}
		for i := range res.Batches {
			b := &res.Batches[i]
			age := now.Sub(time.UnixMilli(b.Header.AppendTime()))
			recent := age.Abs() <= sharedScanWindow // a wrong clock must not stop retention
			if recent && b.Header.Idempotent() && len(scan.collect(nil, b, &decoder, true)) > 0 {
				return min(b.Header.BaseOffset, end)
			}
		}
		at = res.Next
	}
	return end
}
