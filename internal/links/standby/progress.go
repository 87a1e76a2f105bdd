package standby

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"sync/atomic"
	"time"

	"github.com/skeinmq/skein/internal/base/wait"
	"github.com/skeinmq/skein/internal/core/manifest"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/links/report"
)

const (
	// recordsWait is how long a copy waits for records that are on their way.
	recordsWait = time.Second
	recordsPoll = 20 * time.Millisecond
)

var errBehind = errors.New("the mirror lacks records that they have reached")

// Mirror is a mirror partition in one generation of its leader.
type Mirror interface {
	// End returns the offset after the committed records.
	End() topology.Offset
	// MayImport reports whether the generation lasts, and the topic still follows its source (M9).
	MayImport() bool
	// FetchLedgers asks the source. unless is that of a manifest.LedgersRequest.
	FetchLedgers(ctx context.Context, unless string) (*manifest.Ledgers, error)
}

// Progress copies the ledgers of one Mirror (M13). It is safe for concurrent use.
type Progress struct {
	queues    Queues
	mirror    Mirror
	topic     *topology.Topic
	partition topology.Partition
	status    atomic.Pointer[report.Progress]
	bytes     atomic.Int64 // of the source's ledgers; 0 if unknown
	announced atomic.Int64 // the calls of ExpectQueues
	covered   atomic.Int64 // those before the copy that set status

	turn chan struct{} // held during a copy; guards the rest
	// pending waits for its records. A mirror that always lags would never reach the newest one.
	pending   *snapshot
	copied    time.Time        // of the installed snapshot
	digest    string           // likewise; empty if the ledgers may differ from it
	revisions map[string]int64 // of the local queues at the last copy
}

type snapshot struct {
	*manifest.Ledgers
	asked time.Time // it has all that the source had confirmed by then
	base  string    // the digest to which its changes and omissions refer
}

// NewProgress returns a Progress that has copied nothing.
func NewProgress(queues Queues, mirror Mirror, t *topology.Topic, partition topology.Partition) *Progress {
	p := &Progress{queues: queues, mirror: mirror, topic: t, partition: partition, turn: make(chan struct{}, 1)}
	p.status.Store(new(report.Progress))
	return p
}

// Status returns nil if the partition is known to have no queue.
func (p *Progress) Status() *report.Progress {
	mayHaveQueues := p.covered.Load() < p.announced.Load()
	status := p.status.Load()
	if status == nil && mayHaveQueues {
		return new(report.Progress)
	}
	return status
}

// Bytes estimates the size of a whole copy, which is unknown before the source has sent one.
func (p *Progress) Bytes() (size int64, known bool) {
	size = p.bytes.Load()
	return size, size > 0
}

// ExpectQueues records that the link may have created a queue, whose progress only a later Copy has.
func (p *Progress) ExpectQueues() { p.announced.Add(1) }

// Copy returns nil once the ledgers are as the source had them during the call. It also returns the
// source's manifest.Ledgers.Idle.
func (p *Progress) Copy(ctx context.Context) (idle *topology.Duration, _ error) {
	select {
	case p.turn <- struct{}{}:
		defer func() { <-p.turn }()
	case <-ctx.Done():
		return nil, errors.New("the progress of its queues is still being copied")
	}
	announced := p.announced.Load()
	idle, err := p.copy(ctx)
	if errors.Is(err, manifest.ErrOtherBase) { // the failure has cleared the digest, so this gets whole states
		idle, err = p.copy(ctx)
	}
	switch {
	case err != nil:
		err = fmt.Errorf("copy the progress of its queues: %w", err)
		p.status.Store(&report.Progress{Time: p.copied, Problem: err.Error()})
	case len(p.revisions) == 0:
		p.status.Store(nil)
	default:
		p.status.Store(&report.Progress{Time: p.copied})
	}
	p.covered.Store(announced)
	return idle, err
}

func (p *Progress) copy(ctx context.Context) (idle *topology.Duration, _ error) {
	revisions, err := p.queues.Revisions(ctx, p.topic, p.partition)
	if err != nil {
		return nil, err
	}
	if !maps.Equal(revisions, p.revisions) { // a queue may have been created or reset here
		p.revisions = revisions
		p.digest = ""
	}
	if len(revisions) == 0 {
		p.pending = nil
		return nil, nil
	}
	if p.pending != nil && p.pending.base != p.digest {
		p.pending = nil
	}
	if p.pending != nil {
		err := p.installPending(ctx)
		if err != nil {
			return nil, err
		}
	}

	asked := time.Now().UTC()
	ledgers, err := p.mirror.FetchLedgers(ctx, p.digest)
	if err != nil {
		return nil, err
	}
	if ledgers.Digest == p.digest {
		p.copied = asked
		return ledgers.Idle, nil
	}
	p.bytes.Store(ledgers.Bytes)
	p.pending = &snapshot{ledgers, asked, p.digest}
	p.awaitRecords(ctx, ledgers.End)
	return ledgers.Idle, p.installPending(ctx)
}

func (p *Progress) awaitRecords(ctx context.Context, end topology.Offset) {
	ctx, cancel := context.WithTimeout(ctx, recordsWait)
	defer cancel()
	for p.mirror.End() < end && ctx.Err() == nil {
		wait.Sleep(ctx, recordsPoll)
	}
}

// installPending keeps a snapshot that is ahead of the mirror. After a failover, it could make a queue
// skip new jobs.
func (p *Progress) installPending(ctx context.Context) (failure error) {
	s := p.pending
	if p.mirror.End() < s.End {
		return errBehind
	}
	p.pending = nil
	p.digest = ""
	for _, l := range s.Queues {
		err := p.queues.ImportLedger(ctx, p.topic, p.partition, l, p.mirror.MayImport)
		if err != nil {
			failure = cmp.Or(failure, fmt.Errorf("queue %s: %w", l.Queue.Name, err))
		}
	}
	if failure == nil {
		p.digest = s.Digest
		p.copied = s.asked
	}
	return failure
}
