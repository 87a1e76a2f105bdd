package links

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/skeinmq/skein/internal/core/manifest"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/interbroker/call"
	"github.com/skeinmq/skein/internal/links/report"
	"github.com/skeinmq/skein/internal/links/source"
	"github.com/skeinmq/skein/internal/links/standby"
)

// This file runs package standby for a link with "jobs".

const (
	// A broker copies the ledgers of many partitions at once if they are small, which takes a round trip
	// each, and of a few others, which take memory.
	concurrentSmallLedgers = 32
	concurrentLargeLedgers = 4
	smallLedgerBytes       = 1 << 20
	smallLedgerRecords     = 5_000 // stands in for the size before the first copy

	// After a pass over the ledgers, a broker rests for progressRest times its duration, from
	// syncInterval up to maxProgressRest.
	progressRest    = 4
	maxProgressRest = time.Minute
)

// progressRequest asks a broker to copy the ledgers of its mirrors now.
type progressRequest struct {
	Link string `json:"link"`
	Wait bool   `json:"wait,omitempty"` // respond afterwards, with the problems
}

// Jobs returns the job system of this cluster.
func (s *Service) Jobs() standby.Cluster { return s.cfg.Jobs }

// Groups returns the reader of this cluster's groups.
func (s *Service) Groups() *standby.Groups { return s.groups }

// checkSourceLevel rejects state of which this cluster could drop a part.
func (l *link) checkSourceLevel(level topology.FeatureLevel) error {
	return topology.RequireLevel(l.s.cfg.FeatureLevel(), level, standby.Feature)
}

// copyJobs copies the definitions of queues and schedules, and adds the outcome to result.
func (y *syncer) copyJobs(ctx context.Context, d *source.Description, result *synced) {
	if d.Jobs == nil { // if the link wants them, d has the problem
		return
	}
	recheck := func() error { return y.checkHistory(ctx, nil) } // the source may have changed since the sync began
	err := cmp.Or(y.checkSourceLevel(d.Jobs.Level), awaitComparisons(ctx, recheck))
	if err != nil {
		result.Problems = append(result.Problems, err.Error())
		return
	}
	followed := y.s.cfg.Jobs.Follow(ctx, y.Name, d.Jobs)
	result.Problems = append(result.Problems, followed.Problems...)
	result.Notes = append(result.Notes, followed.Notes...)
	result.Running = standby.Running(d.Jobs)
	if len(result.Problems) == 0 {
		result.Jobs = result.Time
	}
	if followed.ChangedQueues {
		y.s.requestProgress(ctx, progressRequest{Link: y.Name}) // otherwise the next pass does it
	}
}

// requestProgress sends r to the leaders of the link's mirrors, and returns their problems.
func (s *Service) requestProgress(ctx context.Context, r progressRequest) (problems []string) {
	var mirrored []topology.Topic
	for _, t := range s.cfg.Catalog.List() {
		if t.Import.Source == r.Link && t.Import.Closed() {
			mirrored = append(mirrored, t)
		}
	}
	gathered := s.progressCall.Gather(ctx, call.PartitionsOf(mirrored...), r, 0)
	for _, part := range gathered.Parts {
		problems = append(problems, part.Value...)
	}
	if err := gathered.Err(); err != nil {
		problems = append(problems, fmt.Sprintf("copy the progress of queues: %v", err))
	}
	return problems
}

// handleProgress covers all of this broker's mirrors, since a further copy does no harm.
func (s *Service) handleProgress(ctx context.Context, r progressRequest, _ call.Ranges) ([]string, error) {
	l, err := s.link(r.Link)
	if err != nil {
		return nil, err
	}
	if !r.Wait {
		l.expectQueues()
		l.recopy.notify()
		return nil, nil
	}
	return l.copyProgress(ctx), nil
}

// expectQueues keeps the status from showing a current copy before a new queue has its progress.
func (l *link) expectQueues() {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, m := range l.mirrors {
		if m.progress != nil {
			m.progress.ExpectQueues()
		}
	}
}

// progressLanes wake the two loops of followProgress.
type progressLanes struct{ small, large signal }

func (lanes progressLanes) notify() {
	lanes.small.notify()
	lanes.large.notify()
}

// followProgress copies the ledgers of this broker's mirrors until ctx ends. Small ones have their own loop,
// so that they do not wait for large ones.
func (l *link) followProgress(ctx context.Context) {
	follow := func(wake signal, small bool, limit int) {
		rest := syncInterval
		for wake.await(ctx, rest) {
			began := time.Now()
			copyLedgers(ctx, l.standbyMirrors()[small], limit) // each mirror reports its problem
			rest = min(max(progressRest*time.Since(began), syncInterval), maxProgressRest)
		}
	}
	var running sync.WaitGroup
	running.Go(func() { follow(l.recopy.small, true, concurrentSmallLedgers) })
	running.Go(func() { follow(l.recopy.large, false, concurrentLargeLedgers) })
	running.Wait()
}

// copyProgress makes one pass over this broker's mirrors, and returns the problems.
func (l *link) copyProgress(ctx context.Context) []string {
	mirrors := l.standbyMirrors()
	return slices.Concat(
		copyLedgers(ctx, mirrors[true], concurrentSmallLedgers),
		copyLedgers(ctx, mirrors[false], concurrentLargeLedgers),
	)
}

// standbyMirrors returns the mirrors whose ledgers this broker copies, by whether those are small.
func (l *link) standbyMirrors() map[bool][]*mirror {
	l.mu.Lock()
	defer l.mu.Unlock()
	mirrors := map[bool][]*mirror{}
	for _, m := range l.mirrors {
		if l.Jobs && m.progress != nil && !m.failed && l.leader(m).MayImport() {
			small := m.hasSmallLedgers()
			mirrors[small] = append(mirrors[small], m)
		}
	}
	return mirrors
}

// hasSmallLedgers needs the link's lock.
func (m *mirror) hasSmallLedgers() bool {
	if size, known := m.progress.Bytes(); known {
		return size < smallLedgerBytes
	}
	return !m.contact.IsZero() && m.sourceEnd-m.sourceStart < smallLedgerRecords
}

// copyLedgers copies those of up to limit mirrors at once, and returns the problems.
func copyLedgers(ctx context.Context, mirrors []*mirror, limit int) []string {
	problems := mapConcurrently(mirrors, limit, func(m *mirror) string {
		ctx, cancel := context.WithTimeout(ctx, syncTimeout)
		defer cancel()
		_, err := m.progress.Copy(ctx)
		if err != nil {
			return fmt.Sprintf("%s/%d: %v", m.topic.Name, m.index, err)
		}
		return ""
	})
	return slices.DeleteFunc(problems, func(problem string) bool { return problem == "" })
}

// checkWorkers copies the ledgers of m for a promotion, and fails if they may still change (M10).
func (l *link) checkWorkers(ctx context.Context, m *mirror, q *question) error {
	if !l.Jobs || !q.Topic.Import.Jobs {
		return nil
	}
	if m.progress == nil {
		return errors.New("its leader is starting to copy its queues")
	}
	idle, err := m.progress.Copy(ctx)
	if err != nil {
		return err
	}
	if idle != nil && time.Duration(*idle) <= q.Quiet {
		return fmt.Errorf("a worker has used its queues at the source within the last %s; stop the workers there", topology.Duration(q.Quiet))
	}
	return nil
}

// skipFiredTicks keeps the schedules of a topic from repeating a tick whose record is mirrored. Their
// copy can be older than the records.
func (s *Service) skipFiredTicks(ctx context.Context, t *topology.Topic, partitions []report.Partition) error {
	if !t.Import.Jobs {
		return nil
	}
	last := slices.MaxFunc(partitions, func(a, b report.Partition) int { return a.Newest.Compare(b.Newest) })
	return s.cfg.Jobs.Schedules.SkipTicks(ctx, t.Name, last.Newest)
}

// standbyMirror implements standby.Mirror.
type standbyMirror struct {
	l *link
	m *mirror
}

func (sm standbyMirror) End() topology.Offset {
	sm.l.mu.Lock()
	defer sm.l.mu.Unlock()
	return sm.m.end
}

func (sm standbyMirror) MayImport() bool {
	generation, err := sm.l.s.cfg.Led.Lead(sm.m.topic.PartitionToken(sm.m.index))
	if err != nil || generation != sm.m.generation {
		return false
	}
	sm.l.mu.Lock()
	defer sm.l.mu.Unlock()
	return !sm.m.failed && !sm.l.isFrozen(sm.m) && sm.l.leader(sm.m).MayImport()
}

// checkThawed returns why the mirror is frozen (M6), or nil.
func (sm standbyMirror) checkThawed() error {
	sm.l.mu.Lock()
	defer sm.l.mu.Unlock()
	if sm.l.isFrozen(sm.m) {
		return cmp.Or(sm.m.problem, errUncompared)
	}
	return nil
}

func (sm standbyMirror) FetchLedgers(ctx context.Context, unless string) (*manifest.Ledgers, error) {
	if err := awaitComparisons(ctx, sm.checkThawed); err != nil {
		return nil, err
	}
	t := &sm.m.topic
	r := manifest.LedgersRequest{Topic: t.Name, TopicID: t.Import.SourceUUID(), Partition: sm.m.index, Unless: unless, Standby: t.ID}
	ledgers, err := sm.l.src.Ledgers(ctx, r)
	if err != nil {
		return nil, err
	}
	if ledgers.Digest == "" {
		return nil, errors.New("the response of http-servers has no ledgers")
	}
	return ledgers, sm.l.checkSourceLevel(ledgers.Level)
}
