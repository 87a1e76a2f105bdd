package queues

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/skeinmq/skein/internal/consuming/queues/catalog"
	"github.com/skeinmq/skein/internal/consuming/queues/dispatch"
	"github.com/skeinmq/skein/internal/consuming/queues/ledger"
	"github.com/skeinmq/skein/internal/consuming/queues/ratelimit"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/interbroker/call"
)

// statusReadTime is how long a request for counts reads ahead, over all partitions.
const statusReadTime = time.Second

// Led is a queue on the partitions of one topic that this broker serves.
type Led struct {
	Queue      topology.Queue // without Topics
	PushOwner  *core.PushOwner
	Topic      topology.Topic
	Partitions []topology.Partition // sorted
}

// Led returns the queues on the partitions that this broker serves. It reads no records.
func (s *Service) Led() (list []Led) {
	ctx, cancel := context.WithTimeout(context.Background(), listTimeout)
	defer cancel()
	index, revisions := map[dispatch.Key]int{}, map[int]int64{}
	s.eachServed(func(pt *partition, t *topology.Topic) {
		definitions, _ := pt.definitions(ctx) // none while the ledger cannot serve
		for _, d := range definitions {
			key := dispatchKey(d.Name, t)
			i, ok := index[key]
			if !ok {
				i, list = len(list), append(list, Led{Topic: *t})
			}
			if index[key] = i; d.Revision > revisions[i] {
				list[i].Queue, revisions[i] = d.Queue, d.Revision
				list[i].PushOwner = d.PushOwner
			}
			list[i].Partitions = append(list[i].Partitions, pt.log.Partition)
		}
	})
	for _, led := range list {
		slices.Sort(led.Partitions)
	}
	return list
}

func (pt *partition) definitions(ctx context.Context) (list []*ledger.Definition, _ error) {
	err := pt.shard.With(ctx, func(m *ledger.Machine) {
		for _, q := range m.Queues(time.Now()) {
			list = append(list, q.Definition)
		}
	})
	return list, err
}

// Progress calls fn for the named queue, or for all if name is empty, on each partition that this
// broker serves. After an error it has omitted some.
func (s *Service) Progress(ctx context.Context, name string, fn func(*topology.Queue, topology.QueuePartition)) error {
	return s.progress(ctx, name, func(q *ledger.Queue, p topology.QueuePartition) func() {
		queue := &q.Queue
		return func() { fn(queue, p) }
	})
}

// progress calls visit with the ledger's lock, and then its result without, for the named queue or all.
// It first reads ahead, for a bounded time, so that delayed and filtered records do not count as backlog.
func (s *Service) progress(ctx context.Context, name string, visit func(*ledger.Queue, topology.QueuePartition) func()) (failure error) {
	deadline := time.Now().Add(statusReadTime)
	s.eachServed(func(pt *partition, t *topology.Topic) {
		p := pt.log.Partition
		definitions, err := pt.definitions(ctx)
		failure = cmp.Or(failure, err)
		for _, d := range definitions {
			if name != "" && d.Name != name {
				continue
			}
			ctx := core.WithCaller(ctx, core.Caller{Principal: d.Creator})
			bounds := s.cfg.Reads.Reader.EstimateBounds(ctx, pt.log, s.cfg.Records.Info(pt.log))
			if time.Now().After(deadline) || s.lookAhead(ctx, pt, t, d, bounds.Visible) {
				s.continueLater(pt)
			}
			var status topology.QueuePartition
			err := pt.with(ctx, d.Name, func(q *ledger.Queue) { status = q.Status(bounds.Start, bounds.Visible, t.MarginsOf(p)) })
			if err != nil {
				failure = cmp.Or(failure, err)
				continue
			}
			status.Topic, status.Partition = t.Name, p
			if !d.MaxRate.IsZero() {
				ratelimit.LimitStatus(&status, d.MaxRate, s.rates.IsLimiting(rateSource(pt, d)))
			}
			status.LastReceive = s.feeds.lastReceive(t.ID, d.Name).UTC()
			s.describeRetention(pt, t, &status) // it reads the disk, so it must not hold the ledger
			if d.Push != "" && s.cfg.PushStatus != nil {
				status.PushStatus = s.cfg.PushStatus(d.Queue, d.PushOwner, t.Name)
			}
			after := func() {}
			failure = cmp.Or(failure, pt.with(ctx, d.Name, func(q *ledger.Queue) { after = visit(q, status) }))
			after()
		}
	})
	return failure
}

// inspectRequest asks a broker about one queue, or with an empty name for its part of the list.
type inspectRequest struct {
	Queue string              `json:"queue,omitempty"`
	State topology.QueueState `json:"state,omitempty"`
	Limit int                 `json:"limit,omitempty"` // of entries
	// DefinitionsOnly omits the counts from a list. It needs topology.Level6.
	DefinitionsOnly bool `json:"definitionsOnly,omitempty"`
}

type inspection struct {
	Partitions []topology.QueuePartition `json:"partitions,omitempty"`
	Entries    []topology.QueueEntry     `json:"entries,omitempty"`
	Members    []topology.GroupMember    `json:"members,omitempty"` // from the coordinator

	Shards int               `json:"shards,omitempty"` // of the catalog that Queues covers
	Queues []listedQueue     `json:"queues,omitempty"`
	Totals map[string]totals `json:"totals,omitempty"` // by queue, over the partitions that the broker serves
}

type listedQueue struct {
	topology.Queue
	Partitions int                    `json:"partitions"`
	Members    []topology.GroupMember `json:"members,omitempty"`
}

type totals struct {
	topology.QueueCounts
	Partitions int `json:"partitions"`
}

// handleInspect omits the partitions that it cannot serve. The caller notices that by their number.
func (s *Service) handleInspect(ctx context.Context, r inspectRequest) (found inspection, err error) {
	if r.DefinitionsOnly {
		err = s.addCoordinated(ctx, &found)
		return found, err
	}
	found.Totals = map[string]totals{}
	_ = s.progress(ctx, r.Queue, func(q *ledger.Queue, p topology.QueuePartition) func() {
		if sum := found.Totals[q.Name]; r.Queue == "" {
			sum.Add(&p.QueueCounts)
			found.Totals[q.Name] = totals{sum.QueueCounts, sum.Partitions + 1}
		} else if found.Partitions = append(found.Partitions, p); r.Limit > 0 {
			for _, e := range q.Entries(r.State, r.Limit) {
				e.Topic, e.Partition = p.Topic, p.Partition
				found.Entries = append(found.Entries, e)
			}
		}
		return func() { found.Entries = oldest(found.Entries, r.Limit) }
	})
	if r.Queue != "" {
		if s.catalogs.ShardOf(r.Queue).IsLeader() { // a former coordinator keeps members until they expire
			found.Members = s.cfg.Members(r.Queue)
		}
		return found, nil
	}
	err = s.addCoordinated(ctx, &found)
	return found, err
}

// addCoordinated adds the queues that this broker coordinates.
func (s *Service) addCoordinated(ctx context.Context, found *inspection) error {
	definitions, shards, err := s.coordinated(ctx)
	for _, d := range definitions {
		if d.Deleted || d.ConfigOnly {
			continue
		}
		listed := listedQueue{d.Queue, s.partitionCount(d), s.cfg.Members(d.Name)}
		listed.SQS = nil
		found.Queues = append(found.Queues, listed)
	}
	found.Shards = shards
	return err
}

func oldest(entries []topology.QueueEntry, limit int) []topology.QueueEntry {
	slices.SortFunc(entries, func(a, b topology.QueueEntry) int {
		return cmp.Or(a.Since.Compare(b.Since), cmp.Compare(a.Topic, b.Topic), cmp.Compare(a.Partition, b.Partition), cmp.Compare(a.Offset, b.Offset))
	})
	return entries[:min(limit, len(entries))]
}

// partitionCount counts the partitions of those topics of d that exist.
func (s *Service) partitionCount(d *catalog.Definition) (n int) {
	for _, sub := range d.Subscriptions {
		if t, ok := s.cfg.Topics.Lookup(sub.Topic); ok {
			n += t.Partitions
		}
	}
	return n
}

// resync asks the coordinator to copy a queue to the ledgers again, since some may not have it yet.
func (s *Service) resync(ctx context.Context, queue string) {
	r := changeRequest{QueueChange: core.QueueChange{Name: queue, ConfigOnly: true}, Resync: true}
	_, _ = s.submitChange(ctx, r) // the caller checks the ledgers
}

// inspectQueue returns the state of every partition of d, or topology.ErrUnavailable.
func (s *Service) inspectQueue(ctx context.Context, d *catalog.Definition, r inspectRequest) (all inspection, _ error) {
	r.Queue = d.Name
	attempts := 0
	err := call.Retry(ctx, call.Read, leaderWait, func(bool) error {
		if attempts++; attempts == 2 {
			s.resync(ctx, d.Name)
		}
		all = inspection{}
		for _, result := range s.inspect.AtLeaders(ctx, append(s.cfg.Cluster.Live(), s.cfg.Self), r) {
			all.Partitions, all.Entries = append(all.Partitions, result.Value.Partitions...), append(all.Entries, result.Value.Entries...)
			all.Members = append(all.Members, result.Value.Members...)
		}
		order := func(a, b topology.QueuePartition) int {
			return cmp.Or(cmp.Compare(a.Topic, b.Topic), cmp.Compare(a.Partition, b.Partition))
		}
		slices.SortFunc(all.Partitions, order)
		all.Partitions = slices.DeleteFunc(all.Partitions, func(p topology.QueuePartition) bool { return !slices.Contains(d.Topics, p.Topic) })
		all.Partitions = slices.CompactFunc(all.Partitions, func(a, b topology.QueuePartition) bool { return order(a, b) == 0 })
		if missing := s.partitionCount(d) - len(all.Partitions); missing > 0 {
			return fmt.Errorf("%w: %d of the queue's partitions have no reachable leader", topology.ErrUnavailable, missing)
		}
		return nil
	})
	return all, err
}

// DescribeQueue implements core.Queues.
func (s *Service) DescribeQueue(ctx context.Context, _ core.Caller, name string) (status topology.QueueStatus, _ error) {
	d, err := s.definition(ctx, name)
	if err != nil {
		return status, err
	}
	found, err := s.inspectQueue(ctx, d, inspectRequest{})
	status.Queue, status.Partitions, status.Members = d.Queue, found.Partitions, found.Members
	for i := range found.Partitions {
		status.Add(&found.Partitions[i].QueueCounts)
	}
	ratelimit.LimitRunnable(&status.QueueCounts, d.MaxRate)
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

// ListQueues implements core.Queues. Below topology.Level5 there are none.
func (s *Service) ListQueues(ctx context.Context, _ core.Caller) ([]topology.QueueStatus, error) {
	if level := s.cfg.FeatureLevel(); level < topology.Level5 {
		return []topology.QueueStatus{}, topology.RequireLevel(level, topology.Level1, feature)
	}
	return s.list(ctx, inspectRequest{})
}

// list merges every broker's part of the list of queues.
func (s *Service) list(ctx context.Context, r inspectRequest) (list []topology.QueueStatus, _ error) {
	err := call.Retry(ctx, call.Read, leaderWait, func(bool) error {
		results, shards := s.inspect.AtLeaders(ctx, append(s.cfg.Cluster.Live(), s.cfg.Self), r), 0
		list = []topology.QueueStatus{}
		for _, coordinator := range results {
			shards += coordinator.Value.Shards
			for _, q := range coordinator.Value.Queues {
				status, partitions := topology.QueueStatus{Queue: q.Queue, Members: q.Members}, 0
				for _, leader := range results {
					sum := leader.Value.Totals[q.Name]
					status.Add(&sum.QueueCounts)
					partitions += sum.Partitions
				}
				ratelimit.LimitRunnable(&status.QueueCounts, q.MaxRate)
				status.Incomplete = partitions < q.Partitions
				list = append(list, status)
			}
		}
		if shards != topology.QueuesTopic.Partitions {
			return fmt.Errorf("%w: a coordinator of queues is not reachable", topology.ErrUnavailable)
		}
		return nil
	})
	slices.SortFunc(list, func(a, b topology.QueueStatus) int { return cmp.Compare(a.Name, b.Name) })
	return list, err
}
