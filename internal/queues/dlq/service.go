// Package dlq lists, counts, retries and discards the dead letters of queues and consumer groups.
//
// All state is in the dead-letter topic. A letter is open until a marker with its offset follows it in
// the same partition (see deadletter.Marker). An SQS dead-letter queue also closes letters (sqs.go).
//
//  1. Any broker accepts a request, and visits the partitions of the dead-letter topic in order
//     (service.go). When its time is up, it returns its position as a cursor (cursor.go).
//  2. A partition's leader reads the log to its confirmed end, and caches the open letters (index.go,
//     cache.go). Without that cache, each page would have to read all later records for their markers.
//  3. The leader serves a part of the request from the index (leader.go).
//  4. A retry first stores the jobs in their ledgers, and then writes the markers (resolve.go). An
//     interruption between the two leaves the letters open, so it can repeat a job but loses none.
//     A consumer group gets a redelivery of each record instead (group.go).
//  5. The leader resolves one batch of a queue's letters in a partition at a time (lock.go), and
//     completes it even if its caller has left. So concurrent actions never retry a letter twice.
package dlq

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"time"

	"github.com/google/uuid"
	"github.com/prometheus/client_golang/prometheus"
	"github.com/skeinmq/skein/internal/base/fair"
	"github.com/skeinmq/skein/internal/base/wait"
	"github.com/skeinmq/skein/internal/consuming/read"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/deadletter"
	"github.com/skeinmq/skein/internal/core/token"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/interbroker/call"
	"golang.org/x/sync/errgroup"
)

const (
	// requestTime is how long a request starts further calls to leaders.
	requestTime = 2 * time.Second
	// maxRequests is how many requests a broker serves at once. Others wait for up to requestTime.
	maxRequests = 16
	// maxListed is how many letters in the lists of its result end a request.
	maxListed = 1000
	// concurrentEnds is how many partitions an action asks for their ends at once.
	concurrentEnds = 16
)

// Config holds the dependencies of a Service. Only Registerer is optional.
type Config struct {
	Self         topology.Ordinal
	Cluster      Cluster
	Topics       Topics
	Queues       Queues
	Retrier      Retrier
	SQSQueues    SQSQueues
	Groups       Groups
	NativeGroups Redeliverer
	Reads        *read.Service
	Appender     Appender
	IndexBytes   int64 // for the cache of open letters
	Registerer   prometheus.Registerer
}

// Appender is implemented by *producing.Producer.
type Appender interface {
	core.Appender
	AppendMarkers(ctx context.Context, c core.Caller, in *core.AppendRequest) error
}

// Cluster finds and calls the leaders of partitions.
type Cluster interface {
	call.Transport
	Leader(start token.Token) (topology.Ordinal, error)
}

// Topics is the topic catalog.
type Topics interface {
	core.PartitionFinder
	Find(ctx context.Context, name string) (topology.Topic, error)
	Fetch(ctx context.Context, id uuid.UUID, name string) error
	ByID(id uuid.UUID) (topology.Topic, bool)
}

// Queues is implemented by *queues.Service.
type Queues interface {
	Redeliverer
	Exists(ctx context.Context, name string) (bool, error)
	FindQueue(ctx context.Context, c core.Caller, name string) (topology.Queue, error)
}

// Retrier is implemented by *queues.Retrier.
type Retrier interface {
	Retry(ctx context.Context, queue string, t *topology.Topic, jobs []topology.JobID, dryRun bool) ([]deadletter.Outcome, error)
	CountResolved(ctx context.Context, queue string, t *topology.Topic, letters map[topology.Partition]int64)
}

// Service implements core.DeadLetters. It is safe for concurrent use.
type Service struct {
	*call.Set
	cfg      Config
	requests *fair.Pool
	cache    *cache

	end     call.Call[selection, topology.Offset]
	list    call.Call[listRequest, listResult]
	count   call.Call[selection, countResult]
	resolve call.Call[resolveRequest, resolveResult]
	// resolveGroup is the name under which peers send resolve for a consumer group.
	resolveGroup call.Call[resolveRequest, resolveResult]
}

// New returns a Service. It starts nothing.
func New(cfg Config) *Service {
	s := &Service{
		Set:      call.NewSet(cfg.Self, cfg.Cluster),
		cfg:      cfg,
		requests: fair.NewPool("dead_letter_requests", maxRequests),
		cache:    newCache(cfg.IndexBytes),
	}
	s.requests.Register(cfg.Registerer)
	s.cache.memory.Register(cfg.Registerer)
	l := &leader{cfg: cfg, cache: s.cache}
	s.end = call.New(s.Set, "dead-letters/end", l.handleEnd)
	s.list = call.New(s.Set, "dead-letters/list", l.handleList)
	s.count = call.New(s.Set, "dead-letters/count", l.handleCount)
	s.resolve = call.New(s.Set, "dead-letters/resolve", l.handleResolve).WithTimeout(resolveTimeout)
	s.resolveGroup = call.New(s.Set, "dead-letters/resolve-group", l.handleResolve).WithTimeout(resolveTimeout)
	return s
}

// Run frees unused indexes until ctx ends.
func (s *Service) Run(ctx context.Context) error {
	for wait.Sleep(ctx, time.Minute) {
		s.cache.expire(time.Now())
	}
	return nil
}

// A walk is one request's way through the partitions of a dead-letter topic.
type walk struct {
	cfg       *Config
	queue     topology.Queue // zero for a consumer group
	topic     topology.Topic // only Name is set if the topic does not exist
	selection selection
	cursor    cursor
	deadline  time.Time
}

// run checks a query, and calls visit with its walk while it holds a slot.
func (s *Service) run(ctx context.Context, c core.Caller, q core.DeadLetterQuery, visit func(*walk) error) error {
	if len(q.IDs) > core.MaxDeadLetterPage {
		return core.Invalid("ids: there are %d, and the limit is %d", len(q.IDs), core.MaxDeadLetterPage)
	}
	if len(q.Letters) > core.MaxDeadLetterPage {
		return core.Invalid("letters: there are %d, and the limit is %d", len(q.Letters), core.MaxDeadLetterPage)
	}
	w := &walk{cfg: &s.cfg, deadline: time.Now().Add(requestTime)}
	var err error
	w.queue, w.topic, err = s.find(ctx, c, &q)
	if err != nil {
		return err
	}
	if w.cursor, err = parseCursor(q.After, w.topic.ID); err != nil {
		return err
	}
	if highest := w.cursor.highestPartition(); highest > 0 { // another broker may know of more partitions
		if w.topic, err = s.cfg.Topics.FindPartition(ctx, w.topic, highest); err != nil {
			return err
		}
	}
	w.selection = selection{Queue: q.Queue, Principal: c.Principal, Topic: w.topic.Name, TopicID: w.topic.ID, IDs: q.IDs}
	w.selection.Location = q.Location
	w.selection.ByLocation = q.ByLocation
	w.selection.Letters = q.Letters
	w.selection.WithClosed = q.WithClosed
	w.selection.IsSQSQueue, err = s.isSQSQueue(ctx, &w.topic)
	if err != nil {
		return err
	}
	if q.Error != "" {
		w.selection.ErrorGroup = deadletter.ErrorGroup(q.Error)
	}
	if err := s.requests.Wait(ctx, c.Principal, 1, requestTime); err != nil {
		return err
	}
	defer s.requests.Release(c.Principal, 1)
	return visit(w)
}

// find returns the queue of a query, which is zero for a consumer group, and the topic of its letters.
func (s *Service) find(ctx context.Context, c core.Caller, q *core.DeadLetterQuery) (queue topology.Queue, t topology.Topic, err error) {
	if q.IsGroup {
		isQueue, err := s.cfg.Queues.Exists(ctx, q.Queue)
		if err != nil {
			return queue, t, err
		}
		if !isQueue {
			t, err = s.findGroupTopic(ctx, c, q)
			return queue, t, err
		}
	}
	queue, err = s.cfg.Queues.FindQueue(ctx, c, q.Queue)
	if err != nil {
		return queue, t, err
	}
	t, err = s.findTopic(ctx, cmp.Or(q.Topic, queue.DeadLetterTopic))
	return queue, t, err
}

// findTopic returns a topic without partitions if there is none. The first letter creates it.
func (s *Service) findTopic(ctx context.Context, name string) (topology.Topic, error) {
	if name == "" {
		return topology.Topic{}, nil
	}
	if err := topology.CheckTopicName(name, false); err != nil {
		return topology.Topic{}, err
	}
	t, err := s.cfg.Topics.Find(ctx, name)
	if errors.Is(err, topology.ErrUnknownTopic) {
		return topology.Topic{Name: name}, nil
	}
	return t, err
}

// step serves a part of a request in one partition, and reports whether the response is full.
type step func(at call.Led, sel selection) (_ progress, full bool, _ error)

// each runs steps until the walk is over, the response is full or the time is up. It returns the cursor
// from which to continue, also after an error.
func (w *walk) each(do step) (next string, _ error) {
	c := &w.cursor
	for stop := false; c.seek(w.topic.Partitions); {
		if stop {
			return c.String(), nil
		}
		sel := w.selection
		sel.Partition = c.partition
		sel.From = c.offset
		sel.To = c.end()
		reached, full, err := do(w.leaderOf(c.partition), sel)
		if err != nil {
			return c.String(), err
		}
		c.advance(reached)
		stop = full || time.Now().After(w.deadline)
	}
	return "", nil
}

func (w *walk) leaderOf(p topology.Partition) call.Led {
	return ledRange{w.cfg.Cluster, w.topic.PartitionToken(p)}
}

type ledRange struct {
	cluster Cluster
	start   token.Token
}

func (r ledRange) Leader() (topology.Ordinal, error) { return r.cluster.Leader(r.start) }

// ListDeadLetters implements core.DeadLetters.
func (s *Service) ListDeadLetters(ctx context.Context, c core.Caller, q core.DeadLetterQuery, limit int) (page core.DeadLetterPage, _ error) {
	if limit < 1 || limit > core.MaxDeadLetterPage {
		return page, core.Invalid("limit %d: must be between 1 and %d", limit, core.MaxDeadLetterPage)
	}
	bytes := 0
	err := s.run(ctx, c, q, func(w *walk) (err error) {
		page.Topic = w.topic.Name
		page.Next, err = w.each(func(at call.Led, sel selection) (progress, bool, error) {
			res, err := s.list.AtLeader(ctx, call.Read, at, listRequest{sel, limit - len(page.Letters), pageBytes - bytes})
			for _, l := range res.Letters {
				page.Letters = append(page.Letters, l)
				bytes += l.Record.Bytes()
			}
			return res.progress, len(page.Letters) >= limit || bytes >= pageBytes, err
		})
		return err
	})
	slices.SortStableFunc(page.Letters, func(a, b core.DeadLetter) int { return a.DiedAt.Compare(b.DiedAt) })
	return page, err
}

// CountDeadLetters implements core.DeadLetters.
func (s *Service) CountDeadLetters(ctx context.Context, c core.Caller, q core.DeadLetterQuery) (counts core.DeadLetterCounts, _ error) {
	err := s.run(ctx, c, q, func(w *walk) error {
		next, err := w.each(func(at call.Led, sel selection) (progress, bool, error) {
			res, err := s.count.AtLeader(ctx, call.Read, at, sel)
			counts.Add(res.Counts)
			return res.progress, false, err
		})
		counts.Topic = w.topic.Name
		counts.Next = next
		return err
	})
	return counts, err
}

// ResolveDeadLetters implements core.DeadLetters.
func (s *Service) ResolveDeadLetters(ctx context.Context, c core.Caller, a core.DeadLetterAction) (result core.DeadLetterResult, _ error) {
	if a.All == a.IsNarrowed() {
		return result, core.Invalid("selection: give job ids, an error, or else all=true; nothing was changed")
	}
	kind := call.Idempotent
	if a.DryRun {
		kind = call.Read
	}
	a.WithClosed = false
	err := s.run(ctx, c, a.DeadLetterQuery, func(w *walk) error {
		result = core.DeadLetterResult{Topic: w.topic.Name, DryRun: a.DryRun}
		if a.After != "" && w.cursor.ends == nil {
			return core.Invalid("after: this cursor continues a list, not an action")
		}
		if a.After == "" && w.topic.Partitions > 0 {
			if err := s.findEnds(ctx, w); err != nil {
				return err
			}
			if a.DryRun {
				result.Start = w.cursor.String()
			}
		}
		req := resolveRequest{Discard: a.Discard, Produce: !a.WithoutCopies, OnlyThisQueue: a.OnlyThisQueue || !a.Produce, DryRun: a.DryRun}
		req.RunsLatest = w.queue.Ordering == topology.OrderingLatest
		req.Sources = slices.DeleteFunc(slices.Clone(w.queue.Topics), func(topic string) bool {
			return a.Sources != nil && !slices.Contains(a.Sources, topic)
		})
		resolve := s.resolve.AtLeader
		if a.IsGroup {
			resolve = s.groupResolver(w, &a)
		}
		next, err := w.each(func(at call.Led, sel selection) (progress, bool, error) {
			req.selection = sel
			res, err := resolve(ctx, kind, at, req)
			result.Add(res.Result)
			return res.progress, len(result.SkippedLetters)+len(result.ClosedLetters) >= maxListed, err
		})
		result.Next = next
		if result.Matched > 0 && !call.Unknown(err) {
			return nil // the caller must learn what was done; a lasting error meets its next request
		}
		return err
	})
	return result, err
}

// findEnds limits a walk to the letters that exist now. A retried job that dies again lies beyond them.
func (s *Service) findEnds(ctx context.Context, w *walk) error {
	w.cursor.ends = make([]topology.Offset, w.topic.Partitions)
	calls, ctx := errgroup.WithContext(ctx)
	calls.SetLimit(concurrentEnds)
	for p := range topology.Partition(w.topic.Partitions) {
		calls.Go(func() (err error) {
			sel := selection{Topic: w.topic.Name, TopicID: w.topic.ID, Partition: p}
			w.cursor.ends[p], err = s.end.AtLeader(ctx, call.Read, w.leaderOf(p), sel)
			return err
		})
	}
	return calls.Wait()
}
