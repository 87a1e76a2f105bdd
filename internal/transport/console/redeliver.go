package console

import (
	"errors"
	"fmt"
	"slices"
	"strconv"
	"time"

	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/deadletter"
	"github.com/skeinmq/skein/internal/core/recordbatch"
	"github.com/skeinmq/skein/internal/core/topology"
)

const (
	// redeliverBytes bounds the read of a dead-letter topic, and so the letters in memory.
	redeliverBytes = 2 * stepBytes
	// redeliverMargin is left of a request's time, so that it does not end between a redelivery and its mark.
	redeliverMargin = 8 * time.Second
)

var errTooManyLetters = fmt.Errorf("%w for the console: use broker groups dlq", topology.ErrTooLarge)

// letters is the result of reading a dead-letter topic for one group.
type letters struct {
	topic topology.Topic
	open  []*deadLetter // not redelivered
	spans []span        // by partition
	bytes int
}

// listOpenLetters returns all open letters of the request's group.
func listOpenLetters(r *request, topic string) (found letters, err error) {
	found.topic, err = r.Broker.Fetcher.FindTopic(r.ctx, r.Caller, topic)
	if err != nil {
		return found, err
	}
	query := core.DeadLetterQuery{Queue: r.Group(), IsGroup: true, Topic: topic}
	for found.bytes < redeliverBytes {
		page, err := r.Broker.DeadLetters.ListDeadLetters(r.ctx, r.Caller, query, core.MaxDeadLetterPage)
		if err != nil {
			return found, err
		}
		for i := range page.Letters {
			found.add(r.Group(), &page.Letters[i])
		}
		if page.Next == "" {
			return found, nil
		}
		query.After = page.Next
	}
	return found, errTooManyLetters
}

// add appends an open letter, and extends the span of its partition to include it.
func (found *letters) add(group string, l *core.DeadLetter) {
	const letterBytes = 256 // besides its record
	at := l.Letter
	origin := topology.RedeliverRequest{Topic: l.Job.Topic, Partition: l.Job.Partition, Offset: l.Job.Offset}
	found.open = append(found.open, &deadLetter{Origin: origin, Group: group, topicID: l.TopicID, partition: at.Partition, offset: at.Offset})
	found.bytes += letterBytes + l.Record.Bytes()
	for len(found.spans) <= int(at.Partition) {
		found.spans = append(found.spans, span{topology.Partition(len(found.spans)), 0, 0})
	}
	sp := &found.spans[at.Partition]
	sp.to = max(sp.to, at.Offset+1)
}

func redeliver(r *request) (string, error) {
	s, err := scanDeadLetters(r)
	if err == nil { // without the mark, a letter would be redelivered again and again
		err = r.authorize(core.OpWrite, core.ResourceTopic, s.topic.Name)
	}
	if err != nil {
		return "", err
	}
	if r.Form.Has("all") {
		return redeliverAll(r, s.topic.Name)
	}
	p, rec, err := s.selected()
	if err != nil {
		return "", err
	}
	if !s.match(rec) {
		return "", core.Invalid("offset %d: not a dead letter of this group", rec.Offset)
	}
	l := parseDeadLetter(p, rec)
	effect := fmt.Sprintf("The group will receive offset %d of %s/%d again.", l.Origin.Offset, l.Origin.Topic, l.Origin.Partition)
	if err := r.confirm("Redeliver record", effect); err != nil {
		return "", err
	}
	return r.With("done", "redelivered"), l.redeliver(r, s.topic)
}

// redeliverAll redelivers the letters that existed at the review. The form's cursor "reviewed" excludes
// later ones, so a record that fails again is not redelivered twice.
func redeliverAll(r *request, topic string) (string, error) {
	found, err := listOpenLetters(r, topic)
	if err != nil {
		return "", fmt.Errorf("topic %s: %w", topic, err)
	}
	if !r.Form.Has("reviewed") {
		r.Form.Set("reviewed", formatCursor(found.spans, func(sp span) topology.Offset { return sp.to }))
	}
	ends, err := parseCursor(r.Get("reviewed"))
	if err != nil {
		return "", err
	}
	open := slices.DeleteFunc(found.open, func(l *deadLetter) bool { return int(l.partition) >= len(ends) || l.offset >= ends[l.partition] })
	if len(open) == 0 {
		return r.With("done", "no-letters"), nil
	}
	effect := fmt.Sprintf("Dead letters in %s that the group will receive again: %s. A record that fails again becomes a new dead letter.", topic, formatCount(len(open)))
	if err := r.confirm("Redeliver all", effect); err != nil {
		return "", err
	}
	deadline, _ := r.ctx.Deadline()
	var failure error
	sent := 0
	for i, l := range open {
		if sent > 0 && time.Until(deadline) < redeliverMargin {
			return "", &confirmation{Action: "Continue", Effect: fmt.Sprintf("Redelivered %d of %d dead letters; %d failed, and %d remain to be tried.", sent, len(open), i-sent, len(open)-i)}
		}
		err := l.redeliver(r, found.topic)
		if err == nil {
			sent++
			continue
		}
		failure = fmt.Errorf("letter %d:%d: %w", l.partition, l.offset, err)
		if errors.Is(err, errUnmarked) || statusOf(err) >= 500 { // the other letters would fail too
			break
		}
	}
	if failure != nil {
		return "", fmt.Errorf("redelivered only %d of %d dead letters; the last failure was %w", sent, len(open), failure)
	}
	return r.With("done", "redelivered-all"), nil
}

var errUnmarked = errors.New("the record will be redelivered, but its dead letter could not be marked")

// redeliver marks the letter last, so a failure can duplicate it but not lose it.
func (l *deadLetter) redeliver(r *request, topic topology.Topic) error {
	origin, err := r.Broker.Fetcher.FindTopic(r.ctx, r.Caller, l.Origin.Topic)
	if err != nil {
		return err
	}
	if l.topicID != "" && l.topicID != origin.ID.String() {
		return core.ErrTopicChanged
	}
	if err := r.Broker.GroupAdmin.Redeliver(r.ctx, r.Caller, l.Group, l.Origin); err != nil {
		return err
	}
	mark := recordbatch.Record{Timestamp: core.NoTimestamp, Headers: []recordbatch.RecordHeader{
		{Key: deadletter.HeaderGroup, Value: []byte(l.Group)},
		{Key: deadletter.HeaderSentBack, Value: strconv.AppendInt(nil, int64(l.offset), 10)},
	}}
	_, err = r.Broker.Appender.Append(r.ctx, r.Caller, &core.AppendRequest{
		Topic: topic.Name, TopicID: topic.ID, Partition: l.partition, HasPartition: true, Records: core.Records{mark},
	})
	if err != nil {
		return fmt.Errorf("%w: %w", errUnmarked, err)
	}
	return nil
}
