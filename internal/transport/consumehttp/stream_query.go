package consumehttp

import (
	"cmp"
	"fmt"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/transport/codec"
	"github.com/skeinmq/skein/internal/transport/httpd"
	"github.com/skeinmq/skein/internal/transport/sse"
)

// acceptsEvents reports whether the Accept header is absent or allows an event stream.
func acceptsEvents(accept []string) bool {
	list := strings.Join(accept, ",")
	if list == "" {
		return true
	}
	for part := range strings.SplitSeq(list, ",") {
		switch firstType(part) {
		case sse.MediaType, "text/*", "*/*":
			return true
		}
	}
	return false
}

// parseStream parses the query of a stream. last is the Last-Event-ID header.
func parseStream(q url.Values, last string, t *topology.Topic) (sq core.StreamRequest, err error) {
	sq.Topic, sq.Encoding = *t, codec.Events
	if _, err := parsePolicy(q.Get("from")); err != nil && !q.Has("time") {
		if _, err := httpd.ParseTime(q.Get("from")); err == nil && strings.Trim(q.Get("from"), "0123456789") != "" { // a number may mean an offset
			q["time"] = q["from"]
			q.Del("from")
		}
	}
	if v := q.Get("heartbeat"); v != "" {
		if sq.Heartbeat, err = httpd.ParseWait(v); err != nil {
			return sq, fmt.Errorf("heartbeat: %w", err)
		}
		if sq.Heartbeat < minHeartbeat || sq.Heartbeat > maxHeartbeat {
			return sq, fmt.Errorf("%w heartbeat %q: must be between %s and %s", topology.ErrInvalid, v, minHeartbeat, maxHeartbeat)
		}
	}
	if _, err := parseAckMode(q.Get("ackMode"), false); err != nil {
		return sq, err
	}
	if sq.Policy, err = parsePolicy(q.Get("from")); err != nil {
		return sq, fmt.Errorf("%w from %q: must be earliest or latest, or a time such as 15m", topology.ErrInvalid, q.Get("from"))
	}
	last = cmp.Or(last, q.Get("lastEventId"))
	if last == sse.AwaitedTopicID {
		sq.Policy = core.ResetEarliest
		last = ""
	}
	if q.Has("group") || consumerID(q) != "" {
		return sq, parseStreamGroup(&sq, q)
	}
	if q.Has("maxUnacked") {
		return sq, core.Invalid("stream: maxUnacked requires a group")
	}
	if last != "" {
		id, err := core.ParseStreamPosition(last)
		if err != nil {
			return sq, err
		}
		if id.Topic != core.TopicPrefix(t.ID) {
			return sq, fmt.Errorf("%w Last-Event-ID: it belongs to another topic (%w); connect without it", topology.ErrInvalid, errTopicChanged)
		}
		sq.Resume = &id
	}
	if sq.Partitions, err = parsePartitions(q["partition"], t); err != nil {
		return sq, err
	}
	sq.AllPartitions = !q.Has("partition")
	return sq, parseStreamStart(&sq, q)
}

// parseStreamGroup parses the options of a stream with a group. A new group starts at the oldest record.
func parseStreamGroup(sq *core.StreamRequest, q url.Values) (err error) {
	for _, name := range []string{"offset", "time", "clock", "partition"} {
		if q.Has(name) {
			return fmt.Errorf("%w stream: %s cannot be combined with group; a group resumes at its committed offsets, and from=earliest or from=latest sets the start of a new group", topology.ErrInvalid, name)
		}
	}
	if sq.MaxUnacked, err = parseCount(q, "maxUnacked"); err != nil {
		return err
	}
	sq.Policy = cmp.Or(sq.Policy, core.ResetEarliest)
	sq.Group, sq.Consumer = cmp.Or(q.Get("group"), core.DefaultGroup), consumerID(q)
	if err := topology.CheckName("group", sq.Group); err != nil {
		return err
	}
	if sq.Consumer == "" {
		return core.Invalid("stream: a group requires a consumerId; acknowledge events with POST /v1/consumer/commit?consumerId=ID&ack=EVENT_ID")
	}
	return topology.CheckName("consumer id", sq.Consumer)
}

// parseStreamStart parses the start of a stream without a group. The default is the end of the log.
func parseStreamStart(sq *core.StreamRequest, q url.Values) error {
	given := slices.DeleteFunc([]string{"offset", "time", "from"}, func(name string) bool { return !q.Has(name) })
	if len(given) > 1 {
		return fmt.Errorf("%w stream: %s cannot be combined; use one of offset, time and from", topology.ErrInvalid, strings.Join(given, " and "))
	}
	sq.Start = core.Start{Kind: core.FromEnd}
	if sq.Policy == core.ResetEarliest {
		sq.Start.Kind = core.FromStart
	}
	if err := parseClock(&sq.Start, q); err != nil {
		return err
	}
	if len(given) == 0 || given[0] == "from" {
		return nil
	}
	if given[0] == "offset" && len(sq.Partitions) != 1 {
		return fmt.Errorf("%w offset: requires exactly one partition, such as partition=0", topology.ErrInvalid)
	}
	return parseStart(&sq.Start, given[0], q.Get(given[0]))
}

// parsePartitions returns the listed partitions, sorted and distinct, or all of t if list is empty.
func parsePartitions(list []string, t *topology.Topic) ([]topology.Partition, error) {
	var out []topology.Partition
	for _, text := range list {
		p, err := parsePartition(text, t)
		if err != nil {
			return nil, err
		}
		out = append(out, p)
	}
	if len(out) == 0 {
		for p := range topology.Partition(t.Partitions) {
			out = append(out, p)
		}
		return out, nil
	}
	slices.Sort(out)
	return slices.Compact(out), nil
}

const (
	minHeartbeat = time.Second
	maxHeartbeat = 10 * time.Minute
)
