package consuming

import (
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/topology"
)

// pollQuery is a clamped poll request with the hooks that the proxy needs.
type pollQuery struct {
	core.PollRequest
	moved   func() bool // reports that the set of leaders changed, which ends the wait; may be nil
	patient bool        // keep waiting while local partitions are unavailable
}

// manyWaiting is above how many waiting records of a partition a poll needs more than one chunk of it. Published clients count on one at a
// time where little was written; with no more than that, they would never reach the end of a log of small chunks.
const manyWaiting = 256

func allowsManyBatches(c core.Batching, waiting topology.Offset) bool {
	return c == core.BatchesAll || c == core.BatchesAuto && waiting > manyWaiting
}
