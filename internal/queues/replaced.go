package queues

import (
	"context"
	"slices"
	"time"

	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/queues/ledger"
)

// How long findReplacements reads. Beyond that, the ledger's own check replaces a retried job (Q17).
const (
	replacementPreviewTime = 200 * time.Millisecond
	replacementCheckTime   = time.Second // before a retry
)

// findReplacements returns, by the offsets of finished jobs, a later job of the same key that is not canceled.
// Such a job would replace the finished one if that were retried (Q17). The result omits what it could
// not read within limit.
func (r *jobReader) findReplacements(ctx context.Context, jobs []ledger.Seen, limit time.Duration) map[topology.Offset]topology.Offset {
	if !r.definition.RunsLatest() {
		return nil
	}
	pending := map[uint64][]topology.Offset{} // by key
	var offsets []topology.Offset
	_ = r.with(ctx, func(q *ledger.Queue) { // after an error, nothing is pending
		for _, job := range jobs {
			if job.Key != 0 && q.Job(job).State.IsFinished() {
				pending[job.Key] = append(pending[job.Key], job.Offset)
				offsets = append(offsets, job.Offset)
			}
		}
	})
	if len(offsets) == 0 {
		return nil
	}

	found := map[topology.Offset]topology.Offset{}
	rest := ledger.Stretch{Definition: r.definition, From: slices.Min(offsets) + 1, To: r.end(ctx), Room: ledger.MaxPage}
	for began := time.Now(); len(found) < len(offsets) && !rest.IsEmpty() && time.Since(began) < limit; {
		page, err := r.read(ctx, rest)
		if err != nil {
			break
		}
		err = r.with(ctx, func(q *ledger.Queue) {
			for _, later := range page.Records {
				for _, offset := range pending[later.Key] {
					_, isFound := found[offset]
					if !isFound && offset < later.Offset && q.Job(later).State != topology.StateCanceled {
						found[offset] = later.Offset
					}
				}
			}
		})
		if err != nil {
			break
		}
		rest.From = page.To
	}
	return found
}
