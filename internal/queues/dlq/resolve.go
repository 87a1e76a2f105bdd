package dlq

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/google/uuid"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/deadletter"
	"github.com/skeinmq/skein/internal/core/recordbatch"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/interbroker/call"
	"golang.org/x/sync/errgroup"
)

const (
	// batchLetters is how many letters one call resolves.
	batchLetters = 2000
	// concurrentCopies is how many copies of jobs are appended at once, so that they share commits.
	concurrentCopies = 64

	resolveTimeout = 8 * time.Second
	retryTimeout   = 4 * time.Second // leaves time for the markers
	countTimeout   = time.Second
)

type resolveRequest struct {
	selection
	Sources []string `json:"sources,omitempty"` // the topics whose jobs may be retried
	Discard bool     `json:"discard,omitempty"`
	Produce bool     `json:"produce,omitempty"`
	DryRun  bool     `json:"dryRun,omitempty"`

	OnlyThisQueue bool `json:"onlyThisQueue,omitempty"`
	// RunsLatest means that the copy of a job could replace a later one of its key (Q17).
	RunsLatest bool `json:"runsLatest,omitempty"`
	// WasRetried means that the caller has retried the jobs, so only their markers are missing.
	WasRetried bool `json:"wasRetried,omitempty"`
	// Group is set if the action names a group.
	Group *groupRequest `json:"group,omitempty"`
}

type resolveResult struct {
	progress
	Result core.DeadLetterResult `json:"result"`
	// Undecided are topics that the request has no grant for. If there are any, nothing was done.
	Undecided []string `json:"undecided,omitempty"`
}

// fate is what an action has done with a letter.
type fate string

const (
	deferred  fate = "" // nothing yet, or that is unknown
	skipped   fate = "skipped"
	retried        = fate(core.LetterRetried)
	produced       = fate(core.LetterProduced)
	finished       = fate(core.LetterFinished)
	discarded      = fate(core.LetterDiscarded)
)

func (f fate) closesLetter() bool { return f != deferred && f != skipped }

// letter is a letter of a batch.
type letter struct {
	entry
	fate   fate
	reason core.SkipReason // if it is skipped
	// isReplaced means that it is finished because its key has a later job.
	isReplaced bool
}

func (l *letter) skip(reason core.SkipReason) {
	l.fate = skipped
	l.reason = reason
}

// batch is the part of an action that one call performs.
type batch struct {
	cfg     *Config
	log     *letterLog
	req     *resolveRequest
	letters []*letter // by offset
}

// handleResolve fails only if it makes no progress, or cannot tell what it has done.
func (l *leader) handleResolve(ctx context.Context, r resolveRequest) (res resolveResult, _ error) {
	if !r.DryRun {
		unlock, isLocked := l.lock(ctx, lockKey{r.TopicID, r.Partition, r.Queue})
		if !isLocked {
			return resolveResult{progress: progress{Next: r.From}}, ctx.Err()
		}
		defer unlock()
	}
	log, err := openLog(ctx, &l.cfg, &r.selection)
	if err != nil {
		return res, err
	}
	ctx = core.WithCaller(ctx, log.caller)
	b := &batch{cfg: &l.cfg, log: log, req: &r}
	res.progress, err = l.visit(ctx, log, &r.selection, func(e *entry) bool {
		if len(b.letters) == batchLetters {
			return false
		}
		b.letters = append(b.letters, &letter{entry: *e})
		return true
	})
	if err != nil || len(b.letters) == 0 {
		return res, err
	}
	if err := log.topic.CheckOpen(); err != nil { // it would reject the markers
		return res, err
	}
	undecided := b.undecidedTopics()
	if len(undecided) > 0 {
		return resolveResult{progress: progress{Next: r.From}, Undecided: undecided}, nil
	}

	// A retry that was abandoned before its marker would be repeated by the next action.
	ctx = context.WithoutCancel(ctx)
	var delay error // why some letters are deferred
	switch {
	case r.Discard:
		for _, l := range b.letters {
			l.fate = discarded
		}
	case r.WasRetried:
		b.acceptRetried()
	default:
		delay = b.retry(ctx)
	}
	if err := b.mark(ctx); err != nil {
		return resolveResult{}, err
	}
	b.countResolved(ctx)
	b.report(&res)
	if res.Result.Matched == 0 && delay != nil {
		return resolveResult{}, delay
	}
	return res, nil
}

// acceptRetried sets the fates of letters whose jobs the caller has retried.
func (b *batch) acceptRetried() {
	for _, l := range b.letters {
		if l.genuine {
			l.fate = retried
		} else {
			l.skip(core.SkipUnverified) // its content may not be the job's
		}
	}
}

// retry sets the fates of the letters. The error says why some stay deferred.
func (b *batch) retry(ctx context.Context) (delay error) {
	ctx, cancel := context.WithTimeout(ctx, retryTimeout)
	defer cancel()
	var topics []string // in the order of their first letters, so that the cursor advances first
	byTopic := map[string][]*letter{}
	for _, l := range b.letters {
		switch {
		case !b.req.grantOf(l.topic).Read:
			l.skip(core.SkipForbidden)
		case !l.genuine && !b.req.redelivers():
			l.skip(core.SkipUnverified)
		case b.req.isForQueue() && !slices.Contains(b.req.Sources, l.topic):
			l.skip(core.SkipUnsubscribed)
		default:
			if byTopic[l.topic] == nil {
				topics = append(topics, l.topic)
			}
			byTopic[l.topic] = append(byTopic[l.topic], l)
		}
	}
	for _, topic := range topics {
		delay = cmp.Or(delay, b.retryTopic(ctx, topic, byTopic[topic]))
	}
	return delay
}

func (b *batch) retryTopic(ctx context.Context, name string, letters []*letter) error {
	t, err := b.cfg.Topics.Find(ctx, name)
	if errors.Is(err, topology.ErrUnknownTopic) {
		for _, l := range letters {
			l.skip(core.SkipNoCopy)
		}
		return nil
	} else if err != nil {
		return err
	}

	var stored, gone []*letter
	var jobs []topology.JobID
	for _, l := range letters {
		if l.topicID == "" || t.HasOffsetsOf(l.topicID) {
			stored = append(stored, l)
			jobs = append(jobs, l.job())
		} else {
			gone = append(gone, l)
		}
	}
	retry := b.cfg.Retrier.Retry
	if b.req.redelivers() {
		retry = b.redeliver
	}
	outcomes, delay := retry(ctx, b.req.Queue, &t, jobs, b.req.DryRun)
	for i, l := range stored {
		switch outcomes[i] {
		case deadletter.Retried:
			l.fate = retried
		case deadletter.Finished, deadletter.Replaced:
			l.fate = finished
			l.isReplaced = outcomes[i] == deadletter.Replaced
		case deadletter.Gone:
			gone = append(gone, l)
		}
	}

	var copies []*letter
	for _, l := range gone {
		switch {
		case b.req.RunsLatest, t.Config.Compacts(): // a copy would replace the later records of its key
			l.skip(core.SkipMaybeStale)
		case !l.hasCopy:
			l.skip(core.SkipNoCopy)
		case !b.req.grantOf(name).Copy:
			l.skip(core.SkipGone)
		case b.req.DryRun:
			l.fate = produced
		default:
			copies = append(copies, l)
		}
	}
	return cmp.Or(delay, b.produce(ctx, &t, copies))
}

// produce appends the content of some of the letters to topic t, and leaves the others deferred.
func (b *batch) produce(ctx context.Context, t *topology.Topic, letters []*letter) error {
	slices.SortFunc(letters, func(a, b *letter) int { return cmp.Compare(a.offset, b.offset) })
	var offsets []topology.Offset
	for _, l := range letters {
		offsets = append(offsets, l.offset)
	}
	contents := map[topology.Offset]recordbatch.Record{}
	covered, err := b.log.readEach(ctx, offsets, pageBytes, func(r *recordbatch.Record) {
		contents[r.Offset] = clone(deadletter.Content(r))
	})
	if err != nil {
		return err
	}
	var appends errgroup.Group
	appends.SetLimit(concurrentCopies)
	deadline := time.Now().Add(lookupTime)
	for _, l := range letters[:covered] {
		if content, exists := contents[l.offset]; exists {
			appends.Go(func() error { return b.produceOne(ctx, t, l, content) })
		} else {
			l.skip(core.SkipNoCopy)
		}
		if time.Now().After(deadline) {
			break
		}
	}
	return appends.Wait()
}

// produceOne uses an idempotency key, so that repeating an interrupted action does not append twice.
func (b *batch) produceOne(ctx context.Context, t *topology.Topic, l *letter, content recordbatch.Record) error {
	content.Timestamp = core.NoTimestamp
	if b.req.OnlyThisQueue {
		deadletter.AddressTo(&content, b.req.Queue)
	}
	_, err := b.cfg.Appender.Append(ctx, b.log.caller, &core.AppendRequest{
		Topic: t.Name, TopicID: t.ID, Records: core.Records{content}, SameKey: true, SpreadKeyless: true,
		IdempotencyKey: fmt.Sprintf("dlq-copy:%s:%d:%d", b.log.topic.ID, b.log.partition, l.offset),
	})
	switch {
	case err == nil:
		l.fate = produced
	case errors.Is(err, topology.ErrTooLarge), errors.Is(err, topology.ErrInvalid): // the topic's rules have changed
		l.skip(core.SkipNoCopy)
	default:
		return fmt.Errorf("produce a copy to %s: %w", t.Name, err)
	}
	return nil
}

// mark closes the letters that the batch has resolved.
func (b *batch) mark(ctx context.Context) error {
	if b.req.DryRun {
		return nil
	}
	t := &b.log.topic
	var markers core.Records
	for _, l := range b.letters {
		if !l.fate.closesLetter() {
			continue
		}
		marker := deadletter.Marker(b.req.Queue, l.offset, l.fate == discarded)
		if t.Config.Compacts() { // which needs a key, and would soon delete a null value
			marker.Key = fmt.Appendf(nil, "%s:%d", deadletter.HeaderSentBack, l.offset)
			marker.Value = []byte{}
		}
		deadletter.SetGenuine(&marker)
		markers = append(markers, marker)
	}
	if len(markers) == 0 {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, call.Timeout)
	defer cancel()
	err := b.removeMessages(ctx)
	if err != nil {
		return fmt.Errorf("%w: the letters could not be removed from queue %s: %v", topology.ErrOutcomeUnknown, t.Name, err)
	}
	err = b.cfg.Appender.AppendMarkers(ctx, b.log.caller, &core.AppendRequest{
		Topic: t.Name, TopicID: t.ID, Partition: b.log.partition, HasPartition: true, Records: markers,
		// A key flags the batch, which makes a queue on this topic look for markers in it.
		IdempotencyKey: "dlq-mark:" + uuid.NewString(),
	})
	if err != nil && !b.req.Discard {
		return fmt.Errorf("%w: jobs were retried, but their letters in %s could not be closed: %v", topology.ErrOutcomeUnknown, t.Name, err)
	}
	return err
}

// countResolved reports the closed letters to the ledgers of their jobs.
func (b *batch) countResolved(ctx context.Context) {
	if b.req.DryRun || !b.req.isForQueue() {
		return
	}
	type source struct{ name, id string }
	closed := map[source]map[topology.Partition]int64{}
	for _, l := range b.letters {
		if !l.genuine || !l.fate.closesLetter() {
			continue
		}
		key := source{l.topic, l.topicID}
		if closed[key] == nil {
			closed[key] = map[topology.Partition]int64{}
		}
		closed[key][l.jobPartition]++
	}
	ctx, cancel := context.WithTimeout(ctx, countTimeout)
	defer cancel()
	for from, letters := range closed {
		t, err := b.cfg.Topics.Find(ctx, from.name)
		if err == nil && t.HasOffsetsOf(from.id) {
			b.cfg.Retrier.CountResolved(ctx, b.req.Queue, &t, letters)
		}
	}
}

// report counts the letters. The next call starts at the first deferred one, and meets the later
// letters again unless they were closed. Those are therefore not counted yet.
func (b *batch) report(res *resolveResult) {
	sum := &res.Result
	isBehindDeferred := false
	for _, l := range b.letters {
		if l.fate == deferred && !isBehindDeferred {
			isBehindDeferred = true
			res.progress = progress{Next: l.offset}
		}
		wasClosed := l.fate.closesLetter() && !b.req.DryRun
		if isBehindDeferred && !wasClosed {
			continue
		}
		sum.Matched++
		location := core.LetterLocation{Partition: b.log.partition, Offset: l.offset}
		if b.req.Group != nil && l.fate.closesLetter() {
			sum.ClosedLetters = append(sum.ClosedLetters, core.ClosedLetter{ID: l.job().String(), Letter: location, Outcome: core.LetterOutcome(l.fate)})
		}
		switch l.fate {
		case retried:
			sum.Retried++
		case produced:
			sum.Produced++
		case finished:
			sum.Finished++
			if l.isReplaced {
				sum.Replaced++
			}
		case discarded:
			sum.Discarded++
		case skipped:
			sum.Skipped++
			sum.SkippedLetters = append(sum.SkippedLetters, core.SkippedLetter{ID: l.job().String(), Letter: location, Reason: l.reason})
		}
	}
}
