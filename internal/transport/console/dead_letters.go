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
	topicID                   string // empty if the letter has no such header
	Redelivered               bool
	partition                 topology.Partition // of the letter itself, as is offset
	offset                    topology.Offset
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

// parseMark returns the offset of the letter that rec marks as redelivered.
func parseMark(rec *recordbatch.Record) (_ topology.Offset, ok bool) {
	offset, err := strconv.ParseInt(dlqHeader(rec, deadletter.HeaderSentBack), 10, 64)
	return topology.Offset(offset), err == nil
}

func parseDeadLetter(in topology.Partition, rec *recordbatch.Record) *deadLetter {
	p, badPartition := strconv.ParseInt(dlqHeader(rec, deadletter.HeaderPartition), 10, 32)
	offset, badOffset := strconv.ParseInt(dlqHeader(rec, deadletter.HeaderOffset), 10, 64)
	if badPartition != nil || badOffset != nil {
		return nil
	}
	return &deadLetter{
		Origin: topology.RedeliverRequest{Topic: dlqHeader(rec, deadletter.HeaderTopic), Partition: topology.Partition(p), Offset: topology.Offset(offset)},
		Group:  dlqHeader(rec, deadletter.HeaderGroup), Reason: shorten(dlqHeader(rec, deadletter.HeaderReason)), Deliveries: dlqHeader(rec, deadletter.HeaderDeliveries),
		topicID: dlqHeader(rec, deadletter.HeaderTopicID), partition: in, offset: rec.Offset,
	}
}

// scanDeadLetters matches only the group's letters, because groups may share the topic.
func scanDeadLetters(r *request) (*scan, error) {
	settings, err := r.Broker.GroupAdmin.GroupSettings(r.ctx, r.Caller, r.Group())
	if err != nil {
		return nil, err
	}
	if settings.DeadLetterTopic == "" { // a queue that drops its dead records
		return nil, fmt.Errorf("%w: the queue has no dead-letter topic", topology.ErrUnknownTopic)
	}
	s, err := newScan(r, settings.DeadLetterTopic)
	s.match = func(rec *recordbatch.Record) bool {
		return dlqHeader(rec, deadletter.HeaderGroup) == r.Group() && parseDeadLetter(0, rec) != nil
	}
	return s, err
}

func showDeadLetters(r *request) (any, error) {
	g, err := describeGroup(r)
	if err == nil && g.Kafka != nil {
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
				offset, isMark := parseMark(&rec)
				if l := byOffset[offset]; isMark && l != nil && dlqHeader(&rec, deadletter.HeaderGroup) == l.Group {
					l.Redelivered = true
				}
			}
		}
	}
	return nil
}

var errStillCounting = errors.New("they are still being counted")

// countLetters reports the open letters of a group or queue on the overview. It fails if it cannot tell
// whether there are any.
func (c *checkup) countLetters(g topology.GroupSummary, topic string) error {
	query := core.DeadLetterQuery{Queue: g.Name, Topic: topic, IsGroup: g.Queue == nil}
	counts, err := c.r.Broker.DeadLetters.CountDeadLetters(c.r.ctx, c.r.Caller, query)
	if err == nil && counts.Next != "" {
		err = errStillCounting
	}
	if counts.Total == 0 {
		return err
	}
	count := formatCount(counts.Total)
	if err != nil {
		count = "at least " + count
	}
	cause := count + " not redelivered; the most frequent error is: " + counts.Errors[0].Error
	page := link("/ui/queue/dead-letters", "queue", g.Name)
	if query.IsGroup {
		page = link("/ui/group/dead-letters", "group", g.Name)
	}
	c.report(badge{"Dead letters", "warn"}, kindOf(g), g.Name, cause, page)
	return nil
}
