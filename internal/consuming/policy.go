package consuming

import (
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/data"
	"github.com/skeinmq/skein/internal/topology"
)

// initialOffset is where a group with this policy begins on a log. Where no policy is named, a log that holds a single record
// is delivered from its beginning: programs often produce one record first and subscribe then (docs/wire.md, 0.14).
func initialOffset(p core.ResetPolicy, log data.LogInfo) topology.Offset {
	switch {
	case p == core.ResetEarliest, p == core.ResetDefault && log.HighWatermark <= 1:
		return log.Start
	default:
		return log.HighWatermark
	}
}

// resetOffset is where a group goes on whose position is above the end of the log (P9): at that end when it asked for that by name,
// else at the first record there is.
func resetOffset(p core.ResetPolicy, start, highWatermark topology.Offset) topology.Offset {
	if p == core.ResetLatest {
		return highWatermark
	}
	return start
}
