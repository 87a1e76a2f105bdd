package restore

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"sync/atomic"
	"time"

	"github.com/skeinmq/skein/internal/apiclient"
	"github.com/skeinmq/skein/internal/archive/backup/cut"
	"github.com/skeinmq/skein/internal/archive/objectstore"
	"github.com/skeinmq/skein/internal/archive/restore/receiver"
	"github.com/skeinmq/skein/internal/base/wait"
	"github.com/skeinmq/skein/internal/core/manifest"
	"github.com/skeinmq/skein/internal/core/topology"
	"golang.org/x/sync/errgroup"
)

const (
	// parallelism bounds the requests in flight. Each holds one archived object in memory.
	parallelism = 8
	// requestBytes bounds the batches of a request, unless a single batch is larger.
	requestBytes = 1 << 20
	// requestItems bounds the topics of a request, or its pairs of a group and a topic. The broker
	// applies them one after another, within the request's timeout.
	requestItems = 20
)

// Run executes a Plan. Set its exported fields, and call Do once.
type Run struct {
	Plan   *Plan
	Store  objectstore.Store
	Client *apiclient.Client
	// Patience is how long a step is retried while it makes no progress.
	Patience time.Duration
	// Warn receives what the operator should know, from several goroutines.
	Warn func(text string)

	topics         []*restoring // those that this run has yet to open, until it finds them damaged or failed
	failures       failures
	byName         map[string]*restoring
	offsets, bytes atomic.Int64
}

type restoring struct {
	*Topic
	created    topology.Topic     // in the target
	margins    []topology.Margins // by partition, each set by its copy
	partitions []*partition
	open       bool
	failed     atomic.Bool // a part of it has, so it stays closed
}

// Progress counts what has reached the cluster.
type Progress struct {
	Offsets, TotalOffsets int64 // including those of earlier runs
	Bytes                 int64 // sent by this run
}

// Progress may be called while Do runs.
func (r *Run) Progress() Progress {
	p := Progress{Offsets: r.offsets.Load(), Bytes: r.bytes.Load()}
	for _, t := range r.Plan.pending() {
		p.TotalOffsets += t.Offsets()
	}
	return p
}

// Do restores in this order (A17). After an error, a new plan for the same request resumes it.
//
//  1. Accounts and schemas, so that no record is readable before its ACLs and its schema exist.
//  2. The topics, closed to writers.
//  3. The records of all partitions.
//  4. The groups, whose offsets may not exceed the ends of their partitions, and the schedules.
//  5. Each topic is opened.
//
// A topic with a hole stays closed unless the plan salvages it, and the others go on. The error then
// matches ErrIncomplete, and Results has the holes. Likewise, any other failure after step 1 keeps only
// the topics closed that it concerns.
func (r *Run) Do(ctx context.Context) error {
	for _, step := range []func(context.Context) error{r.applyShared, r.createTopics, r.copyRecords, r.applyGroups, r.applySchedules, r.openTopics} {
		if err := step(ctx); err != nil {
			return errors.Join(append(r.failures.errs, err)...)
		}
		r.topics = slices.DeleteFunc(r.topics, func(t *restoring) bool { return t.failed.Load() })
	}
	if len(r.failures.errs) > 0 {
		return errors.Join(r.failures.errs...)
	}
	if len(r.topics) < len(r.byName) {
		return fmt.Errorf("%w, so %d of %d topics are unfinished and reject writes", ErrIncomplete, len(r.byName)-len(r.topics), len(r.Plan.Topics))
	}
	return nil
}

// ErrIncomplete means that a restore has finished all but the damaged topics.
var ErrIncomplete = errors.New("the backup is damaged")

// errDiverged means that a partition is not where the last request left it, because of another run
// or a loss of acknowledged writes.
var errDiverged = errors.New("the partition ends at an unexpected offset")

// storeError is a failed request to the store.
type storeError struct{ error }

func (e storeError) Unwrap() error { return e.error }

func transient(err error) bool {
	if _, ok := errors.AsType[storeError](err); ok {
		return !errors.Is(err, cut.ErrExpired)
	}
	return errors.Is(err, errDiverged) || errors.Is(err, errSizeUnknown) || apiclient.OutcomeOf(err) != apiclient.Rejected
}

// retry repeats attempt after transient errors, until none has made progress for r.Patience.
func (r *Run) retry(ctx context.Context, attempt func() (progressed bool, _ error)) error {
	deadline := time.Now()
	if !r.failures.exhausted.Load() {
		deadline = deadline.Add(r.Patience)
	}
	for delay := 10 * time.Millisecond; ; delay = min(2*delay, time.Second) {
		progressed, err := attempt()
		if progressed {
			deadline, delay = time.Now().Add(r.Patience), 10*time.Millisecond
		}
		switch {
		case err == nil:
			r.failures.exhausted.Store(false)
			return nil
		case !transient(err):
			return err
		case !time.Now().Before(deadline):
			r.failures.exhausted.Store(true)
			return err
		}
		if _, lost := errors.AsType[*apiclient.ConnError](err); lost {
			r.Client.Rotate()
		}
		if !wait.Sleep(ctx, delay) {
			return ctx.Err()
		}
	}
}

// each calls fn for all items, some at a time, and stops at the first error.
func each[T any](ctx context.Context, items []T, fn func(context.Context, T) error) error {
	g, running := errgroup.WithContext(ctx)
	g.SetLimit(parallelism)
	for _, item := range items {
		if running.Err() == nil {
			g.Go(func() error { return fn(running, item) })
		}
	}
	if err := g.Wait(); err != nil {
		return err
	}
	return ctx.Err()
}

func (r *Run) apply(ctx context.Context, doc manifest.Document) (applied receiver.Applied, _ error) {
	err := r.retry(ctx, func() (_ bool, err error) {
		applied, err = r.applyOnce(ctx, doc)
		return false, err
	})
	return applied, err
}

func (r *Run) applyOnce(ctx context.Context, doc manifest.Document) (applied receiver.Applied, _ error) {
	metadata := receiver.Metadata{Source: r.Plan.Cut.Key, Document: doc, BackupRetentionMS: r.Plan.backupRetentionMS}
	_, err := r.Client.Call(ctx, http.MethodPost, "/v1/restore/metadata", metadata, &applied)
	return applied, err
}

func (r *Run) applyShared(ctx context.Context) (err error) {
	doc := r.Plan.Shared
	if r.Plan.Partial {
		if doc.Schemas.Versions, err = r.protectSubjects(ctx, doc.Schemas.Versions); err != nil {
			return err
		}
	}
	applied, err := r.apply(ctx, doc)
	if applied.AccountsIgnored {
		r.Warn("authentication is off in this cluster, so users, tokens, ACLs and quotas are not restored")
	}
	switch apiclient.ReasonOf(err) {
	case topology.ReasonAccountsRejected:
		return fmt.Errorf("%w\nTo restore without them, use --skip accounts", err)
	case topology.ReasonSchemasRejected:
		return fmt.Errorf("%w\n%s", err, skipSchemasHint)
	}
	return err
}

func (r *Run) createTopics(ctx context.Context) error {
	r.byName = map[string]*restoring{}
	for _, t := range r.Plan.pending() {
		r.byName[t.Name] = &restoring{Topic: t, margins: make([]topology.Margins, len(t.Logs))}
		r.topics = append(r.topics, r.byName[t.Name])
	}
	requests := slices.Collect(slices.Chunk(r.topics, requestItems))
	itself := func(t *restoring) []*restoring { return []*restoring{t} }
	return eachBatch(ctx, &r.failures, requests, itself, func(ctx context.Context, topics []*restoring) error {
		var doc manifest.Document
		for _, t := range topics {
			doc.Topics = append(doc.Topics, t.Topic.Topic)
		}
		applied, err := r.apply(ctx, doc)
		for i, created := range applied.Topics[:min(len(topics), len(applied.Topics))] {
			topics[i].created = created
		}
		if apiclient.ReasonOf(err) == topology.ReasonNoArchive { // the plan could not find out
			return fmt.Errorf("%w\n%s", err, skipTieringHint)
		}
		return err
	})
}

func (r *Run) copyRecords(ctx context.Context) error {
	var partitions []*partition
	for _, t := range r.topics {
		for _, l := range t.Logs {
			p := &partition{run: r, topic: t, log: l, span: receiver.Span{Topic: t.Name, TopicID: t.created.ID, Partition: l.Partition, Start: l.Start}}
			if t.created.Import.Closed() { // its only margins are holes
				for _, run := range t.created.MarginsOf(l.Partition) {
					p.holes = append(p.holes, cut.Hole{From: run[0], To: run[1], Cause: errSkippedEarlier})
				}
			}
			t.partitions = append(t.partitions, p)
		}
		partitions = append(partitions, t.partitions...)
	}
	err := each(ctx, partitions, func(ctx context.Context, p *partition) error {
		if p.topic.failed.Load() {
			return nil
		}
		err := r.retry(ctx, func() (bool, error) {
			before := p.reached
			err := p.copy(ctx)
			if p.stopped {
				return false, nil
			}
			return p.reached > before, err
		})
		if apiclient.StatusOf(err) == http.StatusConflict && r.isOpen(ctx, p.topic) {
			p.advance(p.log.End)
		} else if err != nil {
			return r.failures.isolate(ctx, fmt.Errorf("%s/%d: %w", p.span.Topic, p.span.Partition, err), p.topic)
		}
		return nil
	})
	r.topics = slices.DeleteFunc(r.topics, func(t *restoring) bool {
		return slices.ContainsFunc(t.partitions, func(p *partition) bool { return p.stopped })
	})
	return err
}

var errSkippedEarlier = errors.New("skipped by an earlier run")

// isOpen reports whether a concurrent run, or the last request of an interrupted one, has finished t.
func (r *Run) isOpen(ctx context.Context, t *restoring) bool {
	applied, err := r.apply(ctx, manifest.Document{Topics: []manifest.Topic{t.Topic.Topic}})
	return err == nil && len(applied.Topics) == 1 && applied.Topics[0].ID == t.created.ID && !applied.Topics[0].Import.Closed()
}

func topicPath(name string) string { return "/v1/restore/topics/" + url.PathEscape(name) }

func (r *Run) openTopics(ctx context.Context) error {
	return each(ctx, r.topics, func(ctx context.Context, t *restoring) error {
		done := receiver.Completion{TopicID: t.created.ID, Margins: t.margins}
		for _, l := range t.Logs {
			done.Ends = append(done.Ends, r.Plan.end(l))
		}
		err := r.retry(ctx, func() (bool, error) {
			if err := r.fitRetention(ctx, t); err != nil {
				return false, err
			}
			_, err := r.Client.Call(ctx, http.MethodPost, topicPath(t.Name)+"/finish", done, nil)
			t.open = err == nil
			return false, err
		})
		return r.failures.isolate(ctx, err, t)
	})
}
