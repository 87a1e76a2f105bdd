package queues

import (
	"context"
	"maps"
	"sync"

	"github.com/google/uuid"
	"github.com/skeinmq/skein/internal/core/topology"
)

// maxShortageLetterBytes is how many bytes of letters that never expire a queue may write at a broker that is
// short of space, before its partitions reject new jobs. A queue with a few dead jobs stays below it.
// The letters themselves are never held up, because their jobs could then not finish.
const maxShortageLetterBytes = 1 << 20

// shortageLetters counts those bytes by queue ID, since the shortage began.
type shortageLetters struct {
	mu    sync.Mutex
	bytes map[uuid.UUID]int
}

// countLetter is called for each letter that q has written for a job of partition p.
func (ld *Leader) countLetter(t *topology.Topic, p topology.Partition, q *topology.Queue, bytes int) {
	if !ld.cfg.IsShort(t.PartitionToken(p)) {
		return
	}
	target, _ := ld.cfg.Topics.Lookup(q.DeadLetterTopic)
	policy, _ := ld.cfg.Topics.Policy(target.ID)
	if policy.RetentionAge > 0 || policy.RetentionBytes > 0 {
		return
	}
	counts := &ld.shortageLetters
	counts.mu.Lock()
	defer counts.mu.Unlock()
	counts.bytes[q.ID] += bytes
}

// holdLetterSources adds to held the partitions of the queues that have exceeded maxShortageLetterBytes. It
// forgets the counts when the shortage has ended.
func (ld *Leader) holdLetterSources(ctx context.Context, held heldLogs) {
	counts := &ld.shortageLetters
	counts.mu.Lock()
	written := maps.Clone(counts.bytes)
	counts.mu.Unlock()
	if len(written) == 0 {
		return
	}

	isShort := false
	ld.eachServed(func(pt *partition, t *topology.Topic) {
		if !ld.cfg.IsShort(pt.token) {
			return
		}
		isShort = true
		definitions, _ := pt.definitions(ctx) // none while the ledger cannot serve
		for _, d := range definitions {
			if written[d.ID] > maxShortageLetterBytes {
				held[pt.log] = heldLog{topic: t.Name, token: pt.token, queue: d.Name, letters: d.DeadLetterTopic}
			}
		}
	})
	if !isShort {
		counts.mu.Lock()
		defer counts.mu.Unlock()
		clear(counts.bytes)
	}
}
