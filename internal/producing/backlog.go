package producing

import (
	"slices"

	"github.com/google/uuid"
	"github.com/skeinmq/skein/internal/core/deadletter"
	"github.com/skeinmq/skein/internal/core/topology"
)

// checkBacklog returns an error that matches topology.ErrDiskFull if a partition that this broker leads
// takes too much space, of its disks or of its retentionBytes (Q10). A mirror or a restore takes all that
// its source holds. Of the records that finish jobs, a stopped topic rejects only dead letters, which
// could otherwise fill the disk.
func (p *Producer) checkBacklog(t *topology.Topic, partition topology.Partition, finishing, isLetter bool) error {
	if t.Import.Closed() {
		return nil
	}
	isExempt := finishing && !isLetter
	if p.cfg.CheckSpace != nil && !isExempt {
		err := p.cfg.CheckSpace(t.Log(partition))
		if err != nil {
			return err
		}
	}
	if !t.Config.RetainsUnsettled() {
		return nil
	}
	return p.cfg.AdmitJobs(*t, partition, finishing)
}

// admitBacklog checks rb, which follows the rejected batches of its group commit. Space that is freed
// meanwhile must not let rb overtake them. A transaction that has been decided must be able to finish.
func (pl *pipeline) admitBacklog(rb *batch, t *topology.Topic, rejected []*batch) error {
	isInternal := t.ID == uuid.Nil
	if isInternal || rb.decided || rb.isMarker() {
		return nil
	}
	if rb.dest.finishing { // dead letters have no order
		rejected = nil
	}
	if i := slices.IndexFunc(rejected, func(earlier *batch) bool { return earlier.dest.log == rb.dest.log }); i >= 0 {
		return rejected[i].err
	}
	return pl.c.producer.Load().checkBacklog(t, rb.dest.log.Partition, rb.dest.finishing, rb.dest.isLetter)
}

// finishesJobs reports whether w holds dead letters or their markers. Those have idempotency keys, so
// their leader sees their records even if they were forwarded.
func (w *write) finishesJobs() bool {
	return w.mark != nil && len(w.records) > 0 && deadletter.IsGenuine(&w.records[0])
}

// closesLetters reports whether w, which finishes jobs, holds markers.
func (w *write) closesLetters() bool {
	_, isMarker := deadletter.ParseMarker(&w.records[0])
	return isMarker
}
