package logview

import (
	"context"

	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/data"
	"github.com/skeinmq/skein/internal/data/anycopy"
)

const sampleBytes = 256 << 10

// sampleSize extrapolates the bytes of a range from its first batches.
func (l Led) sampleSize(ctx context.Context, log topology.LogID, r data.OffsetRange) (int64, error) {
	res, _, err := anycopy.Read(ctx, l, log, r.From, r.To, sampleBytes, nil)
	if err != nil || res.Lost() {
		return 0, err
	}
	bytes := 0
	for _, b := range res.Batches {
		bytes += b.Header.Size()
	}
	first := res.Batches[0].Header.BaseOffset
	return int64(float64(bytes) * float64(r.To-first) / float64(res.Next-first)), nil
}
