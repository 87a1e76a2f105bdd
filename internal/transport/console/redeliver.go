package console

import (
	"errors"
	"fmt"
	"maps"
	"math"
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
	topic   topology.Topic
	open    []*deadLetter // not redelivered
	spans   []span        // by partition
	bytes   int
	partial bool // older or damaged records were not read
}

// findLetters reads the newest offsets of each partition. Marks follow their letters, so it takes
// letters only from partitions that it has read to the end, even if it fails.
func findLetters(r *request, group, topic string, newest topology.Offset, maxBytes int) (found letters, _ error) {
	rd, err := newReader(r, topic)
	if err != nil {
		return found, err
	}
	found.topic = rd.topic
	for p := range topology.Partition(rd.topic.Partitions) {
		res, err := rd.fetch(p, core.Start{Kind: core.FromEnd}, core.FetchLimits{MaxRecords: 1})
		if err != nil {
			return found, err
		}
		sp, open := span{p, max(res.start, res.end-newest), res.end}, map[topology.Offset]*deadLetter{}
		found.spans, found.partial = append(found.spans, sp), found.partial || sp.from > res.start
		for ; sp.unread(); sp.from = res.next {
			if found.bytes >= maxBytes {
				return found, errTooManyLetters
			}
			if res, err = rd.read(sp, sp.to-sp.from, fetchBytes); err != nil {
				return found, err
			}
			for _, rec := range res.records {
				if found.bytes += costOf(&rec); dlqHeader(&rec, deadletter.HeaderGroup) != group {
					continue
				}
				if offset, ok := parseMark(&rec); ok {
					delete(open, offset)
				} else if l := parseDeadLetter(p, &rec); l != nil {
					open[rec.Offset] = l
				}
			}
		}
		for _, offset := range slices.Sorted(maps.Keys(open)) {
			found.open = append(found.open, open[offset])
		}
	}
	found.partial = found.partial || rd.damaged
	return found, nil
}

// listOpenLetters returns all open letters of the request's group. Only older brokers need findLetters,
// whose limit includes the closed letters and those of other groups.
func listOpenLetters(r *request, topic string) (found letters, err error) {
	if r.FeatureLevel() < topology.Level7 {
		return findLetters(r, r.Group(), topic, math.MaxInt64, redeliverBytes)
	}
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
	if err == nil && found.partial {
		err = fmt.Errorf("%w: some of its records are damaged", topology.ErrUnavailable)
	}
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
