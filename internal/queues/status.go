package queues

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"github.com/google/uuid"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/token"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/interbroker/call"
	"github.com/skeinmq/skein/internal/queues/catalog"
	"github.com/skeinmq/skein/internal/queues/ledger"
	"github.com/skeinmq/skein/internal/queues/ratelimit"
)

// inspectRequest asks a broker about one queue, or with an empty name for its part of the list.
type inspectRequest struct {
	Queue string              `json:"queue,omitempty"`
	State topology.QueueState `json:"state,omitempty"`
	Limit int                 `json:"limit,omitempty"` // of entries
	// DefinitionsOnly omits the counts from a list.
	DefinitionsOnly bool `json:"definitionsOnly,omitempty"`
	// Reading, if set, makes a list of definitions omit the queues that do not read that topic.
	Reading string `json:"reading,omitempty"`
	// DeadLetterTopic, if set, makes it omit the queues with another dead-letter topic.
	DeadLetterTopic string `json:"deadLetterTopic,omitempty"`
	// FinishedIn, if set, asks only for the finished jobs of that topic.
	FinishedIn uuid.UUID `json:"finishedIn,omitzero"`
}

// selects reports whether d belongs in the list that r asks for.
func (r inspectRequest) selects(d *catalog.Definition) bool {
	readsTopic := r.Reading == "" || slices.Contains(d.Topics, r.Reading)
	isSource := r.DeadLetterTopic == "" || d.DeadLetterTopic == r.DeadLetterTopic
	return readsTopic && isSource && !d.Deleted && !d.ConfigOnly
}

type inspection struct {
	Partitions []topology.QueuePartition `json:"partitions,omitempty"`
	Entries    []topology.QueueEntry     `json:"entries,omitempty"`
	Members    []topology.GroupMember    `json:"members,omitempty"` // from the coordinator

	Queues []listedQueue     `json:"queues,omitempty"`
	Totals map[string]totals `json:"totals,omitempty"` // by queue, over the partitions that the broker serves

	Finished map[string]int64 `json:"finished,omitempty"` // by queue
}

type listedQueue struct {
	topology.Queue
	Partitions int                    `json:"partitions"`
	Members    []topology.GroupMember `json:"members,omitempty"`
}

type totals struct {
	topology.QueueCounts
	Partitions  int  `json:"partitions"`
	RateLimited bool `json:"rateLimited,omitempty"` // in any of them
}

func isRateLimited(p topology.QueuePartition) bool { return p.Limit == topology.LimitRate }

// handleInspect omits a partition whose ledger is loading or lacks the queue, so that the other queues
// stay readable. The caller notices that by their number.
func (s *Service) handleInspect(ctx context.Context, r inspectRequest, ranges call.Ranges) (found inspection, err error) {
	if r.FinishedIn != uuid.Nil {
		found.Finished, err = s.Leader.countFinished(ctx, r.FinishedIn, ranges)
		return found, err
	}
	if r.DefinitionsOnly {
		err = s.Coordinator.addCoordinated(ctx, r, ranges, &found)
		return found, err
	}
	found.Totals = map[string]totals{}
	_ = s.Leader.progress(ctx, r.Queue, ranges, func(q *ledger.Queue, p topology.QueuePartition) func() {
		if sum := found.Totals[q.Name]; r.Queue == "" {
			sum.Add(&p.QueueCounts)
			found.Totals[q.Name] = totals{sum.QueueCounts, sum.Partitions + 1, sum.RateLimited || isRateLimited(p)}
		} else if found.Partitions = append(found.Partitions, p); r.Limit > 0 {
			for _, e := range q.Entries(r.State, r.Limit) {
				e.Topic, e.Partition = p.Topic, p.Partition
				found.Entries = append(found.Entries, e)
			}
		}
		return func() { found.Entries = oldest(found.Entries, r.Limit) }
	})
	if r.Queue != "" {
		found.Members = s.Coordinator.members(r.Queue)
		return found, nil
	}
	err = s.Coordinator.addCoordinated(ctx, r, ranges, &found)
	return found, err
}

func oldest(entries []topology.QueueEntry, limit int) []topology.QueueEntry {
	slices.SortFunc(entries, func(a, b topology.QueueEntry) int {
		return cmp.Or(a.Since.Compare(b.Since), cmp.Compare(a.Topic, b.Topic), cmp.Compare(a.Partition, b.Partition), cmp.Compare(a.Offset, b.Offset))
	})
	return entries[:min(limit, len(entries))]
}

// existingTopics returns those topics of d that exist.
func (pr *peers) existingTopics(d *catalog.Definition) (topics []topology.Topic) {
	for _, sub := range d.Subscriptions {
		if t, ok := pr.cfg.Topics.Lookup(sub.Topic); ok {
			topics = append(topics, t)
		}
	}
	return topics
}

// partitionCount counts the partitions of those topics of d that exist.
func (pr *peers) partitionCount(d *catalog.Definition) (n int) {
	for _, t := range pr.existingTopics(d) {
		n += t.Partitions
	}
	return n
}

// resync asks the coordinator to copy a queue to the ledgers again, since some may not have it yet.
func (pr *peers) resync(ctx context.Context, queue string) {
	r := changeRequest{QueueChange: core.QueueChange{Name: queue, ConfigOnly: true}, Resync: true}
	_, _ = pr.submitChange(ctx, r) // the caller checks the ledgers
}

// rangesOf wants the ranges of a queue's partitions, and that of its coordinator, which has the members.
func (pr *peers) rangesOf(d *catalog.Definition) call.Want {
	holdsPartition := call.PartitionsOf(pr.existingTopics(d)...)
	shard := topology.QueuesTopic.PartitionOf(token.OfString(d.Name))
	coordinator := topology.QueuesTopic.PartitionToken(shard)
	return func(r token.Range) bool { return r.Contains(coordinator) || holdsPartition(r) }
}

// untilDefined repeats a read of a queue's ledgers until all of them have the queue, or leaderWait has
// passed. read returns how many have it.
func (pr *peers) untilDefined(ctx context.Context, d *catalog.Definition, read func() (ledgers int, _ error)) error {
	attempts := 0
	return call.Retry(ctx, call.Read, leaderWait, func(bool) error {
		attempts++
		if attempts == 2 {
			pr.resync(ctx, d.Name)
		}
		ledgers, err := read()
		if err != nil {
			return fmt.Errorf("some of the queue's partitions have no reachable leader: %w", err)
		}
		if missing := pr.partitionCount(d) - ledgers; missing > 0 {
			return fmt.Errorf("%w: %d of the queue's partitions have no reachable leader", topology.ErrUnavailable, missing)
		}
		return nil
	})
}

// inspectQueue returns the state of every partition of d, or topology.ErrUnavailable.
func (pr *peers) inspectQueue(ctx context.Context, d *catalog.Definition, r inspectRequest) (all inspection, _ error) {
	r.Queue = d.Name
	err := pr.untilDefined(ctx, d, func() (int, error) {
		gathered := pr.inspect.Gather(ctx, pr.rangesOf(d), r, 0)
		all = inspection{}
		for _, part := range gathered.Parts {
			all.Partitions = append(all.Partitions, part.Value.Partitions...)
			all.Entries = append(all.Entries, part.Value.Entries...)
			all.Members = append(all.Members, part.Value.Members...)
		}
		order := func(a, b topology.QueuePartition) int {
			return cmp.Or(cmp.Compare(a.Topic, b.Topic), cmp.Compare(a.Partition, b.Partition))
		}
		slices.SortFunc(all.Partitions, order)
		all.Partitions = slices.DeleteFunc(all.Partitions, func(p topology.QueuePartition) bool { return !slices.Contains(d.Topics, p.Topic) })
		all.Partitions = slices.CompactFunc(all.Partitions, func(a, b topology.QueuePartition) bool { return order(a, b) == 0 })
		return len(all.Partitions), gathered.Err()
	})
	return all, err
}

// DescribeQueue implements core.Queues.
func (s *Service) DescribeQueue(ctx context.Context, _ core.Caller, name string) (topology.QueueStatus, error) {
	return s.describe(ctx, name)
}

func (pr *peers) describe(ctx context.Context, name string) (status topology.QueueStatus, _ error) {
	d, err := pr.definition(ctx, name)
	if err != nil {
		return status, err
	}
	found, err := pr.inspectQueue(ctx, d, inspectRequest{})
	if err == nil && d.KeepsKeyOrder() {
		pr.describeWaits(found.Partitions)
	}
	status.Queue, status.Partitions, status.Members = d.Queue, found.Partitions, found.Members
	for i := range found.Partitions {
		status.Add(&found.Partitions[i].QueueCounts)
	}
	ratelimit.LimitRunnable(&status.QueueCounts, d.MaxRate, slices.ContainsFunc(found.Partitions, isRateLimited))
	return status, err
}

// QueueEntries implements core.Queues.
func (s *Service) QueueEntries(ctx context.Context, _ core.Caller, name string, state topology.QueueState, limit int) ([]topology.QueueEntry, error) {
	switch state {
	case "", topology.StateReady, topology.StateLeased, topology.StateWaiting, topology.StateHeld, topology.StateDead:
	default:
		return nil, fmt.Errorf("%w state %.50q: must be ready, leased, waiting, held or dead", topology.ErrInvalid, state)
	}
	if limit < 1 || limit > core.MaxReceipts {
		return nil, fmt.Errorf("%w limit %d: must be between 1 and %d", topology.ErrInvalid, limit, core.MaxReceipts)
	}
	d, err := s.definition(ctx, name)
	if err != nil {
		return nil, err
	}
	found, err := s.inspectQueue(ctx, d, inspectRequest{State: state, Limit: limit})
	return append([]topology.QueueEntry{}, oldest(found.Entries, limit)...), err
}

// ListQueues implements core.Queues.
func (s *Service) ListQueues(ctx context.Context, _ core.Caller, topic string) ([]topology.QueueStatus, error) {
	if topic != "" {
		return s.QueuesOf(ctx, topic)
	}
	return s.list(ctx, inspectRequest{})
}

// QueuesOf returns the queues that read a topic, without their counts. With an error, some may be missing.
func (pr *peers) QueuesOf(ctx context.Context, topic string) ([]topology.QueueStatus, error) {
	return pr.list(ctx, inspectRequest{DefinitionsOnly: true, Reading: topic})
}

// list merges the leaders' parts of the list of queues. It waits only for the coordinators. A queue is
// Incomplete if one of its partitions is missing.
func (pr *peers) list(ctx context.Context, r inspectRequest) ([]topology.QueueStatus, error) {
	if err := pr.cfg.CheckJoined(); err != nil {
		return nil, err
	}
	var gathered call.Gathered[inspection]
	err := call.Retry(ctx, call.Read, leaderWait, func(bool) error {
		latest := pr.inspect.Gather(ctx, call.All, r, 0)
		if !latest.Missing.HoldPartOf(&topology.QueuesTopic) {
			gathered = latest
			return nil
		}
		if len(latest.Parts) >= len(gathered.Parts) { // the end of ctx can cut the last attempt short
			gathered = latest
		}
		return fmt.Errorf("%w: a coordinator of queues is not reachable", topology.ErrUnavailable)
	})
	list := []topology.QueueStatus{}
	for _, coordinator := range gathered.Parts {
		for _, q := range coordinator.Value.Queues {
			list = append(list, sumUp(q, gathered.Parts))
		}
	}
	slices.SortFunc(list, func(a, b topology.QueueStatus) int { return cmp.Compare(a.Name, b.Name) })
	return list, err
}

// sumUp adds the leaders' totals of a queue.
func sumUp(q listedQueue, leaders []call.Part[inspection]) topology.QueueStatus {
	status := topology.QueueStatus{Queue: q.Queue, Members: q.Members}
	partitions := 0
	rateLimited := false
	for _, leader := range leaders {
		sum := leader.Value.Totals[q.Name]
		status.Add(&sum.QueueCounts)
		partitions += sum.Partitions
		rateLimited = rateLimited || sum.RateLimited
	}
	ratelimit.LimitRunnable(&status.QueueCounts, q.MaxRate, rateLimited)
	status.Incomplete = partitions < q.Partitions
	return status
}
