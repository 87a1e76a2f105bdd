package offsets

import (
	"encoding/binary"
	"fmt"

	"github.com/skeinmq/skein/internal/core/topology"
)

// DiscardCachesBeyond marks the caches that cover more than their logs as outdated. A power failure
// can shorten a log (O21), and once it has grown again, Load could not tell.
func DiscardCachesBeyond(kv KV, end func(topology.LogID) topology.Offset) error {
	var stale []topology.LogID
	err := kv.Scan([]byte(CachePrefix), func(key, value []byte) error {
		if log, group, ok := parseCacheKey(key); ok && group == "" {
			if applied, _, _ := parseApplied(value); applied > end(log.Positions()) {
				stale = append(stale, log)
			}
		}
		return nil
	})
	if err == nil {
		err = kv.Update(true, func(put func(key, value []byte), _ func(key []byte)) {
			for _, log := range stale { // no log reaches this offset
				put(logPrefix(CachePrefix, log), binary.BigEndian.AppendUint64(nil, withAux|(withAux-1)))
			}
		})
	}
	if err != nil {
		return fmt.Errorf("discard outdated offset caches: %w", err)
	}
	return nil
}
