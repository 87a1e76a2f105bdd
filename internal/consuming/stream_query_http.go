package consuming

import (
	"fmt"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/skeinmq/skein/internal/httpd"
	"github.com/skeinmq/skein/internal/topology"
)

// streamQuery is what a stream asks for.
type streamQuery struct {
	group      string // "" without one
	consumer   string // with a group; made up when it is not named
	made       bool   // it was made up
	policy     policy
	explicit   bool      // ackMode=explicit
	maxUnacked int       // with explicit
	from       readQuery // without a group, for partitions that last does not place
	partitions []topology.Partition
	last       *streamID // where a stream before this one has stood
	heartbeat  time.Duration
}

// acceptsEvents tells whether a client takes events. One that does not say takes all.
func acceptsEvents(accept []string) bool {
	list := strings.Join(accept, ",")
	if list == "" {
		return true
	}
	for part := range strings.SplitSeq(list, ",") {
		switch firstType(part) {
		case streamType, "text/*", "*/*":
			return true
		}
	}
	return false
}

// parseStream reads the query of a stream of t.
func parseStream(q url.Values, last string, t *topology.Topic, cfg *Config) (sq streamQuery, err error) {
	sq.heartbeat = cfg.Streams.Heartbeat
	if v := q.Get("heartbeat"); v != "" {
		if sq.heartbeat, err = httpd.ParseWait(v); err != nil {
			return sq, fmt.Errorf("heartbeat: %w", err)
		}
		if sq.heartbeat < minHeartbeat || sq.heartbeat > maxHeartbeat {
			return sq, fmt.Errorf("%w heartbeat: %q; allowed are %s to %s", topology.ErrInvalid, v, minHeartbeat, maxHeartbeat)
		}
	}
	if last == "" {
		last = q.Get("lastEventId")
	}
	if sq.explicit, err = parseAckMode(q.Get("ackMode")); err != nil {
		return sq, err
	}
	if sq.explicit && consumerID(q) == "" {
		return sq, fmt.Errorf("%w stream: ackMode=explicit requires a consumerId, which acks must repeat", topology.ErrInvalid)
	}
	if sq.maxUnacked = defaultMaxUnacked; q.Get("maxUnacked") != "" {
		if !sq.explicit {
			return sq, fmt.Errorf("%w stream: maxUnacked requires ackMode=explicit", topology.ErrInvalid)
		}
		if sq.maxUnacked, err = parseCount(q, "maxUnacked", highestMaxUnacked); err != nil {
			return sq, err
		}
	}
	if sq.policy, err = parsePolicy(q.Get("from")); err != nil {
		return sq, fmt.Errorf("%w from: %q; allowed are earliest and latest", topology.ErrInvalid, q.Get("from"))
	}
	switch {
	case last == awaitedTopicID:
		sq.policy = policyEarliest
	case last != "" && !sq.explicit:
		id, err := parseStreamID(last)
		if err != nil {
			return sq, err
		}
		if id.topic != topicMark(t.ID) {
			return sq, fmt.Errorf("%w Last-Event-ID: it belongs to another topic (%w); connect without it", topology.ErrInvalid, errTopicChanged)
		}
		sq.last = &id
	}
	if q.Has("group") || consumerID(q) != "" {
		return sq, sq.parseGroup(q)
	}
	if sq.last != nil && sq.last.group {
		return sq, fmt.Errorf("%w Last-Event-ID: it is of a stream with a group; name the group, or connect without it", topology.ErrInvalid)
	}
	if sq.partitions, err = parsePartitions(q["partition"], t); err != nil {
		return sq, err
	}
	if len(sq.partitions) > cfg.Streams.Partitions {
		return sq, fmt.Errorf("%w stream: topic %q has %d partitions, and a stream has %d at most (stream-partitions): name those to read, partition=0&partition=1…",
			topology.ErrInvalid, t.Name, len(sq.partitions), cfg.Streams.Partitions)
	}
	return sq, sq.parseFrom(q)
}

func (sq *streamQuery) parseGroup(q url.Values) error {
	for _, name := range []string{"offset", "time", "partition"} {
		if q.Has(name) {
			return fmt.Errorf("%w stream: %s and group; a group goes on where it stands, from=earliest or from=latest says where a new one begins", topology.ErrInvalid, name)
		}
	}
	if sq.last != nil && !sq.last.group {
		return fmt.Errorf("%w Last-Event-ID: it is of a stream without a group; connect without it", topology.ErrInvalid)
	}
	sq.group, sq.consumer = q.Get("group"), consumerID(q)
	if sq.group == "" {
		sq.group = defaultGroup
	}
	if err := topology.CheckName("group", sq.group); err != nil {
		return err
	}
	if sq.consumer != "" {
		return topology.CheckName("consumer id", sq.consumer)
	}
	sq.made = true
	return nil
}

// parseFrom reads where a stream without a group begins: at the end, unless it says.
func (sq *streamQuery) parseFrom(q url.Values) error {
	given := slices.DeleteFunc([]string{"offset", "time", "from"}, func(name string) bool { return !q.Has(name) })
	if len(given) > 1 {
		return fmt.Errorf("%w stream: %s; allowed is one of offset, time and from", topology.ErrInvalid, strings.Join(given, " and "))
	}
	sq.from = readQuery{from: fromLast}
	if sq.policy == policyEarliest {
		sq.from.from = fromStart
	}
	if len(given) == 0 || given[0] == "from" {
		return nil
	}
	if given[0] == "offset" && len(sq.partitions) != 1 {
		return fmt.Errorf("%w offset: it needs the one partition that it is of, partition=0", topology.ErrInvalid)
	}
	return sq.from.parseFrom(given[0], q.Get(given[0]))
}

// parsePartitions reads a list of partitions: all of t when there is none. The result is ascending.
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
