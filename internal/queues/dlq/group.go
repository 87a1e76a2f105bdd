package dlq

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/deadletter"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/interbroker/call"
	"golang.org/x/sync/errgroup"
)

// A consumer group has no ledger, and no definition that names its topics. So an action on a group differs
// from one on a queue in three ways:
//
//   - A retry redelivers each record.
//   - The leader reports the topics of its letters, and the caller's broker then decides on the permissions.
//   - It trusts a letter that a client wrote, because its caller could redeliver or produce that record anyway.
//
// A queue is also a group. Under that name it treats the letters that the caller names by location likewise.

const (
	// concurrentRedeliveries is how many partitions get redeliveries at once.
	concurrentRedeliveries = 16
	// redeliveryTime is how long a batch starts further redeliveries from one topic.
	redeliveryTime = time.Second
)

// Groups is implemented by *groups.Directory.
type Groups interface {
	DescribeGroup(ctx context.Context, c core.Caller, group string) (topology.GroupDetail, error)
	GroupSettings(ctx context.Context, c core.Caller, group string) (topology.GroupSettings, error)
}

// Redeliverer is implemented by *groupadmin.Admin and *queues.Service.
type Redeliverer interface {
	Redeliver(ctx context.Context, group string, r topology.RedeliverRequest) error
}

// groupRequest is the part of a resolveRequest that only an action on a group has.
type groupRequest struct {
	IsQueue bool             `json:"isQueue,omitempty"`
	Grants  map[string]grant `json:"grants,omitempty"` // by topic
}

// grant is what an action may do in the topic of a letter's record.
type grant struct {
	Read bool `json:"read,omitempty"`
	Copy bool `json:"copy,omitempty"`
}

func (r *resolveRequest) grantOf(topic string) grant {
	if r.Group == nil {
		return grant{Read: true, Copy: r.Produce} // Sources has only readable topics
	}
	return r.Group.Grants[topic]
}

func (r *resolveRequest) isForQueue() bool { return r.Group == nil || r.Group.IsQueue }

// redelivers reports whether a retry redelivers each record, whatever has become of it since it died.
func (r *resolveRequest) redelivers() bool { return !r.isForQueue() || len(r.Letters) > 0 }

// findGroupTopic returns the topic of a consumer group's letters. They outlive their group, so an unknown
// group is an error only if that topic does not exist either.
func (s *Service) findGroupTopic(ctx context.Context, c core.Caller, q *core.DeadLetterQuery) (topology.Topic, error) {
	name := q.Topic
	if name == "" {
		settings, err := s.cfg.Groups.GroupSettings(ctx, c, q.Queue)
		if err != nil {
			return topology.Topic{}, err
		}
		name = settings.DeadLetterTopic
	}
	t, err := s.findTopic(ctx, name)
	if err == nil && t.Partitions == 0 {
		_, err = s.cfg.Groups.DescribeGroup(ctx, c, q.Queue)
	}
	return t, err
}

// resolver runs one batch of an action at a partition's leader.
type resolver = func(context.Context, call.Kind, call.Led, resolveRequest) (resolveResult, error)

// groupResolver returns the resolver of an action on a group.
func (s *Service) groupResolver(w *walk, a *core.DeadLetterAction) resolver {
	group := &groupRequest{IsQueue: w.queue.Name != "", Grants: map[string]grant{}}
	permits := func(op core.Operation, topic string) bool { return a.Permits == nil || a.Permits(op, topic) }
	// Only a queue can get a copy that the topic's other queues pass over.
	copiesByDefault := group.IsQueue && len(a.Letters) == 0
	wantsCopies := a.Produce || copiesByDefault
	return func(ctx context.Context, kind call.Kind, at call.Led, req resolveRequest) (resolveResult, error) {
		req.Group = group
		for {
			res, err := s.resolveGroup.AtLeader(ctx, kind, at, req)
			if err != nil || len(res.Undecided) == 0 {
				return res, err
			}
			for _, topic := range res.Undecided {
				group.Grants[topic] = grant{Read: permits(core.OpRead, topic), Copy: wantsCopies && permits(core.OpWrite, topic)}
			}
		}
	}
}

// undecidedTopics returns the topics of the batch for which it needs a grant, and has none.
func (b *batch) undecidedTopics() []string {
	if b.req.Group == nil || b.req.Discard {
		return nil
	}
	var topics []string
	for _, l := range b.letters {
		if _, isDecided := b.req.Group.Grants[l.topic]; !isDecided {
			topics = append(topics, l.topic)
		}
	}
	slices.Sort(topics)
	return slices.Compact(topics)
}

// redeliver is like Retrier.Retry, but redelivers each record. It keeps the order of the letters within
// a partition, and so within a key. A dry run does not check that the records exist.
func (b *batch) redeliver(ctx context.Context, group string, t *topology.Topic, records []topology.JobID, dryRun bool) ([]deadletter.Outcome, error) {
	if dryRun {
		return slices.Repeat([]deadletter.Outcome{deadletter.Retried}, len(records)), nil
	}
	target := b.cfg.NativeGroups
	if b.req.isForQueue() {
		target = b.cfg.Queues
	}
	var partitions []topology.Partition // in the order of their first letters, so that the cursor advances
	indexes := map[topology.Partition][]int{}
	for i, record := range records {
		if indexes[record.Partition] == nil {
			partitions = append(partitions, record.Partition)
		}
		indexes[record.Partition] = append(indexes[record.Partition], i)
	}

	outcomes := make([]deadletter.Outcome, len(records))
	deadline := time.Now().Add(redeliveryTime)
	var calls errgroup.Group
	calls.SetLimit(concurrentRedeliveries)
	for _, p := range partitions {
		calls.Go(func() error {
			for _, i := range indexes[p] {
				if i > 0 && time.Now().After(deadline) {
					break
				}
				err := target.Redeliver(ctx, group, topology.RedeliverRequest{Topic: t.Name, Partition: p, Offset: records[i].Offset})
				switch {
				case err == nil:
					outcomes[i] = deadletter.Retried
				case isUndeliverable(err):
					outcomes[i] = deadletter.Gone
				default:
					return err
				}
			}
			return nil
		})
	}
	return outcomes, calls.Wait()
}

// isUndeliverable reports whether a redelivery has failed because its record, partition, topic or group
// does not exist. Only a copy can then replace it.
func isUndeliverable(err error) bool {
	causes := []error{topology.ErrGone, topology.ErrInvalid, topology.ErrUnknownTopic, topology.ErrUnknownGroup}
	return !call.Unknown(err) && slices.ContainsFunc(causes, func(cause error) bool { return errors.Is(err, cause) })
}
