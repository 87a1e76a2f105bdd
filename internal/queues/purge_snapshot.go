package queues

import (
	"encoding/base64"
	"encoding/json"
	"fmt"

	"github.com/google/uuid"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/queues/ledger"
)

// purgeSnapshot identifies the jobs that a dry run has counted. It has only the partitions with unfinished
// jobs. A topic that is created again has another id.
type purgeSnapshot map[uuid.UUID]map[topology.Partition]partitionSnapshot

type partitionSnapshot struct {
	ledger.PurgeStart
	ledger.PurgeExceptions
	End topology.Offset `json:"end"`
}

var errResetSinceSnapshot = fmt.Errorf("%w: a seek has moved the queue since its jobs were counted, so nothing was purged", topology.ErrConflict)

func takeSnapshot(partitions []*purgedPartition) string {
	snapshot := purgeSnapshot{}
	for _, p := range partitions {
		if p.counts == (topology.Purge{}) {
			continue
		}
		if snapshot[p.topic.ID] == nil {
			snapshot[p.topic.ID] = map[topology.Partition]partitionSnapshot{}
		}
		snapshot[p.topic.ID][p.Partition] = partitionSnapshot{p.start, p.exceptions, *p.End}
	}
	text, _ := json.Marshal(snapshot) // ids and numbers always encode
	return base64.RawURLEncoding.EncodeToString(text)
}

// applySnapshot limits a purge to the result of takeSnapshot. A partition that this lacks is not purged.
func applySnapshot(partitions []*purgedPartition, encoded string) error {
	var snapshot purgeSnapshot
	text, err := base64.RawURLEncoding.DecodeString(encoded)
	if err != nil || json.Unmarshal(text, &snapshot) != nil {
		return core.Invalid("snapshot %.40q: must be that of a dry run", encoded)
	}
	for _, p := range partitions {
		then, wasCounted := snapshot[p.topic.ID][p.Partition]
		if wasCounted && then.Reset != p.start.Reset {
			return errResetSinceSnapshot
		}
		p.From = then.Floor
		*p.End = min(*p.End, then.End)
		p.At = then.At
		p.Counted = &then.PurgeExceptions
	}
	return nil
}
