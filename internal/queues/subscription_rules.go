package queues

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/google/uuid"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/interbroker/call"
	"github.com/skeinmq/skein/internal/queues/catalog"
	"github.com/skeinmq/skein/internal/queues/ledger"
)

// checkSubscription rejects a new topic of d whose jobs would be lost, or run again unasked (Q16).
//
// The error is topology.ErrInvalid, because a declaration takes a conflict to mean that its queue exists.
func (co *Coordinator) checkSubscription(ctx context.Context, d *catalog.Definition, t *topology.Topic, r *changeRequest) error {
	if r.Kafka || r.Restore != nil {
		return nil
	}
	if t.Config.Compacts() {
		current, err := co.cfg.Topics.Current(ctx, t.Name) // compaction may just have been turned off
		if err != nil {
			return err
		}
		if current.Config.Compacts() {
			return fmt.Errorf("%w topic %s: it is compacted, which deletes a job when a later one has its key; "+
				"give queue %q a topic whose cleanupPolicy is delete, or use a consumer group", topology.ErrInvalid, t.Name, d.Name)
		}
	}

	if r.choosesStart(d, t.Name) {
		return nil
	}
	if err := co.checkOnlyReader(ctx, d, t.Name); err != nil {
		return err
	}
	hasFinished, err := co.hasFinishedJobs(ctx, t, d)
	if hasFinished {
		return fromRequired(d, "a queue that no longer reads topic "+t.Name+" has finished jobs of it")
	}
	return err
}

// checkOnlyReader rejects d if another queue reads a topic, or will once that exists.
func (co *Coordinator) checkOnlyReader(ctx context.Context, d *catalog.Definition, topic string) error {
	all, err := co.QueuesOf(ctx, topic)
	isOther := func(q topology.QueueStatus) bool { return q.Name != d.Name }
	if slices.ContainsFunc(all, isOther) {
		return fromRequired(d, "another queue reads topic "+topic) // the caller may not be allowed to see it
	}
	if err != nil {
		return fmt.Errorf("cannot tell whether another queue reads topic %s: %w", topic, err)
	}
	return nil
}

func fromRequired(d *catalog.Definition, cause string) error {
	return fmt.Errorf("%w from: queue %q must set it, because %s; %s", topology.ErrInvalid, d.Name, cause, startChoices(d))
}

// startChoices names the values of from that would count for a new topic of d.
func startChoices(d *catalog.Definition) string {
	skipping := `"latest"`
	if len(d.Topics) > 0 && d.From == topology.SeekLatest {
		skipping = "the current time"
	}
	return `declare the queue with that topic and from: "earliest" runs all its retained jobs, and ` +
		skipping + " runs only the jobs that are added from now on"
}

// choosesStart reports whether the request or its protocol has decided where d starts in a new topic.
// A value of From counts only for the topics that its request adds, or else for d's first ones. A later
// topic may have jobs that nobody meant to skip or to run again.
func (r *changeRequest) choosesStart(d *catalog.Definition, topic string) bool {
	if r.Kafka || r.SQS != nil || r.Restore != nil {
		return true
	}
	hasStart := slices.ContainsFunc(r.Starts, func(o core.PartitionOffset) bool { return o.Topic == topic })
	return hasStart || d.FromIsGiven
}

// deletedQueues stands for the name of all queues that no longer read a topic.
const deletedQueues = ""

// hasFinishedJobs reports whether a queue that no longer reads t has finished jobs of it, before d gets
// that topic. After an error, it has asked only some partitions.
func (pr *peers) hasFinishedJobs(ctx context.Context, t *topology.Topic, d *catalog.Definition) (bool, error) {
	gathered := pr.inspect.Gather(ctx, call.PartitionsOf(*t), inspectRequest{DefinitionsOnly: true, FinishedIn: t.ID}, leaderWait)
	isBeingDropped := slices.ContainsFunc(d.Dropped, func(sub catalog.Subscription) bool { return sub.ID == t.ID })
	for _, part := range gathered.Parts {
		for name, jobs := range part.Value.Finished {
			wasJustAdded := name == d.Name && !isBeingDropped // by a concurrent request
			if jobs > 0 && !wasJustAdded {
				return true, nil
			}
		}
	}
	if err := gathered.Err(); err != nil {
		return false, fmt.Errorf("cannot tell whether another queue has finished jobs of topic %s: %w", t.Name, err)
	}
	return false, nil
}

// countFinished returns how many jobs each queue has finished in a topic's partitions in some ranges.
// A deleted queue has its name until the deletion has reached the ledger.
func (ld *Leader) countFinished(ctx context.Context, topic uuid.UUID, ranges call.Ranges) (finished map[string]int64, failure error) {
	finished = map[string]int64{}
	t, exists := ld.cfg.Topics.ByID(topic)
	if !exists {
		return finished, nil
	}
	ld.eachOfTopic(&t, ranges, func(pt *partition, _ *topology.Topic) {
		if failure != nil {
			return
		}
		logStart := ld.cfg.Records.Info(pt.log).Start
		margins := t.MarginsOf(pt.log.Partition)
		failure = pt.shard.With(ctx, func(m *ledger.Machine) {
			finished[deletedQueues] += margins.Count(logStart, m.DeletedEnd())
			for _, q := range m.Queues(time.Now()) {
				// A queue's totals lack the jobs before its start, and a seek back resets them.
				beforeStart := margins.Count(logStart, q.Start)
				finished[q.Name] += max(q.Finished(), beforeStart)
			}
		})
	})
	return finished, failure
}

// checkDeadLetterTopic rejects a change after which the queue would lose its dead letters (Q16). old is nil
// for a new queue. A fault that old has already is accepted: rejecting its declaration would stop its
// workers, and save no letter.
func (co *Coordinator) checkDeadLetterTopic(ctx context.Context, old, d *catalog.Definition, r *changeRequest) error {
	letters := d.DeadLetterTopic
	if letters == "" || r.Delete || r.Restore != nil {
		return nil
	}
	isChosen := old == nil || old.Deleted || old.ConfigOnly || old.DeadLetterTopic != letters
	wasRead := !isChosen && slices.Contains(old.Topics, letters)
	if slices.Contains(d.Topics, letters) && !wasRead {
		return core.Invalid("dead-letter topic %q: the queue reads that topic; choose another", letters)
	}
	if !isChosen {
		return nil
	}

	t, err := co.cfg.Topics.Current(ctx, letters)
	switch {
	case errors.Is(err, topology.ErrUnknownTopic):
		return nil
	case err != nil:
		return fmt.Errorf("cannot tell whether dead-letter topic %s is compacted: %w", letters, err)
	case t.Config.Compacts():
		return core.Invalid("dead-letter topic %q: it is compacted, which deletes a letter when a later one has its key; choose another", letters)
	}
	return nil
}

// CheckCompactable returns topology.ErrInvalid if a topic holds the jobs or the dead letters of a queue, or
// will once it exists.
func (s *Service) CheckCompactable(ctx context.Context, c core.Caller, topic string) error {
	if err := s.checkHoldsNoJobs(ctx, c, topic); err != nil {
		return err
	}
	sources, err := s.list(ctx, inspectRequest{DefinitionsOnly: true, DeadLetterTopic: topic})
	if len(sources) > 0 {
		return core.Invalid("cleanupPolicy: %s writes its dead letters to topic %s, and compaction would delete a letter when a later one has its key; "+
			"give the queue another deadLetterTopic first", s.cfg.queueFor(c, sources[0].Name), topic)
	}
	if err != nil {
		return fmt.Errorf("cannot tell whether a queue writes dead letters to topic %s: %w", topic, err)
	}
	return nil
}

// checkHoldsNoJobs ignores share groups, which Kafka allows on a compacted topic.
func (s *Service) checkHoldsNoJobs(ctx context.Context, c core.Caller, topic string) error {
	all, err := s.QueuesOf(ctx, topic)
	for i := range all {
		if q := &all[i]; !q.Kafka {
			return fmt.Errorf("%w cleanupPolicy: %s reads topic %s, and compaction would delete a job when a later one has its key; "+
				"remove the topic from the queue first", topology.ErrInvalid, s.cfg.queueFor(c, q.Name), topic)
		}
	}
	if err != nil {
		return fmt.Errorf("cannot tell whether a queue reads topic %s: %w", topic, err)
	}
	return nil
}
