package records

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"time"

	"github.com/skeinmq/skein/client"
	"github.com/skeinmq/skein/internal/cli/command"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/transport/apiclient"
)

// How long a member waits for records: with --follow, and where it looks then whether that was the end.
const (
	followWait = 20 * time.Second
	endWait    = 500 * time.Millisecond
)

// leaveTimeout bounds the last commit and the goodbye.
const leaveTimeout = 5 * time.Second

// endPatience is how long records may not come that are there, before a run without --follow ends over them.
const endPatience = 30 * time.Second

// readGroup reads as a member of the group. What is printed is committed, so the delivery is at least once
// (docs/internals/design.md, section 7).
func (r *consumer) readGroup(ctx context.Context) (err error) {
	if err := r.checkTopics(ctx); err != nil {
		return err
	}
	if err := r.startGroup(ctx); err != nil {
		return err
	}
	config := client.ConsumerConfig{
		Group: r.flags.group, Topics: r.topics, ID: r.flags.id, StartAt: client.Earliest, Commit: client.ManualCommit, MaxWait: endWait,
	}
	if r.start.latest {
		config.StartAt = client.Latest
	}
	if r.flags.follow {
		config.MaxWait = followWait
	}
	if r.lib, err = r.library(client.Config{ClusterID: r.client.ClusterID()}, 0); err != nil {
		return err
	}
	defer r.lib.Close()
	k, err := r.lib.Consumer(config)
	if err != nil {
		return err
	}
	commits := newCommitter(k, r.Env)
	defer func() { err = errors.Join(err, r.leave(ctx, k, commits)) }()
	if err := r.poll(ctx, k, commits); !errors.Is(err, errEnough) { // whether that is committed is what counts
		return err
	}
	return nil
}

// noTopic is the refusal of a topic that does not exist.
type noTopic struct {
	name string
	err  error
}

func (e *noTopic) Error() string { return e.err.Error() }

func (e *noTopic) Unwrap() error { return e.err }

// checkTopics says that topics do not exist, for which a consumer would wait; and that no broker answers.
func (r *consumer) checkTopics(ctx context.Context) error {
	for _, topic := range r.topics {
		_, _, err := r.client.Topic(ctx, topic)
		switch {
		case err != nil && apiclient.StatusOf(err) == http.StatusNotFound && r.flags.follow:
			r.Notef("Topic %s does not exist yet; waiting for it.", topic)
		case err != nil && apiclient.StatusOf(err) == http.StatusNotFound:
			return &noTopic{topic, err}
		case err != nil:
			return err
		}
	}
	return nil
}

// poll prints what comes until it is enough.
func (r *consumer) poll(ctx context.Context, k *client.Consumer, commits *committer) error {
	var dry time.Time // since when nothing came
	for {
		records, err := k.Poll(ctx, r.want())
		switch {
		case ctx.Err() != nil:
			return nil
		case err != nil:
			return err
		case len(records) > 0:
			dry = time.Time{}
			if err := r.printAll(ctx, records); err != nil && !errors.Is(err, errEnough) {
				return err
			}
			commits.add(records)
			if r.flags.number > 0 && r.seen >= r.flags.number {
				return errEnough
			}
		case !r.flags.follow:
			if dry.IsZero() {
				dry = time.Now()
			}
			commits.settle(ctx)
			if end, err := r.atEnd(ctx, dry); err != nil || end {
				return err
			}
		}
	}
}

// printAll prints records and hands the output on. errEnough comes with the last one.
func (r *consumer) printAll(ctx context.Context, records []*client.Record) error {
	var end error
	for _, record := range records {
		if end = r.print(ctx, record); end != nil && !errors.Is(end, errEnough) {
			return end
		}
	}
	if err := r.flush(); err != nil {
		return err
	}
	return end
}

// atEnd tells whether the group has nothing more for this member, and says so where that is for lack of partitions. That a poll
// brought nothing does not tell: the brokers may be busy finding out who leads. dry is since when nothing came.
func (r *consumer) atEnd(ctx context.Context, dry time.Time) (bool, error) {
	group, _, err := r.client.Group(ctx, r.flags.group)
	if err != nil || !slices.ContainsFunc(group.Members, func(m topology.GroupMember) bool { return m.ID == r.flags.id }) {
		if err != nil && apiclient.StatusOf(err) != http.StatusNotFound && apiclient.OutcomeOf(err) == apiclient.Rejected {
			return false, err
		}
		return false, nil // not a member yet, as this broker knows
	}
	own, others, retries, behind := 0, 0, 0, int64(0)
	for _, p := range group.Partitions {
		switch {
		case !slices.Contains(r.topics, p.Topic):
		case p.Owner == r.flags.id:
			own++
			retries += p.Retries
			if p.Committed != nil {
				behind += p.Lag
			} else if !r.start.latest { // the group is new, and its beginning is not stored yet
				behind += int64(p.End - p.Start)
			}
		case p.Owner != "":
			others++
		}
	}
	switch {
	case own == 0 && others > 0:
		r.Notef("Nothing to read: all partitions are assigned to other members; see 'broker groups describe %s'.", r.flags.group)
	case behind > 0 && time.Since(dry) < endPatience:
		return false, nil
	case behind > 0:
		return true, fmt.Errorf("%d pending records were not delivered within %s; see 'broker groups describe %s' and 'broker cluster status'",
			behind, command.FormatDuration(endPatience), r.flags.group)
	case retries > 0:
		r.Notef("%d nacked records await redelivery; use --follow to wait for them.", retries)
	}
	return true, nil
}

// leave commits what was printed and takes the member out of the group.
func (r *consumer) leave(ctx context.Context, k *client.Consumer, commits *committer) error {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), leaveTimeout)
	defer cancel()
	var failed error
	if err := commits.close(ctx); err != nil {
		failed = fmt.Errorf("the last printed records were not committed and will be redelivered: %w", plain(err))
	}
	if err := k.Close(ctx); err != nil && failed == nil {
		r.Notef("Could not leave the group; the session will time out: %s", command.FirstLine(plain(err)))
	}
	return failed
}

// startGroup puts a group that has no position on a topic yet to the time of --from. Where it has one, it goes on there.
func (r *consumer) startGroup(ctx context.Context) error {
	if r.start.time == nil {
		return nil
	}
	group, _, err := r.client.Group(ctx, r.flags.group)
	if err != nil && apiclient.StatusOf(err) != http.StatusNotFound {
		return err
	}
	placed := map[string]bool{}
	for _, p := range group.Partitions {
		if p.Committed != nil {
			placed[p.Topic] = true
		}
	}
	for _, topic := range r.topics {
		if placed[topic] {
			r.Notef("Group %s has committed offsets on %s, so --from is ignored. Use 'broker groups seek' to reset them.", r.flags.group, topic)
			continue
		}
		seek := topology.SeekRequest{Topic: topic, To: topology.SeekTime, Time: r.start.time.UTC().Format(time.RFC3339Nano), Clock: r.flags.clock.Wire()}
		if _, err := r.client.Seek(ctx, r.flags.group, seek); err != nil {
			return fmt.Errorf("start at %s: %w", r.start, err)
		}
	}
	return nil
}
