package queues

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/recordbatch"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/queues/ledger"
)

var (
	// errNoJob means that an offset is beyond the log, or that its record is filtered, aborted or a marker.
	errNoJob = errors.New("no job at this offset")

	errJobGone = fmt.Errorf("%w: the job's record has been deleted", topology.ErrGone)
	// errUncommitted is no absence: the producer of a record behind an open transaction has its id already.
	errUncommitted = fmt.Errorf("%w: the record cannot be read yet, as when an earlier transaction is open", topology.ErrUnavailable)
)

// queuePartition names one queue in one partition, in a call to its leader.
type queuePartition struct {
	Queue string `json:"queue"`
	topicRef
	Partition topology.Partition `json:"partition"`
	Principal string             `json:"principal,omitempty"` // that the memory of reads is charged to
}

func newQueuePartition(ctx context.Context, queue string, t *topology.Topic, p topology.Partition) queuePartition {
	return queuePartition{Queue: queue, topicRef: topicRef{t.Name, t.ID}, Partition: p, Principal: core.CallerFrom(ctx).Principal}
}

// target gives withReader the queuePartition that a request embeds.
func (qp queuePartition) target() queuePartition { return qp }

// A jobReader reads the jobs of one queue in a partition that this broker leads, for one request. It does
// not move the queue's scan, or delay its receivers, except in findSuccessors and awaitSuccessors.
type jobReader struct {
	pt         *partition
	topic      *topology.Topic
	queue      *ledger.Queue // only to compare; a reset or a reload of the ledger replaces it
	definition *ledger.Definition
	cursor     *cursor
}

// withReader returns the handler of a call that works on one queue in one partition. It runs handle for the
// request's principal, with an open reader.
func withReader[Req interface{ target() queuePartition }, Resp any](
	ld *Leader, handle func(context.Context, *jobReader, Req) (Resp, error),
) func(context.Context, Req) (Resp, error) {
	return func(ctx context.Context, r Req) (none Resp, _ error) {
		qp := r.target()
		ctx = core.WithCaller(ctx, core.Caller{Principal: qp.Principal})
		reader, err := ld.openReader(ctx, &qp)
		if err != nil {
			return none, err
		}
		defer reader.close()
		return handle(ctx, reader, r)
	}
}

// openReader returns a reader, which the caller must close.
func (ld *Leader) openReader(ctx context.Context, qp *queuePartition) (*jobReader, error) {
	t, err := ld.topic(ctx, qp.topicRef)
	if err != nil {
		return nil, err
	}
	if isRestoring(t) {
		return nil, t.CheckQueues()
	}
	pt, err := ld.open(t, qp.Partition)
	if err != nil {
		return nil, err
	}

	r := &jobReader{pt: pt, topic: t}
	getDefinition := func(q *ledger.Queue) {
		r.queue = q
		r.definition = q.Definition
	}
	err = pt.with(ctx, qp.Queue, getDefinition)
	if errors.Is(err, errNoQueue) {
		if err := ld.pullExisting(ctx, t, qp.Queue); err != nil {
			return nil, err
		}
		err = pt.with(ctx, qp.Queue, getDefinition)
	}
	if errors.Is(err, errNoQueue) {
		return nil, errOutdated
	}
	if err != nil {
		return nil, err
	}
	r.cursor = ld.sideCursor(pt, t, r.definition)
	r.cursor.owner = qp.Principal
	return r, nil
}

func (r *jobReader) close() { r.cursor.clear() }

// with calls fn with the queue, unless the reader is no longer current. fn sees changes that are not
// stored yet.
func (r *jobReader) with(ctx context.Context, fn func(*ledger.Queue)) error {
	outdated := errOutdated
	err := r.pt.shard.With(ctx, func(m *ledger.Machine) {
		if q := m.Queue(time.Now(), r.definition.Name); r.isCurrent(q) {
			outdated = nil
			fn(q)
		}
	})
	return cmp.Or(err, outdated)
}

// submit is like with, but returns once what fn has seen and done is on a quorum (Q1).
func (r *jobReader) submit(ctx context.Context, fn func(*ledger.Queue)) error {
	outdated := errOutdated
	stored := r.pt.submit(ctx, r.definition.Name, func(_ *ledger.Machine, q *ledger.Queue) {
		if r.isCurrent(q) {
			outdated = nil
			fn(q)
			q.StoreReplacements()
			q.StoreEndings()
		}
	})
	err := stored.wait(ctx)
	return cmp.Or(err, outdated)
}

// isCurrent reports whether q is the state that the reader has worked on, and still sees records as the
// reader does. A reloaded ledger may lack the reader's earlier changes, so it must not confirm them. And
// a job that waits in a new lane would look acknowledged to a reader without lanes (Q13).
func (r *jobReader) isCurrent(q *ledger.Queue) bool {
	if q != r.queue {
		return false
	}
	return q.UsesLanes() == r.definition.UsesLanes() && selectsAlike(&q.QueueSettings, &r.definition.QueueSettings)
}

// findSuccessors lets a queue that runs only the latest jobs scan for a moment, so that an outdated job shows
// as replaced (Q17). After a failure it merely does so later.
func (r *jobReader) findSuccessors(ctx context.Context) {
	if r.definition.RunsLatest() {
		_, _, _ = r.cursor.leader.scan(ctx, r.pt, r.topic, r.definition.Name, 1)
	}
}

// awaitSuccessors precedes a cancel of the jobs below end, whose effect must not depend on how far the scan
// has come. It returns errScanning until that has passed them, or can go no further.
func (r *jobReader) awaitSuccessors(ctx context.Context, end topology.Offset) error {
	if !r.definition.RunsLatest() {
		return nil
	}
	plan, _, err := r.cursor.leader.scan(ctx, r.pt, r.topic, r.definition.Name, 1)
	if errors.Is(err, errScanning) && plan.Next < end {
		return err
	}
	return nil
}

// isKnownUnfinished reports whether the ledger alone shows that a job has not finished. That spares the read
// of its record, and the wait for a quorum.
func (r *jobReader) isKnownUnfinished(ctx context.Context, offset topology.Offset) bool {
	isKnown := false
	err := r.with(ctx, func(q *ledger.Queue) { isKnown = q.IsKnownUnfinished(offset) })
	return isKnown && err == nil
}

// complete adds to a job what this broker remembers of its last delivery.
func (r *jobReader) complete(job *topology.QueueEntry) {
	r.cursor.leader.history.Complete(&r.definition.Queue, r.pt.log, job)
}

// start returns the first offset that is still stored.
func (r *jobReader) start() topology.Offset { return r.cursor.leader.cfg.Records.Info(r.pt.log).Start }

// end returns where the readable records end. It waits briefly for those that producers have receipts of.
func (r *jobReader) end(ctx context.Context) topology.Offset {
	last := r.cursor.leader.cfg.Records.HighWatermark(r.pt.log) - 1
	return r.cursor.end(ctx, max(last, r.start()))
}

// storedJob is a job's record, which is valid until the reader's next call.
type storedJob struct {
	seen     ledger.Seen
	record   *recordbatch.Record
	appended time.Time
}

// job reads the job at an offset. It fails with errNoJob or errJobGone if there is none.
func (r *jobReader) job(ctx context.Context, offset topology.Offset) (job storedJob, _ error) {
	c := r.cursor
	switch {
	case offset < r.start():
		return job, errJobGone
	case offset >= c.leader.cfg.Records.HighWatermark(r.pt.log):
		return job, r.beyondEnd(ctx, offset)
	case offset >= c.end(ctx, offset):
		return job, errUncommitted
	}
	page, err := c.page(ctx, r.definition, offset, offset+1, 1)
	switch {
	case err != nil:
		return job, err
	case page.Lost > 0:
		return job, errJobGone
	case len(page.Records) == 0:
		return job, errNoJob
	}

	sp, err := c.spanAt(ctx, offset)
	if err != nil {
		return job, err
	}
	records, err := c.decode(ctx, sp, offset)
	if err != nil {
		return job, err
	}
	if len(records) == 0 || records[0].Offset != offset {
		return job, errJobGone
	}
	return storedJob{seen: page.Records[0], record: &records[0], appended: time.UnixMilli(sp.Header.AppendTime())}, nil
}

// beyondEnd returns the error for an offset at or above the high watermark. That proves the absence of a
// job only if this broker still leads, and has caught up with the earlier generations.
func (r *jobReader) beyondEnd(ctx context.Context, offset topology.Offset) error {
	cfg := &r.cursor.leader.cfg
	if err := r.with(ctx, func(*ledger.Queue) {}); err != nil {
		return err
	}
	begin, _ := cfg.Cluster.Begin(r.pt.log, r.pt.token)
	if offset < max(begin, cfg.Records.HighWatermark(r.pt.log)) {
		return errNotStored
	}
	if _, err := cfg.Cluster.Serve(r.pt.token); err != nil {
		return err
	}
	return errNoJob
}
