package queues

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/interbroker/call"
	"github.com/skeinmq/skein/internal/queues/ledger"
	"golang.org/x/sync/errgroup"
)

// partitionConcurrency is how many partitions a purge or a seek works on at once.
const partitionConcurrency = 4

// purgeStep is how many jobs a purge cancels in one change of a ledger. Planning a step visits all entries
// and lanes, of which a queue with MaxPerKey can have tens of thousands.
const purgeStep = 4 * ledger.MaxPage

// purgeRequest asks a partition's leader to purge the offsets [From, End), as far as it gets in one call.
// Without End, it only asks where the log ends.
type purgeRequest struct {
	queuePartition
	ledger.PurgeOptions
	From topology.Offset  `json:"from"`
	End  *topology.Offset `json:"end,omitempty"`
}

type purgeResult struct {
	topology.Purge
	Next topology.Offset `json:"next"`
	End  topology.Offset `json:"end"`
	// Start answers a request without End. A leader that omits it ignores KeepRetrying, At and Counted.
	Start *ledger.PurgeStart `json:"start,omitempty"`
	// Exceptions are those of a dry run.
	Exceptions ledger.PurgeExceptions `json:"exceptions,omitzero"`
}

// purgedPartition is one partition of a purge, at the broker that the client asked.
type purgedPartition struct {
	topic *topology.Topic
	purgeRequest
	start ledger.PurgeStart

	counts     topology.Purge
	exceptions ledger.PurgeExceptions // of a dry run
}

var errCannotSpare = fmt.Errorf("%w: a leader of an older release would cancel retrying jobs too; finish the upgrade first", topology.ErrUnavailable)

// Purge implements core.Jobs. It first fixes the end of every partition, so that it spares the jobs that
// arrive while it runs, and changes nothing unless all partitions have a leader.
func (j *Jobs) Purge(ctx context.Context, c core.Caller, r core.PurgeRequest) (total topology.Purge, _ error) {
	ctx = core.WithCaller(ctx, c)
	partitions, err := j.planPurge(ctx, &r)
	if err != nil {
		return total, err
	}
	err = forEach(ctx, partitions, func(ctx context.Context, p *purgedPartition) error {
		result, err := atLeader(ctx, j.peers, j.purge, call.Read, p.topic, p.Partition, p.purgeRequest)
		if err != nil {
			return err
		}
		p.End = &result.End
		if result.Start != nil {
			p.start = *result.Start
			p.At = p.start.At
		} else if !r.Retrying || r.Snapshot != "" {
			return errCannotSpare
		}
		return nil
	})
	if err == nil && r.Snapshot != "" {
		err = applySnapshot(partitions, r.Snapshot)
	}
	if err != nil {
		return total, err
	}

	kind := call.Idempotent
	if r.DryRun {
		kind = call.Read
	}
	err = forEach(ctx, partitions, func(ctx context.Context, p *purgedPartition) error {
		for p.From < *p.End {
			result, err := atLeader(ctx, j.peers, j.purge, kind, p.topic, p.Partition, p.purgeRequest)
			if err != nil {
				return err
			}
			p.From = result.Next
			p.counts.Add(result.Purge)
			p.exceptions.Add(result.Exceptions)
		}
		return nil
	})
	for _, p := range partitions {
		total.Add(p.counts)
	}
	switch {
	case err == nil && r.DryRun:
		total.Snapshot = takeSnapshot(partitions)
	case err != nil && !r.DryRun:
		err = fmt.Errorf("%w: the purge stopped after at least %d jobs, and can be repeated: %v", topology.ErrOutcomeUnknown, total.Purged, err)
	}
	return total, err
}

func (j *Jobs) planPurge(ctx context.Context, r *core.PurgeRequest) (partitions []*purgedPartition, _ error) {
	_, topics, err := j.topicsOf(ctx, r.Queue, r.Topics)
	if err != nil {
		return nil, err
	}
	options := ledger.PurgeOptions{Scheduled: r.Scheduled, KeepRetrying: !r.Retrying, DryRun: r.DryRun}
	for _, name := range topics {
		t, err := j.peers.cfg.Topics.Current(ctx, name)
		if errors.Is(err, topology.ErrUnknownTopic) {
			continue
		}
		if err != nil {
			return nil, err
		}
		for p := range topology.Partition(t.Partitions) {
			request := purgeRequest{queuePartition: newQueuePartition(ctx, r.Queue, &t, p), PurgeOptions: options}
			partitions = append(partitions, &purgedPartition{topic: &t, purgeRequest: request})
		}
	}
	return partitions, nil
}

// forEach calls fn for a few partitions at a time, until one fails.
func forEach[P any](ctx context.Context, partitions []P, fn func(context.Context, P) error) error {
	group, ctx := errgroup.WithContext(ctx)
	group.SetLimit(partitionConcurrency)
	for _, p := range partitions {
		group.Go(func() error {
			if err := ctx.Err(); err != nil {
				return err
			}
			return fn(ctx, p)
		})
	}
	return group.Wait()
}

func (ld *Leader) handlePurge(ctx context.Context, reader *jobReader, r purgeRequest) (purgeResult, error) {
	if r.End == nil {
		result := purgeResult{End: reader.purgeEnd(ctx)}
		err := reader.with(ctx, func(q *ledger.Queue) { result.Start = new(q.PurgeStart()) })
		return result, err
	}

	if err := reader.awaitSuccessors(ctx, *r.End); err != nil {
		return purgeResult{}, err
	}
	result := purgeResult{Next: max(r.From, reader.start()), End: *r.End}
	began := time.Now()
	for step := 0; result.Next < result.End && time.Since(began) < walkSlice; step++ {
		err := result.addStep(ctx, reader, r.PurgeOptions)
		if err != nil && step == 0 {
			return purgeResult{}, err
		}
		if err != nil { // the next call meets it again, and these counts are not lost
			break
		}
	}
	ld.continueLater(reader.pt) // keys pass through their canceled jobs
	err := reader.submit(ctx, func(q *ledger.Queue) {
		if result.Next >= result.End {
			result.Add(q.PurgeBlockedLetters(result.End, r.PurgeOptions))
		}
	})
	if err != nil {
		return purgeResult{}, err
	}
	return result, nil
}

// purgeEnd returns where a purge stops. It includes the jobs behind an open transaction, whose producers
// have their ids already.
func (r *jobReader) purgeEnd(ctx context.Context) topology.Offset {
	end := r.end(ctx)
	stable := r.cursor.end(ctx, r.start())
	if stable < end {
		return r.cursor.leader.cfg.Records.HighWatermark(r.pt.log)
	}
	return end
}

// read is cursor.read, but names an open transaction as the cause of a failure.
func (r *jobReader) read(ctx context.Context, s ledger.Stretch) (*ledger.Page, error) {
	page, err := r.cursor.read(ctx, s)
	if errors.Is(err, errNotStored) && s.From >= r.cursor.end(ctx, s.From) {
		return nil, errUncommitted
	}
	return page, err
}

// addStep purges one step of the walk, and advances p.Next.
func (p *purgeResult) addStep(ctx context.Context, reader *jobReader, options ledger.PurgeOptions) error {
	var walk ledger.Walk
	err := reader.with(ctx, func(q *ledger.Queue) { walk = q.PlanWalk("", p.Next, p.End, purgeStep) })
	if err != nil {
		return err
	}

	var page *ledger.Page
	switch {
	case len(walk.Offsets) > 0: // they have entries, so their records need not be read
		page = &ledger.Page{From: -1, To: walk.Offsets[len(walk.Offsets)-1] + 1}
		for _, offset := range walk.Offsets {
			page.Records = append(page.Records, ledger.Seen{Offset: offset})
		}
	case walk.Read.IsEmpty():
		p.Next = p.End
		return nil
	default:
		page, err = reader.read(ctx, walk.Read)
		if err != nil {
			return err
		}
	}

	limit, _ := reader.cursor.leader.keyOrderLimit(ctx, reader.pt, reader.definition, p.Next) // 0 if unknown
	options.BeyondLimit = page.To > limit
	var counts topology.Purge
	var rejected error
	var exceptions ledger.PurgeExceptions
	err = reader.with(ctx, func(q *ledger.Queue) {
		counts, rejected = q.Purge(page, options)
		if options.DryRun {
			exceptions = q.PurgeExceptions(page, options.At)
		}
	})
	if err != nil || rejected != nil {
		return cmp.Or(err, rejected)
	}
	p.Add(counts)
	p.Exceptions.Add(exceptions)
	p.Next = page.To
	return nil
}
