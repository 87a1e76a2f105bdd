package producehttp

import (
	"strconv"

	"github.com/skeinmq/skein/internal/core"
)

const (
	// headerPlacedWith has the partition count by which a client has placed the keys of its batches, or
	// 0 if it chooses partitions freely. With the prefix "Skein-", earlier releases would warn about it,
	// and take the connection off their fast path.
	headerPlacedWith      = "Placed-With"
	reasonPartitionsAdded = "partitions-added"

	// goProducer is the User-Agent of the Go producer, which lacks that header up to release 0.6.0.
	goProducer = "skein-go"
)

// setPlacement notes how the client of a request with encoded batches has chosen their partitions.
func (r *request) setPlacement(placedWith, userAgent string) error {
	if r.kind != bodyBatches {
		return nil
	}
	if placedWith == "" {
		r.UnstatedPlacement = userAgent == goProducer
		return nil
	}
	partitions, err := strconv.ParseUint(placedWith, 10, 15)
	if err != nil {
		return core.Invalid("%s %.40q: must be a partition count, or 0", headerPlacedWith, placedWith)
	}
	r.PlacedWith = int(partitions)
	return nil
}
