package console

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/deadletter"
	"github.com/skeinmq/skein/internal/core/recordbatch"
	"github.com/skeinmq/skein/internal/core/search"
	"github.com/skeinmq/skein/internal/core/topology"
)

// deadLetter describes a letter. As in "broker groups dlq", a redelivery is marked by a later record
// in the same partition, whose sent-back header has the letter's offset.
type deadLetter struct {
	Origin                    topology.RedeliverRequest
	Group, Reason, Deliveries string
	topicID                   string // empty if an older broker wrote it
	Redelivered               bool
}

func (l *deadLetter) OriginURL() string {
	return recordURL(l.Origin.Topic, l.Origin.Partition, l.Origin.Offset)
}

func dlqHeader(rec *recordbatch.Record, name string) string {
	for _, h := range slices.Backward(rec.Headers) {
		if h.Key == name {
			return string(h.Value)
		}
	}
	return ""
}

func parseDeadLetter(rec *recordbatch.Record) *deadLetter {
	p, badPartition := strconv.ParseInt(dlqHeader(rec, deadletter.HeaderPartition), 10, 32)
	offset, badOffset := strconv.ParseInt(dlqHeader(rec, deadletter.HeaderOffset), 10, 64)
	if badPartition != nil || badOffset != nil {
		return nil
	}
	return &deadLetter{
		Origin: topology.RedeliverRequest{Topic: dlqHeader(rec, deadletter.HeaderTopic), Partition: topology.Partition(p), Offset: topology.Offset(offset)},
		Group:  dlqHeader(rec, deadletter.HeaderGroup), Reason: dlqHeader(rec, deadletter.HeaderReason), Deliveries: dlqHeader(rec, deadletter.HeaderDeliveries),
		topicID: dlqHeader(rec, deadletter.HeaderTopicID),
	}
}

// scanDeadLetters matches only the group's letters, because groups may share the topic.
func scanDeadLetters(r *request) (*scan, error) {
	settings, err := r.Broker.GroupAdmin.GroupSettings(r.ctx, r.Caller, r.Get("group"))
	if err != nil {
		return nil, err
	}
	if settings.DeadLetterTopic == "" { // a queue that drops its dead records
		return nil, fmt.Errorf("%w: the queue has no dead-letter topic", topology.ErrUnknownTopic)
	}
	s, err := newScan(r, settings.DeadLetterTopic)
	s.match = func(rec *recordbatch.Record) bool {
		l := parseDeadLetter(rec)
		return l != nil && l.Group == r.Get("group")
	}
	return s, err
}

func showDeadLetters(r *request) (any, error) {
	if g, err := describeGroup(r); err == nil && g.Kafka != nil {
		return recordsView{}, nil
	}
	s, err := scanDeadLetters(r)
	if errors.Is(err, topology.ErrUnknownTopic) { // the first letter creates it
		return recordsView{}, nil
	} else if err != nil {
		return nil, err
	}
	v, err := browse(s, "newest", search.Query{})
	if err != nil {
		return v, err
	}
	for i, row := range v.Rows { // the row itself shows what these headers say
		v.Rows[i].Headers = slices.DeleteFunc(row.Headers, func(h header) bool { return strings.HasPrefix(h.Name, deadletter.HeaderPrefix) })
	}
	return v, findRedelivered(s.reader, v.Rows)
}

// findRedelivered looks for the marks that follow letters, within one step of a scan.
func findRedelivered(rd *reader, letters []record) error {
	partitions := map[topology.Partition]map[topology.Offset]*deadLetter{}
	for _, l := range letters {
		if partitions[l.Partition] == nil {
			partitions[l.Partition] = map[topology.Offset]*deadLetter{}
		}
		partitions[l.Partition][l.Offset] = l.Letter
	}
	for p, byOffset := range partitions {
		res, err := rd.fetch(p, core.Start{Kind: core.FromEnd}, core.FetchLimits{MaxRecords: 1})
		if err != nil {
			return err
		}
		sp := span{p, slices.Min(slices.Collect(maps.Keys(byOffset))), res.end}
		for budget := stepBytes / len(partitions); sp.unread() && budget > 0; sp.from = res.next {
			if res, err = rd.read(sp, sp.to-sp.from, min(budget, fetchBytes)); err != nil {
				return err
			}
			for _, rec := range res.records {
				budget -= costOf(&rec)
				offset, err := strconv.ParseInt(dlqHeader(&rec, deadletter.HeaderSentBack), 10, 64)
				if l := byOffset[topology.Offset(offset)]; err == nil && l != nil && dlqHeader(&rec, deadletter.HeaderGroup) == l.Group {
					l.Redelivered = true
				}
			}
		}
	}
	return nil
}

// redeliver marks the letter last, so a failure can duplicate it but not lose it.
func redeliver(r *request) (string, error) {
	s, err := scanDeadLetters(r)
	if err != nil {
		return "", err
	}
	p, rec, err := s.selected()
	if err != nil {
		return "", err
	}
	if !s.match(rec) {
		return "", core.Invalid("offset %d: not a dead letter of this group", rec.Offset)
	}
	l := parseDeadLetter(rec)
	origin, err := r.Broker.Fetcher.FindTopic(r.ctx, r.Caller, l.Origin.Topic)
	if err != nil {
		return "", err
	}
	if l.topicID != "" && l.topicID != origin.ID.String() {
		return "", core.ErrTopicChanged
	}
	effect := fmt.Sprintf("The group will receive offset %d of %s/%d again.", l.Origin.Offset, origin.Name, l.Origin.Partition)
	if err := r.confirm("Redeliver record", effect); err != nil {
		return "", err
	}
	if err := r.Broker.GroupAdmin.Redeliver(r.ctx, r.Caller, l.Group, l.Origin); err != nil {
		return "", err
	}
	mark := recordbatch.Record{Timestamp: core.NoTimestamp, Headers: []recordbatch.RecordHeader{
		{Key: deadletter.HeaderGroup, Value: []byte(l.Group)},
		{Key: deadletter.HeaderSentBack, Value: strconv.AppendInt(nil, int64(rec.Offset), 10)},
	}}
	_, err = r.Broker.Appender.Append(r.ctx, r.Caller, &core.AppendRequest{
		Topic: s.topic.Name, TopicID: s.topic.ID, Partition: p, HasPartition: true, Records: core.Records{mark},
	})
	if err != nil {
		return "", fmt.Errorf("the record will be redelivered, but its dead letter could not be marked: %w", err)
	}
	return r.With("done", "redelivered"), nil
}
