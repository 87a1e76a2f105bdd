package records

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"syscall"
	"time"

	"github.com/skeinmq/skein/client"
	"github.com/skeinmq/skein/internal/apiclient"
	"github.com/skeinmq/skein/internal/cli/command"
	"github.com/skeinmq/skein/internal/core/topology"
)

// How long a poll waits: with --follow, and otherwise before checking for the end of the topics.
const (
	followWait = 20 * time.Second
	endWait    = 500 * time.Millisecond
)

// leaveTimeout bounds each commit, and the last commit together with leaving the group.
const leaveTimeout = 5 * time.Second

// deliveryTimeout is how long a run waits for records that are known to exist before it fails.
const deliveryTimeout = 30 * time.Second

// readGroup reads as a group member. It commits records after printing them, so delivery is at
// least once (docs/internals/groups.md).
func (r *consumer) readGroup(ctx context.Context) (err error) {
	if err := r.checkTopics(ctx); err != nil {
		return err
	}
	if err := r.startGroup(ctx); err != nil {
		return err
	}
	config := client.ConsumerConfig{
		Group: r.flags.group, Topics: r.topics, ID: r.flags.id, Commit: client.ManualCommit, MaxWait: endWait,
	}
	if r.start.latest {
		config.StartAt = client.Latest
	}
	if r.flags.follow {
		config.MaxWait = followWait
	}
	if r.lib, err = r.conn.Library(client.Config{ClusterID: r.client.ClusterID()}, 0); err != nil {
		return err
	}
	defer r.lib.Close()
	k, err := r.lib.Consumer(config)
	if err != nil {
		return err
	}
	commits := newCommitter(k, r.Env)
	defer func() { err = errors.Join(err, r.leave(ctx, k, commits)) }()
	if err := r.poll(ctx, k, commits); !errors.Is(err, errLimitReached) { // at the limit, the final commit decides the result
		return err
	}
	return nil
}

// checkTopics fails if no broker responds or, without --follow, if a topic is missing. The library
// would wait in both cases.
func (r *consumer) checkTopics(ctx context.Context) error {
	for _, topic := range r.topics {
		_, _, err := r.client.Topic(ctx, topic)
		switch {
		case err == nil:
		case apiclient.StatusOf(err) != http.StatusNotFound:
			return err
		case r.flags.follow:
			r.Notef("Topic %s does not exist yet; waiting for it.", topic)
		default:
			r.missing = topic
			return err
		}
	}
	return nil
}

// poll prints records until --num, the end of the topics or the end of ctx.
func (r *consumer) poll(ctx context.Context, k *client.Consumer, commits *committer) error {
	var idleSince time.Time // the first of the current empty polls
	var pace outputPace
	for {
		records, err := k.Poll(ctx, min(r.pollLimit(), pace.limit()))
		switch {
		case ctx.Err() != nil:
			return nil
		case err != nil:
			return err
		case len(records) > 0:
			idleSince = time.Time{}
			began := time.Now()
			if err := r.printAll(ctx, records); err != nil {
				return err
			}
			pace.observe(len(records), time.Since(began))
			commits.add(records)
			if r.flags.number > 0 && r.printed >= r.flags.number {
				return errLimitReached
			}
		case !r.flags.follow:
			if idleSince.IsZero() {
				idleSince = time.Now()
			}
			commits.settle(ctx)
			if end, err := r.atEnd(ctx, idleSince); err != nil || end {
				return err
			}
		}
	}
}

// outputPace keeps polls small while the output is slow, because a rebalance or a seek takes effect only
// between polls. They grow gradually, since a reader buffers its first input at once.
type outputPace struct {
	quick int // records printed since the output last blocked
}

func (p *outputPace) limit() int { return 1 + p.quick/16 }

func (p *outputPace) observe(records int, took time.Duration) {
	const blocked = 50 * time.Millisecond
	p.quick += records
	if took >= blocked {
		p.quick = 0
	}
}

// printAll prints records, and returns once they may be committed. The caller checks whether they reach
// --num.
func (r *consumer) printAll(ctx context.Context, records []*client.Record) error {
	for _, record := range records {
		if err := r.print(ctx, record); err != nil && !errors.Is(err, errLimitReached) {
			return err
		}
	}
	if err := r.flush(); err != nil {
		return err
	}
	err := awaitPipeReader(ctx, r.Out)
	if errors.Is(err, syscall.EPIPE) {
		return fmt.Errorf("%w: %w", errOutput, err)
	}
	return err
}

// atEnd reports whether this member's partitions have no lag. An empty poll does not show that,
// because the brokers may be electing a leader. idleSince is when the polls became empty.
func (r *consumer) atEnd(ctx context.Context, idleSince time.Time) (bool, error) {
	group, _, err := r.client.Group(ctx, r.flags.group)
	if err != nil || !slices.ContainsFunc(group.Members, func(m topology.GroupMember) bool { return m.ID == r.flags.id }) {
		if err != nil && apiclient.StatusOf(err) != http.StatusNotFound && apiclient.OutcomeOf(err) == apiclient.Rejected {
			return false, err
		}
		return false, nil // this broker does not know the member yet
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
			} else if !r.start.latest { // a new group, whose start offset is not stored yet
				behind += int64(p.End - p.Start)
			}
		case p.Owner != "":
			others++
		}
	}
	isUnassigned := own == 0 && others == 0 // the topics exist, so their lag is not known yet
	switch {
	case own == 0 && others > 0:
		r.Notef("Nothing to read: all partitions are assigned to other members; see 'broker groups describe %s'.", r.flags.group)
	case (behind > 0 || isUnassigned) && time.Since(idleSince) < deliveryTimeout:
		return false, nil
	case isUnassigned:
		return true, fmt.Errorf("no partition was assigned within %s; see 'broker groups describe %s' and 'broker cluster status'",
			command.FormatDuration(deliveryTimeout), r.flags.group)
	case behind > 0:
		return true, fmt.Errorf("%d pending records were not delivered within %s; see 'broker groups describe %s' and 'broker cluster status'",
			behind, command.FormatDuration(deliveryTimeout), r.flags.group)
	case retries > 0:
		r.Notef("%d nacked records await redelivery; use --follow to wait for them.", retries)
	}
	return true, nil
}

// leave commits the printed records and leaves the group.
func (r *consumer) leave(ctx context.Context, k *client.Consumer, commits *committer) error {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), leaveTimeout)
	defer cancel()
	var failed error
	if err := commits.close(ctx); err != nil {
		failed = fmt.Errorf("the last printed records were not committed and will be redelivered: %w", command.ConvertError(err))
	}
	if err := k.Close(ctx); err != nil && failed == nil {
		r.Notef("Could not leave the group; the session will time out: %s", command.FirstLine(command.ConvertError(err)))
	}
	return failed
}

// startGroup seeks the group to the time of --from on each topic where it has no committed offset.
func (r *consumer) startGroup(ctx context.Context) error {
	if r.start.time == nil {
		return nil
	}
	group, _, err := r.client.Group(ctx, r.flags.group)
	if err != nil && apiclient.StatusOf(err) != http.StatusNotFound {
		return err
	}
	for _, topic := range r.topics {
		if slices.ContainsFunc(group.Partitions, func(p topology.GroupPartition) bool { return p.Topic == topic && p.Committed != nil }) {
			r.Notef("Group %s has committed offsets on %s, so --from is ignored. Use 'broker groups seek' to reset them.", r.flags.group, topic)
			continue
		}
		seek := topology.SeekRequest{Topic: topic, To: topology.SeekTime, Time: r.start.time.UTC().Format(time.RFC3339Nano), Clock: r.flags.clock.Wire()}
		if _, err := r.client.Seek(ctx, r.flags.group, seek); err != nil {
			return fmt.Errorf("start at %s: %w", r.start.time.Format(time.RFC3339Nano), err)
		}
	}
	return nil
}
