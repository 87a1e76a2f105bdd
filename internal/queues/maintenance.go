package queues

import (
	"context"
	"errors"
	"time"

	"github.com/skeinmq/skein/internal/base/wait"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/interbroker/call"
	"github.com/skeinmq/skein/internal/queues/ledger"
)

// maintenancePause lies between the rounds of unfinished work, some of which only waits for a write.
const maintenancePause = 20 * time.Millisecond

// continueLater asks maintain to finish the reading that a request had no time for.
func (ld *Leader) continueLater(pt *partition) {
	pt.unfinished.Store(true)
	wait.Signal(ld.unfinished)
}

// maintain does the reading that no worker asks for, until ctx ends. It gives each queue of a partition
// a slice of time in turn, and so uses at most one core.
func (ld *Leader) maintain(ctx context.Context) {
	for wait.Sleep(ctx, maintenancePause) {
		ld.eachServed(func(pt *partition, t *topology.Topic) {
			end := ld.cfg.Records.HighWatermark(pt.log)
			unfinished := pt.unfinished.Swap(false)
			if unfinished || end-pt.maintained >= ledger.MaxPage {
				pt.maintained = end
				ld.maintainPartition(ctx, pt, t, unfinished)
			}
			ld.findWatchedSuccessors(ctx, pt, t)
		})
		select {
		case <-ld.unfinished:
		case <-time.After(maintenanceInterval):
		case <-ctx.Done():
		}
	}
}

// maintainPartition passes over delayed and filtered records, so that the next job need not wait for
// that. It surveys only to continue a request's work, because workers may soon drain the backlog anyway.
func (ld *Leader) maintainPartition(ctx context.Context, pt *partition, t *topology.Topic, survey bool) {
	ctx, cancel := context.WithTimeout(ctx, call.Timeout)
	defer cancel()
	wanted := pt.retention.wanted(t)
	start := ld.cfg.Records.Info(pt.log).Start
	if wanted.start > start {
		ld.expire(ctx, pt, t, wanted, start)
	}
	var end topology.Offset
	if survey {
		end = ld.cfg.Reads.Reader.EstimateBounds(ctx, pt.log, ld.cfg.Records.Info(pt.log)).Visible
	}
	definitions, _ := pt.definitions(ctx) // none while the ledger cannot serve
	for _, d := range definitions {
		ctx := core.WithCaller(ctx, core.Caller{Principal: d.Creator})
		if ld.lookAhead(ctx, pt, t, d, end) {
			ld.continueLater(pt)
		}
	}
}

// lookAhead brings the counts of a queue up to date for the offsets below end. It reports whether it has
// run out of time, or is waiting for the archive. After other failures the counts remain estimates.
func (ld *Leader) lookAhead(ctx context.Context, pt *partition, t *topology.Topic, d *ledger.Definition, end topology.Offset) (unfinished bool) {
	if isRestoring(t) {
		return false
	}
	if err := ld.trim(ctx, pt, t, d); err != nil {
		return isUnfinished(err)
	}
	plan, _, err := ld.scan(ctx, pt, t, d.Name, 1)
	if err != nil {
		return isUnfinished(err)
	}
	hasLimitAhead := plan.Next < end && ld.knownLimit(ctx, pt, t, d, end) < end
	if d.MaxPerKey > 0 || hasLimitAhead {
		err = ld.scanAhead(ctx, pt, t, d)
	}
	if err == nil && end > 0 {
		err = ld.readAhead(ctx, pt, t, d, end, (*ledger.Queue).PlanSurvey, (*ledger.Queue).Survey)
	}
	return isUnfinished(err)
}

// scanAhead scans until a page of jobs is ready. That finds the jobs behind a large tenant (Q13), for
// which a receive scans too little. It also separates the runnable jobs from those beyond a limit (T9),
// which a survey cannot do.
func (ld *Leader) scanAhead(ctx context.Context, pt *partition, t *topology.Topic, d *ledger.Definition) error {
	reached := topology.Offset(-1)
	return forSlice(func() (done bool, _ error) {
		plan, _, err := ld.scan(ctx, pt, t, d.Name, ledger.MaxPage)
		done = plan.Short == 0 || plan.Next == reached
		reached = plan.Next
		return done, err
	})
}

func isUnfinished(err error) bool { return errors.Is(err, errScanning) || errors.Is(err, errNotStored) }

// forSlice repeats step until it is done or fails. After scanSlice it returns errScanning.
func forSlice(step func() (done bool, _ error)) error {
	for began := time.Now(); ; {
		if done, err := step(); done || err != nil {
			return err
		}
		if time.Since(began) > scanSlice {
			return errScanning
		}
	}
}

// trim tells a queue which records have been removed.
func (ld *Leader) trim(ctx context.Context, pt *partition, t *topology.Topic, d *ledger.Definition) error {
	log := ledger.Log{
		Start:   ld.cfg.Records.Info(pt.log).Start,
		Cleaned: ld.cfg.Compaction(pt.log).Cleaned,
		Margins: t.MarginsOf(pt.log.Partition),
	}
	return forSlice(func() (done bool, _ error) {
		err := pt.with(ctx, d.Name, func(q *ledger.Queue) { done = q.Trim(log) })
		return done, err
	})
}

// readAhead shows a queue the pages below end that plan asks for, without moving its scan.
func (ld *Leader) readAhead(ctx context.Context, pt *partition, t *topology.Topic, d *ledger.Definition, end topology.Offset,
	plan func(*ledger.Queue, topology.Offset) ledger.Stretch, show func(*ledger.Queue, *ledger.Page),
) error {
	c := ld.sideCursor(pt, t, d)
	defer c.clear()
	var next ledger.Stretch
	return forSlice(func() (bool, error) {
		page, err := c.read(ctx, next)
		if err != nil {
			return false, err
		}
		err = pt.with(ctx, d.Name, func(q *ledger.Queue) {
			if page != nil {
				show(q, page)
			}
			next = plan(q, end)
		})
		return next.IsEmpty(), err
	})
}
