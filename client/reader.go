package client

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"iter"
	"net/http"
	"net/url"
	"strconv"
	"time"
)

// ReadFrom selects where [Client.Read] starts. Create one with [FromEarliest], [FromLatest],
// [FromOffset], [FromTime], [FromRecordTime] or [FromLast]. The zero value is FromEarliest.
type ReadFrom struct {
	kind  readKind
	n     int64 // offset, or how many records before the end
	time  time.Time
	toEnd bool
	bytes int // of an answer, as stored; 0: what brokers give
}

type readKind uint8

const (
	readStart readKind = iota
	readOffset
	readTime
	readRecordTime
	readLast
)

// FromEarliest starts at the oldest retained record.
func FromEarliest() ReadFrom { return ReadFrom{} }

// FromLatest starts at the end of the partition.
func FromLatest() ReadFrom { return ReadFrom{kind: readLast} }

// FromOffset starts at offset, or at the oldest retained record if offset has expired. The end
// offset of the partition is valid; a higher offset fails with [ErrInvalid].
func FromOffset(offset int64) ReadFrom { return ReadFrom{kind: readOffset, n: offset} }

// FromTime starts at the first records stored at or after t, by the broker's clock.
func FromTime(t time.Time) ReadFrom { return ReadFrom{kind: readTime, time: t} }

// FromRecordTime starts at the first record whose timestamp is at or after t, as Kafka clients do.
// It needs brokers at feature level 4.
func FromRecordTime(t time.Time) ReadFrom { return ReadFrom{kind: readRecordTime, time: t} }

// FromLast starts n records before the end.
func FromLast(n int64) ReadFrom { return ReadFrom{kind: readLast, n: n} }

// ToEnd makes Read stop at the end offset that the partition had when Read started.
func (f ReadFrom) ToEnd() ReadFrom {
	f.toEnd = true
	return f
}

// MaxBytes limits the stored bytes per response, although a response has at least one batch. The
// default is 2 MiB, which is also the brokers' default limit. Read buffers about two responses, so
// lower the limit when reading many partitions concurrently.
func (f ReadFrom) MaxBytes(n int) ReadFrom {
	f.bytes = n
	return f
}

// Read iterates over the records of a partition without a consumer group. It follows the partition
// until ctx ends and then yields the context's error; with ToEnd it stops at the current end. It
// retries unreachable brokers, follows leader changes, and logs and skips records that are lost or
// expired. A permanent error is yielded and ends the iteration: ErrUnknownTopic if the topic is
// deleted, even if a new topic has taken its name.
//
// See [Consumer.Records] for how records share memory.
func (c *Client) Read(ctx context.Context, topic string, partition int32, from ReadFrom) iter.Seq2[*Record, error] {
	return func(yield func(*Record, error) bool) {
		if err := checkRead(topic, partition, from); err != nil {
			yield(nil, err)
			return
		}
		ctx, cancel := context.WithCancel(ctx)
		r := reader{c: c, topic: topic, partition: partition, from: from, next: -1, end: -1}
		ahead := r.begin(ctx)
		defer func() {
			cancel()
			<-ahead
		}()
		for {
			p := <-ahead
			if p.err != nil {
				ahead = closed
				yield(nil, p.err)
				return
			}
			if r.isOver() {
				ahead = closed
			} else {
				ahead = r.fetch(ctx)
			}
			for _, records := range p.batches {
				for i := range records {
					if !yield(&records[i], nil) {
						return
					}
				}
			}
			if ahead == closed {
				return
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

// closed is what no page comes from.
var closed = func() chan page {
	ch := make(chan page)
	close(ch)
	return ch
}()

// reader is where a Read stands. One request at a time uses it.
type reader struct {
	c         *Client
	topic     string
	partition int32
	from      ReadFrom
	id        string // of the topic that next belongs to; "" until a broker reports it
	cachedID  string // from metadata, which may be stale; for brokers that report no id
	next      int64  // the offset to go on at; -1 while it is not known
	sure      bool   // next was told by a broker
	end       int64  // where to stop; -1: nowhere
	corrupt   int    // failures to decode what is at next, in a row
}

// page is some records.
type page struct {
	batches [][]Record
	err     error
}

func (r *reader) isOver() bool { return r.end >= 0 && r.next >= r.end }

// begin fetches the first page, once it is known where the end is.
func (r *reader) begin(ctx context.Context) chan page {
	return r.work(func() page {
		end := int64(-1)
		if r.from.toEnd || r.from.kind == readLast {
			err := r.retry(ctx, func() (err error) {
				end, err = r.askEnd(ctx)
				return err
			})
			if err != nil {
				return page{err: err}
			}
		}
		if r.from.toEnd {
			r.end = end
		}
		switch r.from.kind {
		case readOffset:
			r.next = r.from.n
		case readLast:
			r.next = max(0, end-r.from.n)
		}
		return r.page(ctx)
	})
}

func (r *reader) fetch(ctx context.Context) chan page {
	return r.work(func() page { return r.page(ctx) })
}

// work does f meanwhile. The channel gets what comes of it.
func (r *reader) work(f func() page) chan page {
	ch := make(chan page, 1)
	if !r.c.tasks.start(func(context.Context) { ch <- f() }) {
		ch <- page{err: fmt.Errorf("client: read: %w", ErrClosed)}
	}
	return ch
}

// retry does f until it succeeds, or fails in a way that does not pass by itself.
func (r *reader) retry(ctx context.Context, f func() error) error {
	var b backoff
	for {
		err := f()
		if err == nil {
			return nil
		}
		if ctx.Err() != nil {
			return ctx.Err()
		}
		if !errors.Is(err, ErrUnavailable) && !errors.Is(err, errCorrupt) || errors.Is(err, ErrClosed) {
			return fmt.Errorf("read %s/%d: %w", r.topic, r.partition, err)
		}
		r.c.log.Debug("read failed; will retry", "topic", r.topic, "partition", r.partition, "error", err)
		r.c.refresh()
		if b.wait(ctx, err) != nil {
			return ctx.Err()
		}
	}
}

// page fetches the next records, and waits for some where none are there yet. It is empty when there were none in time, or
// when all that was there is lost.
func (r *reader) page(ctx context.Context) (p page) {
	if r.isOver() {
		return page{}
	}
	p.err = r.retry(ctx, func() (err error) {
		p.batches, err = r.try(ctx)
		return err
	})
	return p
}

func (r *reader) try(ctx context.Context) ([][]Record, error) {
	q, wait := url.Values{}, time.Duration(0) // until it is known where to go on: where nothing is stored that may be the end
	if r.next >= 0 {
		q.Set("offset", strconv.FormatInt(r.next, 10))
		wait = defaultMaxWait
	} else if r.from.kind == readTime || r.from.kind == readRecordTime {
		q.Set("time", r.from.time.UTC().Format(time.RFC3339Nano))
		if r.from.kind == readRecordTime {
			q.Set("clock", "record")
		}
	}
	a, err := r.ask(ctx, q, wait)
	if r.next >= 0 && isStatus(err, http.StatusRequestedRangeNotSatisfiable) {
		return nil, r.outside(ctx, err)
	}
	if err != nil {
		return nil, err
	}
	next, err := nextOffset(a)
	if err != nil {
		return nil, err
	}
	for _, d := range a.header.Values("Skein-Damaged") {
		r.c.log.Warn("skipping lost records", "range", d)
	}
	return r.decode(a.body, next)
}

// ask sends one read, to the leader if it is known. The first response pins the topic id.
func (r *reader) ask(ctx context.Context, q url.Values, wait time.Duration) (*answer, error) {
	to := anySeed
	if t, err := r.c.topic(ctx, r.topic); errors.Is(err, ErrTopicChanged) || isDenied(err) {
		return nil, err
	} else if err == nil && int(r.partition) < t.partitions {
		r.cachedID = cmp.Or(r.cachedID, t.id)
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
	a, err := r.c.send(ctx, to, &call{
		method: http.MethodGet, path: "/v1/topic/" + url.PathEscape(r.topic) + "/partitions/" + strconv.Itoa(int(r.partition)) + "/records",
		query: q, header: http.Header{"Accept": {itemsMedia}}, wait: wait,
	})
	if reasonOf(err) == reasonTopicChanged {
		return nil, topicChanged(r.topic)
	}
	r.id = cmp.Or(r.id, responseHeader(a, err).Get(headerTopicID))
	return a, err
}

// beyondAll is above the end of any partition.
const beyondAll = 1 << 62

// askEnd is the end of the partition, as its leader knows it: others may not have heard of the latest records, but they do not
// refuse an offset for being above the end by themselves.
func (r *reader) askEnd(ctx context.Context) (int64, error) {
	_, err := r.ask(ctx, url.Values{"offset": {strconv.FormatInt(beyondAll, 10)}}, 0)
	var e *Error
	switch {
	case err == nil:
		return 0, errors.New("client: the broker accepted a read beyond the end of the partition")
	case errors.As(err, &e) && e.Status == http.StatusRequestedRangeNotSatisfiable && e.end != nil:
		return *e.end, nil
	}
	return 0, err
}

func nextOffset(a *answer) (int64, error) {
	next, err := strconv.ParseInt(a.header.Get("Skein-Next-Offset"), 10, 64)
	if err != nil || next < 0 {
		return 0, fmt.Errorf("client: missing or invalid Skein-Next-Offset in the response: %q", a.header.Get("Skein-Next-Offset"))
	}
	return next, nil
}

// outside decides what becomes of an offset that the partition does not have: below its start, Read goes on there. Above its end
// it was wrong from the beginning, or a leader lacks for the moment what was read already, or this is another topic.
func (r *reader) outside(ctx context.Context, refused error) error {
	end, err := r.askEnd(ctx)
	switch {
	case err != nil:
		return err
	case r.next <= end:
		if r.sure {
			r.c.log.Warn("records were removed before they were read", "topic", r.topic, "partition", r.partition, "from", r.next)
		}
		r.next, r.from.kind = -1, readStart
		return errRemoved
	case r.sure:
		if t, err := r.c.topic(ctx, r.topic); err == nil && r.id == "" && t.id != r.cachedID {
			return topicChanged(r.topic)
		}
		return fmt.Errorf("client: the partition ends at %d, but was already read up to %d: %w", end, r.next, ErrUnavailable)
	}
	return fmt.Errorf("%w: the partition ends at %d: %w", refused, end, ErrInvalid)
}

// errRemoved has a read tried again elsewhere.
var errRemoved = fmt.Errorf("client: the offset was removed: %w", ErrUnavailable)

// decode reads batches, the first of which may begin before the offset that was asked for.
func (r *reader) decode(b []byte, next int64) (all [][]Record, err error) {
	from := r.next
	for len(b) > 0 {
		records, size, err := decodeBatch(b)
		if err != nil {
			if len(all) > 0 { // those first
				last := all[len(all)-1]
				next = last[len(last)-1].Offset + 1
				break
			}
			if r.corrupt++; r.corrupt < patience {
				return nil, err
			}
			size = len(b)
			if h, headErr := parseHead(b); headErr == nil {
				size = h.size
			}
			r.c.log.Error("skipping unreadable records", "topic", r.topic, "partition", r.partition, "from", from, "error", err)
		}
		b = b[size:]
		for len(records) > 0 && records[0].Offset < from {
			records = records[1:]
		}
		if len(records) > 0 {
			from = records[len(records)-1].Offset + 1
		}
		if r.end >= 0 {
			for len(records) > 0 && records[len(records)-1].Offset >= r.end {
				records = records[:len(records)-1]
			}
		}
		for i := range records {
			records[i].Topic, records[i].Partition, records[i].Deliveries = r.topic, r.partition, 1
		}
		if len(records) > 0 {
			all = append(all, records)
		}
	}
	r.corrupt, r.next, r.sure = 0, next, true
	return all, nil
}
