package producehttp

import (
	"strconv"

	"github.com/skeinmq/skein/internal/core"
)

const (
	// headerPlacedWith has the partition count by which a client has placed the keys of its batches, or
	// 0 if it chooses partitions freely.
	headerPlacedWith      = "Placed-With"
	reasonPartitionsAdded = "partitions-added"
)

// setPlacement notes how the client of a request with encoded batches has chosen their partitions.
func (r *request) setPlacement(placedWith string) error {
	if r.kind != bodyBatches || placedWith == "" {
		return nil
	}
	partitions, err := strconv.ParseUint(placedWith, 10, 15)
	if err != nil {
		return core.Invalid("%s %.40q: must be a partition count, or 0", headerPlacedWith, placedWith)
	}
	r.encoded.PlacedWith = int(partitions)
	return nil
}
