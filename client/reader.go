package client

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"iter"
	"math"
	"net/http"
	"net/url"
	"strconv"
	"time"
)

// A ReadFrom selects where [Client.Read] starts and stops. Create one with [FromEarliest],
// [FromLatest], [FromOffset], [FromTime], [FromRecordTime] or [FromLast]. The zero value is
// FromEarliest().
type ReadFrom struct {
	kind   readKind
	n      int64 // offset, or how many records before the end
	time   time.Time
	toEnd  bool
	decode bool
	bytes  int // stored bytes per response; 0 selects the broker's default
}

type readKind uint8

const (
	readStart readKind = iota
	readOffset
	readTime
	readRecordTime
	readLast
)

// FromEarliest returns a ReadFrom that starts at the oldest retained record.
func FromEarliest() ReadFrom { return ReadFrom{} }

// FromLatest returns a ReadFrom that starts at the end of the partition.
func FromLatest() ReadFrom { return ReadFrom{kind: readLast} }

// FromOffset returns a ReadFrom that starts at offset, or at the oldest retained record if offset
// has expired. The end offset of the partition is valid; a higher offset makes Read fail with
// [ErrInvalid].
func FromOffset(offset int64) ReadFrom { return ReadFrom{kind: readOffset, n: offset} }

// FromTime returns a ReadFrom that starts at the first records stored at or after t, by the
// broker's clock.
func FromTime(t time.Time) ReadFrom { return ReadFrom{kind: readTime, time: t} }

// FromRecordTime returns a ReadFrom that starts at the first record whose timestamp is at or after
// t, as Kafka clients do.
func FromRecordTime(t time.Time) ReadFrom { return ReadFrom{kind: readRecordTime, time: t} }

// FromLast returns a ReadFrom that starts n offsets before the end, or at the oldest retained
// record. Read yields fewer than n existing records if some of those offsets hold none, as after
// compaction.
func FromLast(n int64) ReadFrom { return ReadFrom{kind: readLast, n: n} }

// ToEnd returns a copy of f that makes Read stop at the end offset that the partition had when the
// iteration started.
func (f ReadFrom) ToEnd() ReadFrom {
	f.toEnd = true
	return f
}

// MaxBytes returns a copy of f that limits the stored bytes per response, although a response has
// at least one batch. The default is 2 MiB, which is also the brokers' default limit. Read buffers
// about two responses, so lower the limit when reading many partitions concurrently.
func (f ReadFrom) MaxBytes(n int) ReadFrom {
	f.bytes = n
	return f
}

// Decoded returns a copy of f that has the brokers convert keys and values that name a schema to JSON text;
// see [Record.Decoded]. The records' Generation is then not set.
func (f ReadFrom) Decoded() ReadFrom {
	f.decode = true
	return f
}

// Read returns an iterator over the records of a partition, in offset order. It uses no consumer
// group and commits nothing, and each iteration starts again at from. It follows the partition
// until ctx is done and then yields the context's error; with [ReadFrom.ToEnd] it stops at the
// current end.
//
// Read retries transient failures, follows leader changes, and logs and skips records that are lost
// or expired. A permanent failure is yielded once, with a nil record, and ends the iteration. It
// matches [ErrUnknownTopic] if the topic is missing or is deleted, even if a new topic has taken
// its name.
//
// See [Consumer.Records] for how records share memory.
func (c *Client) Read(ctx context.Context, topic string, partition int32, from ReadFrom) iter.Seq2[*Record, error] {
	return func(yield func(*Record, error) bool) {
		if err := checkRead(topic, partition, from); err != nil {
			yield(nil, err)
			return
		}
		ctx, cancel := context.WithCancel(ctx)
		r := reader{c: c, topic: topic, partition: partition, from: from, next: -1, end: math.MaxInt64}
		ahead := r.async(ctx, r.firstPage) // the page that is being fetched, or nil
		defer func() {
			cancel()
			if ahead != nil {
				<-ahead
			}
		}()
		for ahead != nil {
			p := <-ahead
			ahead = nil
			if p.err != nil {
				yield(nil, p.err)
				return
			}
			if !r.atEnd() {
				ahead = r.async(ctx, r.page)
			}
			for _, records := range p.batches {
				for i := range records {
					if !yield(&records[i], nil) {
						return
					}
				}
			}
		}
	}
}

func checkRead(topic string, partition int32, from ReadFrom) error {
	if partition < 0 || from.n < 0 || from.bytes < 0 {
		return invalid("Read: partition %d, offset or record count %d, bytes %d; none may be negative", partition, from.n, from.bytes)
	}
	return checkTopic(topic)
}

// reader is the state of one Read. One request at a time uses it.
type reader struct {
	c              *Client
	topic          string
	partition      int32
	from           ReadFrom
	id             string // of the topic that next belongs to; "" until a broker reports it
	next           int64  // the next offset to read; -1 until it is known
	confirmed      bool   // a broker reported next
	end            int64  // the offset to stop at, or math.MaxInt64 to follow
	decodeFailures int    // consecutive failures to decode the batch at next
}

// page is the result of one fetch.
type page struct {
	batches [][]Record
	err     error
}

func (r *reader) atEnd() bool { return r.next >= r.end }

// firstPage is page, after looking up the partition's end if that is needed.
func (r *reader) firstPage(ctx context.Context) page {
	if r.from.kind == readOffset {
		r.next = r.from.n
	}
	if r.from.toEnd || r.from.kind == readLast {
		end, err := r.retry(ctx, r.fetchEnd)
		if err != nil {
			return page{err: err}
		}
		if r.from.toEnd {
			r.end = end
		}
		if r.from.kind == readLast {
			r.next = max(0, end-r.from.n)
		}
	}
	return r.page(ctx)
}

// async runs f in the background and returns a channel for its result.
func (r *reader) async(ctx context.Context, f func(context.Context) page) chan page {
	ch := make(chan page, 1)
	if !r.c.tasks.start(func(context.Context) { ch <- f(ctx) }) {
		ch <- page{err: fmt.Errorf("client: read: %w", ErrClosed)}
	}
	return ch
}

// retry calls f until it succeeds, fails permanently or ctx ends.
func (r *reader) retry[T any](ctx context.Context, f func(context.Context) (T, error)) (T, error) {
	var b backoff
	down := outage{log: r.c.importantLog()}
	for {
		result, err := f(ctx)
		if err == nil {
			return result, nil
		}
		if ctx.Err() != nil {
			return result, ctx.Err()
		}
		if !errors.Is(err, ErrUnavailable) && !errors.Is(err, errCorrupt) || errors.Is(err, ErrClosed) {
			return result, fmt.Errorf("read %s/%d: %w", r.topic, r.partition, err)
		}
		r.c.log.Debug("read failed; will retry", "topic", r.topic, "partition", r.partition, "error", err)
		down.failed(fmt.Errorf("read %s/%d: %w", r.topic, r.partition, err))
		r.c.refresh()
		if b.wait(ctx, err) != nil {
			return result, ctx.Err()
		}
	}
}

// page fetches the next records with a long poll. The page is empty if none arrived in time, or if
// all were lost.
func (r *reader) page(ctx context.Context) (p page) {
	if !r.atEnd() {
		p.batches, p.err = r.retry(ctx, r.read)
	}
	return p
}

func (r *reader) read(ctx context.Context) ([][]Record, error) {
	q, wait := url.Values{}, time.Duration(0) // do not wait before the start offset is known: it may be the end
	if r.next >= 0 {
		q.Set("offset", strconv.FormatInt(r.next, 10))
		wait = maxPollWait
	} else if r.from.kind == readTime || r.from.kind == readRecordTime {
		q.Set("time", r.from.time.UTC().Format(time.RFC3339Nano))
		if r.from.kind == readRecordTime {
			q.Set("clock", "record")
		}
	}
	res, err := r.send(ctx, q, wait)
	if r.next >= 0 && isStatus(err, http.StatusRequestedRangeNotSatisfiable) {
		return nil, r.handleOutOfRange(ctx, err)
	}
	if err != nil {
		return nil, err
	}
	next, err := nextOffset(res)
	if err != nil {
		return nil, err
	}
	for _, d := range res.header.Values("Skein-Damaged") {
		r.c.log.Warn("skipping lost records", "range", d)
	}
	if r.from.decode {
		return r.parseDecoded(res.body, next)
	}
	return r.decode(res.body, next)
}

// send sends one read, to the leader if it is known. The first response pins the topic id.
func (r *reader) send(ctx context.Context, q url.Values, wait time.Duration) (*response, error) {
	to := anySeed
	if t, err := r.c.topic(ctx, r.topic); errors.Is(err, ErrTopicChanged) || isDenied(err) {
		return nil, err
	} else if err == nil && int(r.partition) < t.partitions {
		to = r.c.route(ctx, t.leaders[r.partition])
	}
	if wait > 0 {
		q.Set("wait", strconv.FormatInt(wait.Milliseconds(), 10)+"ms")
	}
	q.Set("maxRecords", "100000")
	if r.from.bytes > 0 {
		q.Set("maxBytes", strconv.Itoa(r.from.bytes))
	}
	if r.id = cmp.Or(r.id, r.c.pinnedTopic(r.topic)); r.id != "" {
		q.Set("topicId", r.id)
	}
	accept := itemsMedia
	if r.from.decode {
		q.Set("decode", "true")
		accept = recordsMedia
	}
	res, err := r.c.send(ctx, to, &call{
		method: http.MethodGet, path: "/v1/topic/" + url.PathEscape(r.topic) + "/partitions/" + strconv.Itoa(int(r.partition)) + "/records",
		query: q, header: http.Header{"Accept": {accept}}, wait: wait, retried: true,
	})
	if reasonOf(err) == reasonTopicChanged {
		return nil, topicChanged(r.topic)
	}
	r.id = cmp.Or(r.id, responseHeader(res, err).Get(headerTopicID))
	return res, err
}

// beyondAnyEnd is above the end of any partition.
const beyondAnyEnd = 1 << 62

// fetchEnd returns the partition's end offset according to its leader. A follower may lag, but only
// the leader rejects an offset as being beyond the end.
func (r *reader) fetchEnd(ctx context.Context) (int64, error) {
	_, err := r.send(ctx, url.Values{"offset": {strconv.FormatInt(beyondAnyEnd, 10)}}, 0)
	switch e := rejectionIn(err); {
	case err == nil:
		return 0, errors.New("client: the broker accepted a read beyond the end of the partition")
	case e.Status == http.StatusRequestedRangeNotSatisfiable && e.end != nil:
		return *e.end, nil
	}
	return 0, err
}

func nextOffset(res *response) (int64, error) {
	next, err := strconv.ParseInt(res.header.Get("Skein-Next-Offset"), 10, 64)
	if err != nil || next < 0 {
		return 0, fmt.Errorf("client: missing or invalid Skein-Next-Offset in the response: %q", res.header.Get("Skein-Next-Offset"))
	}
	return next, nil
}

// handleOutOfRange handles an offset that the partition does not have. Below the log start, the
// read continues at the start. Beyond the end, the caller's offset was invalid, or a new leader
// temporarily lacks records that were already read.
func (r *reader) handleOutOfRange(ctx context.Context, rejected error) error {
	end, err := r.fetchEnd(ctx)
	switch {
	case err != nil:
		return err
	case r.next <= end:
		if r.confirmed {
			r.c.log.Warn("records were removed before they were read", "topic", r.topic, "partition", r.partition, "from", r.next)
		}
		r.next, r.from.kind = -1, readStart
		return errRemoved
	case r.confirmed:
		return fmt.Errorf("client: the partition ends at %d, but was already read up to %d: %w", end, r.next, ErrUnavailable)
	}
	return fmt.Errorf("%w: the partition ends at %d: %w", rejected, end, ErrInvalid)
}

// errRemoved makes a read retry from the log start.
var errRemoved = fmt.Errorf("client: the offset was removed: %w", ErrUnavailable)

// parseDecoded is decode for a response with decode=true.
func (r *reader) parseDecoded(body []byte, next int64) ([][]Record, error) {
	var page struct{ Records []decodedJSON }
	if len(body) > 0 {
		if err := json.Unmarshal(body, &page); err != nil {
			return nil, fmt.Errorf("client: malformed response to a read: %w", err)
		}
	}
	var records []Record
	for i := range page.Records {
		record, err := page.Records[i].record()
		if err != nil {
			return nil, fmt.Errorf("client: malformed response to a read: %w", err)
		}
		if record.Offset >= r.end {
			break
		}
		record.Topic = r.topic
		record.Partition = r.partition
		record.Deliveries = 1
		records = append(records, record)
	}
	r.next = next
	r.confirmed = true
	return [][]Record{records}, nil
}

// decode decodes the batches of a response. The first may begin before the requested offset.
func (r *reader) decode(b []byte, next int64) (all [][]Record, err error) {
	from := r.next
	for len(b) > 0 {
		records, size, err := decodeBatch(b)
		if err != nil {
			if len(all) > 0 { // return the intact batches first
				last := all[len(all)-1]
				next = last[len(last)-1].Offset + 1
				break
			}
			if r.decodeFailures++; r.decodeFailures < maxDecodeAttempts {
				return nil, err
			}
			size = len(b)
			if h, headErr := parseHeader(b); headErr == nil {
				size = h.size
			}
			r.c.log.Error("skipping unreadable records", "topic", r.topic, "partition", r.partition, "from", from, "error", err)
		}
		b = b[size:]
		records = trim(records, from, r.end)
		for i := range records {
			records[i].Topic, records[i].Partition, records[i].Deliveries = r.topic, r.partition, 1
		}
		if len(records) > 0 {
			all = append(all, records)
			from = records[len(records)-1].Offset + 1
		}
	}
	r.decodeFailures, r.next, r.confirmed = 0, next, true
	return all, nil
}
