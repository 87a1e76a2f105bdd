package standby

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"

	"github.com/google/uuid"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/manifest"
	"github.com/skeinmq/skein/internal/core/topology"
)

// Result is the outcome of Follow.
type Result struct {
	Problems      []string
	Notes         []string
	ChangedQueues bool
}

// follower is one call of Follow.
//
// A late change must not undo what a client does after a failover. Each change therefore reads the local
// definition, then confirms that its topics are still mirrored, and then writes by compare-and-swap.
type follower struct {
	Cluster
	Result
	link   string
	topics map[string]*topology.Topic // those that follow the source, and that it has covered
}

// Follow makes the queues and schedules of a link's standby topics equal to the source's (M12). One
// failing item does not stop the others.
func (c Cluster) Follow(ctx context.Context, link string, source *manifest.Jobs) Result {
	f := &follower{Cluster: c, link: link, topics: map[string]*topology.Topic{}}
	for name, id := range source.Topics {
		t, _ := c.Topics.Lookup(name)
		isImporting := t.Import.State == topology.ImportFollowing || t.Import.State == topology.ImportDraining
		if f.isStandby(&t) && isImporting && t.Import.SourceUUID() == id {
			f.topics[name] = &t
		}
	}
	if len(f.topics) == 0 {
		return f.Result
	}
	f.report("queues", f.followQueues(ctx, source.Queues))
	f.report("schedules", f.followSchedules(ctx, source.Schedules))
	return f.Result
}

func (f *follower) report(subject string, err error) {
	if err != nil {
		f.Problems = append(f.Problems, fmt.Sprintf("%s: %v", subject, err))
	}
}

func (f *follower) isStandby(t *topology.Topic) bool {
	return t.Import.IsStandby() && t.Import.Source == f.link
}

func (f *follower) isFollowed(topic string) bool { return f.topics[topic] != nil }

// isLocal reports whether a topic exists here, and is no standby topic of the link.
func (f *follower) isLocal(topic string) bool {
	t, exists := f.Topics.Lookup(topic)
	return exists && !f.isStandby(&t)
}

// isUncovered reports whether a topic exists here, and the source's lists do not decide on it.
func (f *follower) isUncovered(topic string) bool {
	_, exists := f.Topics.Lookup(topic)
	return exists && !f.isFollowed(topic)
}

// confirm fails if one of the followed topics among names has changed its state.
func (f *follower) confirm(ctx context.Context, names []string) error {
	for _, name := range slices.Compact(slices.Sorted(slices.Values(names))) {
		t := f.topics[name]
		if t == nil {
			continue
		}
		_, err := f.Topics.MoveImport(ctx, t, t.Import.State)
		if err != nil {
			return err
		}
	}
	return nil
}

func (f *follower) followQueues(ctx context.Context, source []manifest.Queue) error {
	list, err := f.Queues.Definitions(ctx)
	if err != nil {
		return err
	}
	unmatched := map[string]manifest.Queue{}
	for _, q := range list {
		unmatched[q.Name] = q
	}
	for _, want := range source {
		if slices.ContainsFunc(want.Topics, f.isFollowed) {
			f.report("queue "+want.Name, f.followQueue(ctx, unmatched[want.Name], want))
			delete(unmatched, want.Name)
		}
	}
	for name, have := range unmatched {
		if slices.ContainsFunc(have.Topics, f.isFollowed) && !slices.ContainsFunc(have.Topics, f.isUncovered) {
			f.report("queue "+name, f.deleteQueue(ctx, have))
		}
	}
	return nil
}

// followQueue replaces have, which is zero if the queue does not exist here.
func (f *follower) followQueue(ctx context.Context, have, want manifest.Queue) error {
	local := slices.IndexFunc(have.Topics, f.isLocal)
	if local >= 0 && have.ID != want.ID {
		return fmt.Errorf("%w: a queue of this name reads topic %s here; delete it to get the source's",
			topology.ErrConflict, have.Topics[local])
	}
	if local >= 0 {
		note := fmt.Sprintf("queue %s: changes of its settings, because its topic %s is in use here", have.Name, have.Topics[local])
		f.Notes = append(f.Notes, note)
		return nil
	}

	want = f.translate(want)
	want.Revision = have.Revision
	want.Outdated = false // so that an outdated queue is replaced, and the same sync copies its progress
	if encodeAlike(have, want) {
		return nil
	}
	err := f.confirm(ctx, slices.Concat(have.Topics, want.Topics))
	if err != nil {
		return err
	}
	f.ChangedQueues = true
	return f.Queues.Replace(ctx, want.Name, have.Revision, &want)
}

// translate returns a queue of the source as this cluster stores it. The queue neither reads nor owns a
// topic that merely has the name of one there.
func (f *follower) translate(q manifest.Queue) manifest.Queue {
	q.Topics = slices.DeleteFunc(slices.Clone(q.Topics), f.isLocal)
	if q.SQS == nil || q.SQS.OwnedTopic == uuid.Nil {
		return q
	}
	q.SQS = new(*q.SQS)
	q.SQS.OwnedTopic = uuid.Nil
	if f.isFollowed(q.Name) {
		q.SQS.OwnedTopic = f.topics[q.Name].ID
	}
	return q
}

func (f *follower) deleteQueue(ctx context.Context, have manifest.Queue) error {
	err := f.confirm(ctx, have.Topics)
	if err != nil {
		return err
	}
	return f.Queues.Replace(ctx, have.Name, have.Revision, nil)
}

func (f *follower) followSchedules(ctx context.Context, source []core.Schedule) error {
	list, err := f.Schedules.Export(ctx)
	if err != nil {
		return err
	}
	old := map[string]*core.Schedule{}
	changes := map[string]*core.Schedule{}
	for _, have := range list {
		old[have.Name] = &have
		if f.isFollowed(have.Topic) {
			changes[have.Name] = nil // deleted, unless the source has it
		}
	}
	for _, want := range source {
		want.Writing = core.ScheduleRun{} // the source writes that tick
		have := old[want.Name]
		switch {
		case !f.isFollowed(want.Topic):
		case have != nil && !f.isFollowed(have.Topic):
			f.report("schedule "+want.Name, fmt.Errorf("%w: a schedule of this name writes to topic %s here; delete it to get the source's",
				topology.ErrConflict, have.Topic))
		case encodeAlike(have, &want):
			delete(changes, want.Name)
		default:
			changes[want.Name] = &want
		}
	}

	var topics []string
	for name, want := range changes {
		for _, s := range []*core.Schedule{old[name], want} {
			if s != nil {
				topics = append(topics, s.Topic)
			}
		}
	}
	err = f.confirm(ctx, topics)
	if err != nil {
		return err
	}
	err = f.Schedules.Replace(ctx, old, changes)
	return errors.Join(err, f.withdrawLateSchedules(ctx, old, changes))
}

// withdrawLateSchedules deletes the schedules that were just added to a topic whose retirement has begun
// meanwhile (M14). That may have missed them, and they would then fire here, and create the topic.
func (f *follower) withdrawLateSchedules(ctx context.Context, old, written map[string]*core.Schedule) error {
	isRetired := map[string]bool{} // by topic
	deletions := map[string]*core.Schedule{}
	for name, s := range written {
		isAdded := s != nil && (old[name] == nil || old[name].Topic != s.Topic)
		if !isAdded {
			continue
		}
		if _, isChecked := isRetired[s.Topic]; !isChecked {
			isRetired[s.Topic] = f.hasBegunToRetire(ctx, s.Topic)
		}
		if isRetired[s.Topic] {
			deletions[name] = nil
		}
	}
	return f.Schedules.Replace(ctx, written, deletions)
}

func (f *follower) hasBegunToRetire(ctx context.Context, topic string) bool {
	if f.confirm(ctx, []string{topic}) == nil {
		return false
	}
	now, _ := f.Topics.Lookup(topic)
	return now.ID != f.topics[topic].ID || now.Import.State == topology.ImportRetiring
}

// encodeAlike compares two definitions as they are stored, so that it covers every field.
func encodeAlike[T any](a, b T) bool {
	first, _ := json.Marshal(a) // definitions always encode
	second, _ := json.Marshal(b)
	return bytes.Equal(first, second)
}

// Running returns, by topic, why the source would go on working after a promotion (M10).
func Running(source *manifest.Jobs) map[string]string {
	const remedy = "pause it there, and resume it here after the promotion"
	reasons := map[string]string{}
	for _, s := range source.Schedules {
		if !s.Paused && s.Next != 0 {
			reasons[s.Topic] = fmt.Sprintf("schedule %s would fire in both clusters, because it is active at the source; %s", s.Name, remedy)
		}
	}
	for _, q := range source.Queues {
		if q.Push == "" || q.Paused {
			continue
		}
		for _, topic := range q.Topics {
			reasons[topic] = fmt.Sprintf("queue %s would push from both clusters, because it is active at the source; %s", q.Name, remedy)
		}
	}
	return reasons
}
