package console

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/skeinmq/skein/internal/apiclient"
	"github.com/skeinmq/skein/internal/base/wait"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/recordbatch"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/transport/codec"
)

// fetchBytes is the size of a fetch, unless its first record is larger.
const fetchBytes = 1 << 20

// maxQuotaWait is the longest delay from a fetch quota that is not reported as an error.
const maxQuotaWait = 3 * time.Second

// reader reads one topic through core.Fetcher, so with the caller's ACLs and quota and within the
// broker's read budget.
type reader struct {
	r       *request
	topic   topology.Topic
	damaged bool // unreadable records were skipped

	// The last response.
	records []recordbatch.Record
	arena   []byte
}

// fetched is a response. Its records are valid until the next fetch.
type fetched struct {
	records          []recordbatch.Record
	start, end, next topology.Offset
	withheld         int64 // offsets from end on, by an open transaction
	omitted          int64 // records that were left out because of their keys
}

func newReader(r *request, topic string) (*reader, error) {
	t, err := r.Broker.Fetcher.FindTopic(r.ctx, r.Caller, topic)
	return &reader{r: r, topic: t}, err
}

// fork returns a reader of the same topic that may run concurrently with rd.
func (rd *reader) fork(ctx context.Context) *reader {
	r := *rd.r
	r.ctx = ctx
	return &reader{r: &r, topic: rd.topic}
}

func fromOffset(o topology.Offset) core.Start { return core.Start{Kind: core.FromOffset, Offset: o} }

// fetch reads once, whatever the records' keys.
func (rd *reader) fetch(p topology.Partition, start core.Start, limits core.FetchLimits) (fetched, error) {
	return rd.send(core.FetchRequest{Partition: p, Start: start, FetchLimits: limits}, nil)
}

// send completes and runs a fetch, which may leave out records that have none of the given keys. It sleeps
// through short delays from the caller's quota, so that a search slows down rather than fails.
func (rd *reader) send(req core.FetchRequest, keys []string) (res fetched, _ error) {
	req.Topic = rd.topic
	// A local read is not encoded at all. The media type applies to one that is proxied to the leader.
	req.Encoding = core.Encoding{MediaType: codec.JSONType, Keys: keys, New: func(*core.Buffer) core.Encoder {
		rd.records, rd.arena = rd.records[:0], rd.arena[:0]
		return collector{rd}
	}}
	respond := func(result *core.FetchResult) (_ int, err error) {
		rd.damaged = rd.damaged || len(result.Damaged) > 0
		if result.Proxied {
			res, err = parseFetched(slices.Concat(result.Parts...))
			res.omitted = result.Omitted
			return result.Len(), err
		}
		res = fetched{rd.records, result.LogStart, result.HighWatermark, result.Next, result.Withheld, result.Omitted}
		return len(rd.arena), nil
	}
	for {
		var malformed error // Fetch only counts the errors of its responder
		err := rd.r.Broker.Fetcher.Fetch(rd.r.ctx, rd.r.Caller, req, func(result *core.FetchResult) (n int, _ error) {
			n, malformed = respond(result)
			return n, nil
		})
		throttled, ok := errors.AsType[*core.Throttled](err)
		if !ok || throttled.RetryAfter > maxQuotaWait || !wait.Sleep(rd.r.ctx, throttled.RetryAfter) {
			return res, cmp.Or(err, malformed, rd.r.ctx.Err())
		}
	}
}

// costOf is a record's share of a fetch, and of a scan.
func costOf(r *recordbatch.Record) int { return r.Bytes() + 128 }

// collector is a core.Encoder that copies records into a reader.
type collector struct{ *reader }

func (collector) Cost(r *recordbatch.Record) int { return costOf(r) }
func (collector) Finish() (string, [][]byte)     { return "", nil }

func (c collector) Append(run *core.RecordRun) int {
	for _, r := range run.Records {
		r.Key, r.Value = c.keep(r.Key), c.keep(r.Value)
		if len(r.Headers) > 0 {
			r.Headers = slices.Collect(r.VisibleHeaders())
		}
		for i, h := range r.Headers {
			r.Headers[i].Value = c.keep(h.Value)
		}
		c.records = append(c.records, r)
	}
	return len(run.Records)
}

func (c collector) keep(b []byte) []byte {
	switch {
	case b == nil:
		return nil
	case len(b) == 0:
		return []byte{}
	}
	c.arena = append(c.arena, b...)
	return slices.Clip(c.arena[len(c.arena)-len(b):])
}

func parseFetched(body []byte) (fetched, error) {
	var in apiclient.RecordsResponse
	if err := json.Unmarshal(body, &in); err != nil {
		return fetched{}, err
	}
	res := fetched{start: in.Start, end: in.HighWatermark, next: topology.Offset(in.Next), withheld: in.Withheld}
	for i := range in.Records {
		rec, err := parseRecord(&in.Records[i])
		if err != nil {
			return res, err
		}
		res.records = append(res.records, rec)
	}
	return res, nil
}

// parseRecord returns the stored form of a JSON record.
func parseRecord(r *apiclient.Record) (_ recordbatch.Record, err error) {
	checked := func(b []byte, invalid error) []byte {
		err = cmp.Or(err, invalid)
		return b
	}
	out := recordbatch.Record{Offset: topology.Offset(r.Offset), Timestamp: r.Timestamp, Key: checked(r.Key.Bytes()), Value: checked(r.Bytes())}
	for _, h := range r.Headers {
		out.Headers = append(out.Headers, recordbatch.RecordHeader{Key: h.Key, Value: checked(h.Value.Bytes())})
	}
	return out, err
}

func errReplicating(p topology.Partition) error {
	return fmt.Errorf("%w: partition %d is still being replicated", topology.ErrUnavailable, p)
}

// read fetches from the start of sp, and returns only the records within it.
func (rd *reader) read(sp span, keys []string, maxRecords topology.Offset, maxBytes int) (fetched, error) {
	limits := core.FetchLimits{MaxBytes: maxBytes, MaxRecords: int(min(sp.to-sp.from, maxRecords, math.MaxInt32))}
	res, err := rd.send(core.FetchRequest{Partition: sp.partition, Start: fromOffset(sp.from), Until: sp.to, FetchLimits: limits}, keys)
	if out, ok := errors.AsType[*topology.OutOfRange](err); ok && out.Start > sp.from { // overtaken by retention
		return fetched{next: min(out.Start, sp.to)}, nil
	}
	if err == nil && res.next <= sp.from {
		err = errReplicating(sp.partition)
	}
	res.records = slices.DeleteFunc(res.records, func(r recordbatch.Record) bool { return r.Offset >= sp.to })
	res.next = min(res.next, sp.to)
	return res, err
}

// selected returns the record that the form's partition and offset name.
func (rd *reader) selected() (topology.Partition, *recordbatch.Record, error) {
	p, badPartition := rd.r.number("partition", 32)
	offset, badOffset := rd.r.number("offset", 64)
	if err := cmp.Or(badPartition, badOffset); err != nil {
		return 0, nil, err
	}
	res, err := rd.fetch(topology.Partition(p), fromOffset(topology.Offset(offset)), core.FetchLimits{MaxRecords: 1})
	if err != nil {
		return 0, nil, err
	}
	if res.next <= topology.Offset(offset) { // a follower's copy may end here, so ask the leader (P12)
		if res, err = rd.fetch(topology.Partition(p), core.Start{Kind: core.FromEnd}, core.FetchLimits{MaxRecords: 1}); err != nil {
			return 0, nil, err
		} else if res.end > topology.Offset(offset) {
			return 0, nil, errReplicating(topology.Partition(p))
		}
	}
	if len(res.records) == 0 || res.records[0].Offset != topology.Offset(offset) {
		return 0, nil, fmt.Errorf("record at offset %d %w", offset, topology.ErrNotFound)
	}
	return topology.Partition(p), &res.records[0], nil
}
