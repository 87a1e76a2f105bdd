package data_test

import (
	"errors"
	"slices"
	"testing"

	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/data"
)

// A tombstone must outlive the records that it deletes, and those may be in the gap.
func TestC2CompactionWaitsForRepair(t *testing.T) {
	const end = 120
	for name, gap := range map[string]data.OffsetRange{
		"start":  {From: 0, To: 40},
		"middle": {From: 40, To: 80},
		"end":    {From: 80, To: end},
	} {
		t.Run(name, func(t *testing.T) {
			source := newKeyedLog(t, 1, data.FlushAlways)
			source.write(end/4, 5)
			replica := newKeyedLog(t, 2, data.FlushAlways)
			for at := topology.Offset(0); at < end; at += 4 {
				if gap.From <= at && at < gap.To {
					continue
				}
				read, _, err := source.store.ReadTo(keyedID, at, at+4, 1, nil)
				source.must(err)
				b := read.Batches[0]
				a := &data.Append{Log: keyedID, Version: b.Header.Version, Batch: b.Bytes, Placed: true, Base: at}
				replica.store.Commit([]*data.Append{a})
				replica.must(a.Err)
			}
			replica.store.SetHighWatermark(keyedID, end)

			before := replica.store.Info(keyedID).Bytes
			if err := replica.compact(end, 0); !errors.Is(err, data.ErrCompactionDeferred) {
				t.Errorf("Compact = %v, want it deferred", err)
			}
			if after := replica.store.Info(keyedID).Bytes; after != before {
				t.Errorf("the copy shrank from %d to %d bytes", before, after)
			}
			if gaps := replica.store.Gaps(keyedID, end); !slices.Equal(gaps, []data.OffsetRange{gap}) {
				t.Errorf("gaps = %v, want %v", gaps, gap)
			}
			if cleaned := replica.store.Compaction(keyedID).Cleaned; cleaned != 0 {
				t.Errorf("the copy counts as cleaned up to %d", cleaned)
			}
		})
	}
}
