package links

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/skeinmq/skein/internal/base/units"
	"github.com/skeinmq/skein/internal/base/wait"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/interbroker/call"
	"github.com/skeinmq/skein/internal/links/cutover"
	"github.com/skeinmq/skein/internal/links/report"
	"github.com/skeinmq/skein/internal/producing/importing"
)

const (
	// A request starts on no further topic after startWithin, and so ends within a client's timeout.
	startWithin      = 4 * time.Second
	concurrentTopics = 32
	askInterval      = 10 * time.Millisecond
	maxMargin        = 1 << 40
)

// question asks a leader about some partitions. The state of the topic selects what: whether they are
// ready (following), have drained (draining), or have skipped Margin offsets (failing-over).
type question struct {
	Topic      topology.Topic       `json:"topic"`
	Partitions []topology.Partition `json:"partitions"`
	Quiet      time.Duration        `json:"quiet,omitempty"`
	Margin     topology.Offset      `json:"margin,omitempty"`
	// Floors has offsets below which the margin must not start.
	Floors map[topology.Partition]topology.Offset `json:"floors,omitempty"`
}

// answer is yes if it has no Problem.
type answer = report.Partition

// Promote implements report.Admin.
func (s *Service) Promote(ctx context.Context, c core.Caller, name string, r report.Promote) ([]report.Outcome, error) {
	quiet := time.Duration(*cmp.Or(r.Quiet, new(topology.Duration(report.DefaultQuiet))))
	if err := s.authorize(c, core.OpAlter); err != nil {
		return nil, err
	}
	if quiet < 0 {
		return nil, core.Invalid("quiet: must not be negative")
	}
	metadata, err := s.sync(ctx, name) // the source may have added topics or partitions
	if err != nil {
		return nil, err
	}
	groups := s.readGroupsOnce(ctx)
	outcomes, err := s.eachTopic(ctx, c, name, r.Topics, r.DryRun, func(ctx context.Context, t topology.Topic) report.Outcome {
		if problem := metadata.obstacle(t.Name); problem != "" {
			return report.Outcome{Problem: problem}
		}
		gap := s.deferredGapOf(&t, groups)
		return s.promote(ctx, t, gap, quiet, r.DryRun)
	})
	return slices.DeleteFunc(outcomes, func(o report.Outcome) bool {
		t, _ := s.cfg.Catalog.Lookup(o.Topic)
		return len(r.Topics) == 0 && s.links[name].isOrphan(ctx, &t)
	}), err
}

// isOrphan reports whether t is a standby topic that the source has deleted, and that stays because the
// link excludes it. Only a failover can open it.
func (l *link) isOrphan(ctx context.Context, t *topology.Topic) bool {
	if !t.Import.Closed() || !l.followsDeletionOf(t.Import) || l.Topics.Match(t.Name) || !l.ready.Load() {
		return false
	}
	ctx, cancel := context.WithTimeout(ctx, proofTimeout)
	defer cancel()
	isDeleted, _ := l.src.HasDeleted(ctx, t) // without proof, it counts as a mirror
	return isDeleted
}

func (s *Service) promote(ctx context.Context, t topology.Topic, gap deferredGap, quiet time.Duration, dryRun bool) (o report.Outcome) {
	if t.Import.State == topology.ImportFailingOver {
		return report.Outcome{Problem: `a failover has begun; run "broker link failover" again`, Failed: true}
	}
	p, paused := cutover.New(t.Import, t.Partitions, time.Now()), time.Now()
	ends := make([]topology.Offset, t.Partitions)
	for {
		switch action := p.Next(time.Now()); {
		case action.Count:
			countCtx, cancel := context.WithDeadline(ctx, p.Deadline())
			p.Counted(s.links[t.Import.Source].checkPartitions(countCtx, &t))
			cancel()
		case action.Move != "" && dryRun:
			return report.Outcome{Problem: cmp.Or(p.Reason, s.links[t.Import.Source].checkPartitions(ctx, &t))}
		case action.Move == topology.ImportDone && gap.margin > 0:
			opened := s.failOver(ctx, t, gap, importing.Margin) // an earlier failover may have skipped as much
			opened.PausedMS = time.Since(paused).Milliseconds()
			return opened
		case action.Move != "":
			began := time.Now()
			moved, err := s.move(ctx, &t, action.Move, ends)
			if err != nil {
				p.Failed(err.Error())
				continue
			}
			t, ends = moved, make([]topology.Offset, moved.Partitions)
			if p.Moved(t.Import, t.Partitions, began); action.Move == topology.ImportDraining {
				paused = began
			} else {
				o.PausedMS = time.Since(paused).Milliseconds()
			}
		case action.Ask != nil:
			askCtx, cancel := context.WithDeadline(ctx, p.Deadline())
			answers := s.ask(askCtx, question{Topic: t, Partitions: action.Ask, Quiet: quiet})
			cancel()
			for _, a := range answers {
				if a.Problem != "" {
					a.Problem = fmt.Sprintf("partition %d: %s", a.Partition, a.Problem)
				}
				p.Answered(a.Partition, a.Problem)
				ends[a.Partition] = a.End // the last answer is that of the drained partition
				if a.Failed {
					o.Problem, o.Failed = a.Problem, true
				}
			}
			if p.Next(time.Now()).Ask != nil {
				wait.Sleep(ctx, askInterval)
			}
		case p.State.State == topology.ImportDone:
			return report.Outcome{PausedMS: o.PausedMS}
		default:
			o.Problem = cmp.Or(o.Problem, p.Reason, "the promotion timed out")
			return o
		}
	}
}

func (s *Service) move(ctx context.Context, t *topology.Topic, state topology.ImportState, ends []topology.Offset) (topology.Topic, error) {
	if state == topology.ImportDone {
		return s.cfg.Catalog.FinishMirror(ctx, t, nil, ends)
	}
	return s.cfg.Catalog.MoveImport(ctx, t, state)
}

// checkPartitions returns why the source may have more partitions than t, or "".
func (l *link) checkPartitions(ctx context.Context, t *topology.Topic) string {
	if !l.ready.Load() {
		return "the broker is starting"
	}
	n, err := l.src.Partitions(ctx, t.Name)
	if err != nil {
		return fmt.Sprintf("count the source's partitions: %v", err)
	} else if n > t.Partitions {
		return fmt.Sprintf("the source has %d partitions, and the mirror %d so far", n, t.Partitions)
	}
	return ""
}

// Failover implements report.Admin. It also works for a link that has left the links file.
func (s *Service) Failover(ctx context.Context, c core.Caller, name string, r report.Failover) ([]report.Outcome, error) {
	if err := s.authorize(c, core.OpAlter); err != nil {
		return nil, err
	}
	if r.Margin < 0 || r.Margin > maxMargin {
		return nil, core.Invalid("margin %d: must be 1 to %d", r.Margin, int64(maxMargin))
	}
	var unfinished []report.Outcome // clients could not use their names
	if len(r.Topics) == 0 {
		unfinished = s.finishRetirements(ctx, name)
		retired := s.retiredTopicsOf(name)
		hasDeletedTopics := len(retired) > 0 || len(unfinished) > 0
		if hasDeletedTopics && len(s.topicsOf(name)) == 0 {
			return append(s.releaseNames(ctx, retired), unfinished...), nil
		}
	}
	groups := s.readGroupsOnce(ctx)
	outcomes, err := s.eachTopic(ctx, c, name, r.Topics, false, func(ctx context.Context, t topology.Topic) report.Outcome {
		gap := s.deferredGapOf(&t, groups)
		return s.failOver(ctx, t, gap, cmp.Or(r.Margin, importing.Margin))
	})
	return append(outcomes, unfinished...), err
}

// failOver opens t after a margin, without asking the source.
func (s *Service) failOver(ctx context.Context, t topology.Topic, gap deferredGap, margin topology.Offset) (o report.Outcome) {
	t, err := s.cfg.Catalog.MoveImport(ctx, &t, topology.ImportFailingOver)
	if err != nil {
		return report.Outcome{Problem: err.Error()}
	}
	q := question{Topic: t, Margin: margin + gap.margin, Floors: gap.committed}
	for p := range topology.Partition(t.Partitions) {
		q.Partitions = append(q.Partitions, p)
	}
	for deadline := time.Now().Add(cutover.Timeout); len(q.Partitions) > 0; wait.Sleep(ctx, askInterval) {
		if time.Now().After(deadline) {
			return o
		}
		answers := s.ask(ctx, q)
		q.Partitions, o.Problem = nil, ""
		for _, a := range answers {
			if a.Problem == "" {
				o.Partitions = append(o.Partitions, a)
			} else {
				q.Partitions, o.Problem = append(q.Partitions, a.Partition), fmt.Sprintf("partition %d: %s", a.Partition, a.Problem)
			}
		}
	}
	slices.SortFunc(o.Partitions, func(a, b answer) int { return cmp.Compare(a.Partition, b.Partition) })
	err = s.skipFiredTicks(ctx, &t, o.Partitions)
	if err != nil {
		return report.Outcome{Problem: fmt.Sprintf("update its schedules: %v", err)}
	}
	margins, ends := make([]topology.Margins, t.Partitions), make([]topology.Offset, t.Partitions)
	for _, a := range o.Partitions {
		margins[a.Partition], ends[a.Partition] = margins[a.Partition].Add(a.Margin.From, a.Margin.To), a.End
	}
	if err := s.lowerBoundaries(ctx, &t, o.Partitions); err != nil {
		return report.Outcome{Problem: fmt.Sprintf("update its boundaries: %v", err)}
	}
	if _, err := s.cfg.Catalog.FinishMirror(ctx, &t, margins, ends); err != nil {
		o.Problem = err.Error()
	}
	return o
}

// eachTopic runs open on the named topics of a link, or on all, unless they are open already.
func (s *Service) eachTopic(ctx context.Context, c core.Caller, name string, names []string, dryRun bool, open func(context.Context, topology.Topic) report.Outcome) ([]report.Outcome, error) {
	topics := s.topicsOf(name)
	if _, err := s.link(name); len(topics) == 0 {
		return nil, cmp.Or(err, fmt.Errorf("%w: link %s has no topics", topology.ErrConflict, name))
	}
	for _, topic := range names {
		if !slices.ContainsFunc(topics, func(t topology.Topic) bool { return t.Name == topic }) {
			return nil, core.Invalid("topic %.250q: not a mirror of link %s", topic, name)
		}
	}
	topics = slices.DeleteFunc(topics, func(t topology.Topic) bool { return len(names) > 0 && !slices.Contains(names, t.Name) })
	began := time.Now()
	return mapConcurrently(topics, concurrentTopics, func(t topology.Topic) (o report.Outcome) {
		switch {
		case !t.Import.Closed():
		case ctx.Err() != nil || time.Since(began) > startWithin:
			o.Problem = "not attempted yet"
		default:
			// A client that disconnects must not leave the topic draining.
			ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), 3*cutover.Timeout)
			defer cancel()
			if o = open(ctx, t); o.Problem == "" && !dryRun {
				s.cfg.Logger.Info().Str("link", name).Str("topic", t.Name).Str("principal", c.Principal).Msg("mirror topic is open to clients")
			}
		}
		o.Topic = t.Name
		return o
	}), nil
}

// ask returns an answer for each partition of q, from its leader.
func (s *Service) ask(ctx context.Context, q question) (answers []answer) {
	byLeader := map[topology.Ordinal][]topology.Partition{}
	for _, p := range q.Partitions {
		if leader, err := s.cfg.Cluster.Leader(q.Topic.PartitionToken(p)); err != nil {
			answers = append(answers, answer{Partition: p, Problem: err.Error()})
		} else {
			byLeader[leader] = append(byLeader[leader], p)
		}
	}
	for _, r := range call.EachOf(byLeader, func(leader topology.Ordinal, partitions []topology.Partition) ([]answer, error) {
		q := q
		q.Partitions = partitions
		return s.askCall.At(ctx, leader, q)
	}) {
		if r.Err == nil && len(r.Value) == len(byLeader[r.Broker]) {
			answers = append(answers, r.Value...)
			continue
		}
		for _, p := range byLeader[r.Broker] {
			answers = append(answers, answer{Partition: p, Problem: fmt.Sprintf("broker %d: %v", r.Broker, r.Err)})
		}
	}
	return answers
}

// answer is the leader's side of ask.
func (s *Service) answer(ctx context.Context, q question) ([]answer, error) {
	t := &q.Topic
	if known, _ := s.cfg.Catalog.Lookup(t.Name); known.ID != t.ID || known.Import != t.Import {
		if _, err := s.cfg.Catalog.MoveImport(ctx, t, t.Import.State); err != nil { // updates the view
			return nil, err
		}
	}
	if t.Import.State == topology.ImportFailingOver {
		return s.skipMargins(ctx, &q), nil
	}
	return mapConcurrently(q.Partitions, concurrentTopics, func(p topology.Partition) answer {
		a := answer{Partition: p}
		l, err := s.link(t.Import.Source)
		if err == nil {
			a.End, err = l.check(ctx, &q, p)
		}
		if err != nil {
			_, a.Failed = errors.AsType[permanent](err)
			a.Problem = err.Error()
		}
		return a
	}), nil
}

// check returns why a partition is not ready or has not drained (M10), or else the end of a drained one.
func (l *link) check(ctx context.Context, q *question, p topology.Partition) (topology.Offset, error) {
	l.mu.Lock()
	m := l.mirrors[q.Topic.Log(p)]
	err := m.ready(q.Quiet)
	quiesced := err == nil && l.leader(m).Quiesced(q.Topic.Import)
	l.mu.Unlock()
	if err == nil {
		err = l.checkWorkers(ctx, m, q)
	}
	for _, gap := range l.s.gaps(q.Topic.Log(p)) { // repair takes a while to declare one lost
		if err == nil && !l.s.isElsewhere(ctx, m.log(), gap.From, gap.To) {
			err = fmt.Errorf("the reachable brokers of this cluster lack records between offsets %d and %d", gap.From, gap.To-1)
		}
	}
	switch {
	case err != nil || q.Topic.Import.State == topology.ImportFollowing:
		return 0, err
	case !quiesced:
		return 0, errors.New("forwarded writes have not finished")
	}
	start := q.Topic.PartitionToken(p)
	if err := l.s.cfg.Confirm(ctx, start, time.Now()); err != nil {
		return 0, err
	}
	end, err := l.sourceOffset(ctx, m, timeLatest)
	if generation, notLeader := l.s.cfg.Led.Lead(start); notLeader != nil || generation != m.generation {
		return 0, topology.ErrNotLeader
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if err == nil && m.end != end {
		err = fmt.Errorf("the mirror ends at offset %d, and the source at %d", m.end, end)
	}
	return end, cmp.Or(err, m.ready(q.Quiet))
}

// ready returns why m, which may be nil, cannot expect to drain.
func (m *mirror) ready(quiet time.Duration) error {
	switch {
	case m != nil && m.hole != nil:
		return m.hole
	case m != nil && m.problem != nil:
		return m.problem
	case m != nil && m.throttled() && (!m.verified || time.Since(m.caughtUp) > 4*fetchWait):
		return fmt.Errorf("%w; the mirror is at least %s behind", errThrottled, units.Count(max(0, m.sourceEnd-m.end), "offset"))
	case m == nil || m.contact.IsZero() || !m.verified:
		return errors.New("its leader is starting to mirror it")
	case m.sourceStable < m.sourceEnd:
		return errors.New("the source has an open transaction")
	case time.Since(m.caughtUp) > 4*fetchWait:
		return fmt.Errorf("the mirror is %s behind", units.Count(max(0, m.sourceEnd-m.end), "offset"))
	case time.Since(m.foreign) < quiet:
		return fmt.Errorf("a producer wrote directly to the source within the last %s", topology.Duration(quiet))
	}
	return nil
}

// skipMargin moves the end of a partition above all offsets that the source may have assigned, and
// returns the mirror's last state. An import in flight either precedes the skip or fails (M1).
// The caller flushes part.
func (s *Service) skipMargin(ctx context.Context, part *importing.Partition, floor, margin topology.Offset) (a answer, _ error) {
	t := &part.Topic
	p := part.Index
	a.End = part.Next()          // the mirror's end is more exact: it excludes the margin of an earlier attempt
	var assigned topology.Offset // by the source, as far as is known
	if l := s.links[t.Import.Source]; l != nil {
		l.mu.Lock()
		if m := l.mirrors[t.Log(p)]; m != nil {
			l.failForwards(m, errRetry)
			a = m.status()
			assigned = m.sourceEnd
		}
		l.mu.Unlock()
	}
	if a.HasStopped() { // the source's end does not show what the mirror lacks
		a.SourceEnd, a.Contact = nil, time.Time{}
	}
	a.Problem, a.Failed, a.Continues = "", false, false
	part.IsMargin = true
	if err := part.SkipToNow(max(part.Next(), a.End, assigned, floor) + margin); err != nil {
		return a, err
	}
	a.Margin = topology.OffsetSpan{From: s.cfg.Margins.RecordsEnd(ctx, t, p, part.Committed()), To: part.Next()}
	if a.SourceEnd == nil { // after a restart, End may include the margin of an earlier attempt
		a.End = min(a.End, a.Margin.From)
	}
	a.Newest = s.lastRecordTime(ctx, part, a.Margin.From)
	return a, nil
}

// lastRecordTime returns the append time of the batch that ends at recordsEnd. Later batches, such as the
// margin of an earlier attempt, can be much newer. A failover must not fail for it, so the time is zero if
// it is unknown, and schedules may then repeat a tick.
func (s *Service) lastRecordTime(ctx context.Context, part *importing.Partition, recordsEnd topology.Offset) time.Time {
	if recordsEnd == part.Committed() {
		appended, _ := part.LastAppend()
		return appended
	}
	last, isRetained, _ := s.lastBatch(ctx, &part.Topic, part.Index, recordsEnd)
	if !isRetained {
		return time.Time{}
	}
	return time.UnixMilli(last.Header.AppendTime()).UTC()
}
