package dedup

import (
	"strings"
	"time"

	"github.com/skeinmq/skein/internal/core/topology"
)

// KeepSharedKeys lowers start, to which retention wants to move a log of the named topic, to the first
// record that a FIFO queue needs for deduplication. Finding that record means reading what is about to
// be deleted, so other topics are not searched.
func KeepSharedKeys(logs LogReader, topic string, log topology.LogID, start topology.Offset) topology.Offset {
	if !strings.HasSuffix(topic, ".fifo") {
		return start
	}
	return FirstSharedKey(logs, log, start, time.Now())
}
