package client

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/url"
	"strconv"
)

// An OffsetConflict is returned by [Client.AppendAt] if the partition does not end at the expected
// offset. It matches [ErrNotWritten].
type OffsetConflict struct {
	// Expected is the offset that was passed to AppendAt.
	Expected int64

	// End is the partition's next offset. Read up to it and append there, not after the last record:
	// offsets such as those of transaction markers hold no record.
	End int64
}

// Error returns a message with both offsets.
func (e *OffsetConflict) Error() string {
	return fmt.Sprintf("client: the partition ends at offset %d, not at %d", e.End, e.Expected)
}

// Is reports whether target is [ErrNotWritten].
func (e *OffsetConflict) Is(target error) bool { return target == ErrNotWritten }

// AppendAt writes all records to a partition if the first one gets the given offset, and otherwise
// writes none and returns an [*OffsetConflict]. Of several writers at one offset, exactly one
// succeeds. AppendAt returns the offset for the next call. The records' Topic and Partition are
// ignored.
//
// It retries transient failures without duplicates until ctx is done or [Config.RequestTimeout] has
// passed. Every error matches [ErrNotWritten] or [ErrOutcomeUnknown].
func (c *Client) AppendAt(ctx context.Context, topic string, partition int32, offset int64, records ...Record) (next int64, err error) {
	body, err := encodeAppend(topic, partition, offset, records)
	if err != nil {
		return 0, &notSentError{err}
	}
	query := url.Values{"partition": {strconv.Itoa(int(partition))}, "expectedOffset": {strconv.FormatInt(offset, 10)}}
	request := produceCall(topic, query, body, newIdempotencyKey())
	ctx, cancel := context.WithTimeout(ctx, c.cfg.RequestTimeout)
	defer cancel()
	failure := &sendError{topic: topic, partition: partition, outcome: ErrNotWritten}
	for retries := (backoff{}); ; {
		res, err := c.sendToLeader(ctx, topic, partition, request)
		if err == nil {
			var receipts []struct{ Offset int64 }
			if json.Unmarshal(res.body, &receipts) != nil || len(receipts) != len(records) || receipts[0].Offset != offset {
				failure.outcome, failure.err = ErrOutcomeUnknown, errors.New("the response does not confirm the expected offset")
				return 0, failure
			}
			return offset + int64(len(records)), nil
		}
		// While the end is below the offset, a delayed attempt could still succeed.
		if e := rejectionIn(err); e.Reason == "offset-mismatch" && e.end != nil && (*e.end > offset || failure.outcome == ErrNotWritten) {
			return 0, &OffsetConflict{Expected: offset, End: *e.end}
		}
		if failure.err = err; errors.Is(err, ErrOutcomeUnknown) {
			failure.outcome = ErrOutcomeUnknown
		}
		if !errors.Is(err, ErrUnavailable) || retries.wait(ctx, err) != nil {
			return 0, failure
		}
		c.refresh()
	}
}

// sendToLeader sends a request for a partition to its leader, if that is known.
func (c *Client) sendToLeader(ctx context.Context, topic string, partition int32, request *call) (*response, error) {
	to := anySeed
	if t, err := c.topic(ctx, topic); errors.Is(err, ErrTopicChanged) {
		return nil, err
	} else if err == nil && int(partition) < t.partitions {
		to = c.route(ctx, t.leaders[partition])
	}
	if id := c.pinnedTopic(topic); id != "" {
		request.query.Set("topicId", id)
	}
	return c.send(ctx, to, request)
}

// encodeAppend validates the arguments of AppendAt and returns the records as JSON lines.
func encodeAppend(topic string, partition int32, offset int64, records []Record) ([]byte, error) {
	if partition < 0 || offset < 0 || len(records) == 0 {
		return nil, invalid("AppendAt: partition %d, offset %d, %d records; needs a record, and no negative number", partition, offset, len(records))
	}
	body, err := encodeJSON(records, false, Schemas{})
	return body, cmp.Or(err, checkTopic(topic))
}
