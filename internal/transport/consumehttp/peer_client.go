package consumehttp

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptrace"
	"net/url"
	"strconv"

	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/transport/httpd"
)

// PeerTransport forwards the path, query, headers and body of r to a peer, which serves it with
// core.Caller.Via set. The caller must close the response body.
type PeerTransport interface {
	Forward(ctx context.Context, to topology.Ordinal, r *http.Request) (*http.Response, error)
}

// PeerClient proxies consumer operations to other brokers over the routes that API serves. It
// implements consuming.Forwarder and read.Forwarder. Encoded records pass through unchanged.
type PeerClient struct{ Transport PeerTransport }

// Poll proxies a poll.
func (c PeerClient) Poll(ctx context.Context, to topology.Ordinal, r core.PollRequest, reserve func(int) error) (core.PollResult, error) {
	q := encodeLimits(r.FetchLimits)
	encodeAck(q, r.Consumer, r.Ack)
	encodeDecode(q, r.Encoding)
	q.Set(sequenceParam, strconv.FormatInt(r.Sequence, 10))
	for _, name := range r.Paused {
		q.Add(pauseParam, name.String())
	}
	if r.AcksByID {
		q.Set(acksByIDParam, "true")
	}
	if r.AckOnly {
		q.Set(ackOnlyParam, "true")
	}
	if r.StreamStart != 0 {
		q.Set(streamStartParam, strconv.FormatInt(r.StreamStart, 10))
	} else if r.Batching != core.BatchesAuto {
		q.Set("chunks", string(r.Batching))
	}
	if sent := r.OnSent; sent != nil {
		ctx = httptrace.WithClientTrace(ctx, &httptrace.ClientTrace{WroteRequest: func(httptrace.WroteRequestInfo) { sent() }})
	}
	header := accepting(r.Encoding.MediaType)
	if r.MinTurn > 0 {
		header.Set(minTurnHeader, strconv.Itoa(r.MinTurn))
	}
	a, err := c.roundTrip(ctx, to, http.MethodPost, "/v1/consumer/poll", q, header, nil, reserve)
	if err != nil {
		return core.PollResult{}, err
	}
	res := core.PollResult{ID: a.header.Get(pollIDHeader), Ack: core.AckResult(a.header.Get(ackHeader)), Damaged: parseLost(a.header)}
	switch a.status {
	case http.StatusOK:
		res.Outcome, res.Payload = core.PollRecords, a.payload()
	case http.StatusNoContent:
		res.Outcome = cmp.Or(core.PollOutcome(a.header.Get(httpd.ReasonHeader)), core.PollEmpty)
		if res.Outcome == httpd.ReasonShuttingDown {
			res.Outcome = core.PollDraining
		}
	default:
		err = a.asError()
	}
	return res, err
}

// Commit proxies a commit.
func (c PeerClient) Commit(ctx context.Context, to topology.Ordinal, r core.CommitRequest) (rejected []string, err error) {
	q := url.Values{}
	encodeAck(q, r.Consumer, r.Ack)
	if r.Part.IsWhole() {
		return c.settle(ctx, to, "commit", q, nil, nil)
	}
	return c.settle(ctx, to, "commit", q, nil, r.Part)
}

// Nack proxies a nack.
func (c PeerClient) Nack(ctx context.Context, to topology.Ordinal, consumer core.Consumer, r core.NackRequest) error {
	_, err := c.settle(ctx, to, "nack", url.Values{"consumerId": {consumer.ID}}, nackHeaders(&r), r)
	return err
}

func (c PeerClient) settle(ctx context.Context, to topology.Ordinal, op string, q url.Values, header http.Header, request any) (rejected []string, err error) {
	var body []byte
	if request != nil {
		if body, err = json.Marshal(request); err != nil {
			return nil, err
		}
	}
	a, err := c.roundTrip(ctx, to, http.MethodPost, "/v1/consumer/"+op, q, header, body, nil)
	switch {
	case err != nil:
		return nil, fmt.Errorf("%s: %w", op, err)
	case a.status == http.StatusConflict && a.header.Get(httpd.ReasonHeader) == string(core.PollSuperseded):
		return nil, core.ErrStalePoll
	case a.status != http.StatusNoContent:
		return nil, a.asError()
	}
	return a.header.Values(rejectedHeader), nil
}

// Fetch proxies a fetch. If the peer rejects it, API relays that response verbatim.
func (c PeerClient) Fetch(ctx context.Context, to topology.Ordinal, r core.FetchRequest, reserve func(int) error) (core.FetchResult, error) {
	q := encodeLimits(r.FetchLimits)
	encodeStart(q, r.Start)
	encodeDecode(q, r.Encoding)
	q.Set(topicIDParam, r.Topic.ID.String()) // the peer may know a newer topic of this name
	if len(r.Encoding.Keys) > 0 {
		q[keysParam] = r.Encoding.Keys
		q.Set(untilParam, strconv.FormatInt(int64(r.Until), 10))
	}
	path := fmt.Sprintf("/v1/topic/%s/partitions/%d/records", r.Topic.Name, r.Partition)
	a, err := c.roundTrip(ctx, to, http.MethodGet, path, q, accepting(r.Encoding.MediaType), nil, reserve)
	if err != nil {
		return core.FetchResult{}, err
	}
	if a.status != http.StatusOK {
		return core.FetchResult{}, a
	}
	next, err := strconv.ParseInt(a.header.Get(nextHeader), 10, 64)
	omitted, _ := strconv.ParseInt(a.header.Get(omittedHeader), 10, 64) // absent if there are none
	return core.FetchResult{Payload: a.payload(), Next: topology.Offset(next), Omitted: omitted, Damaged: parseLost(a.header), Proxied: true}, err
}

// ListOffsets asks a peer where a stream starts. On this route, FromEnd always means the very end.
func (c PeerClient) ListOffsets(ctx context.Context, to topology.Ordinal, t topology.Topic, partitions []topology.Partition, start core.Start) ([]core.PartitionPosition, error) {
	q := url.Values{resolveParam: {"true"}}
	for _, p := range partitions {
		q.Add("partition", strconv.Itoa(int(p)))
	}
	if start.Kind == core.FromStart {
		q.Set("from", "earliest")
	} else if start.Kind != core.FromEnd {
		encodeStart(q, start)
	}
	a, err := c.roundTrip(ctx, to, http.MethodGet, streamPath(&t), q, nil, nil, nil)
	if err != nil {
		return nil, err
	}
	if a.status != http.StatusOK {
		return nil, a.asError()
	}
	id, err := core.ParseStreamPosition(string(a.body))
	if err != nil || id.Topic != core.TopicPrefix(t.ID) || len(id.Partitions) != len(partitions) {
		return nil, fmt.Errorf("broker %d returned invalid start offsets: %w", to, topology.ErrUnavailable)
	}
	return id.Partitions, nil
}

// FetchEvents reads events from a peer. It returns none if the wait expires.
func (c PeerClient) FetchEvents(ctx context.Context, to topology.Ordinal, r core.EventsRequest, reserve func(int) error) ([]byte, error) {
	q, id := encodeLimits(r.FetchLimits), core.StreamPosition{Topic: core.TopicPrefix(r.Topic.ID), Partitions: r.Partitions}
	q.Set(positionParam, id.String())
	encodeFilter(q, r.Encoding)
	encodeDecode(q, r.Encoding)
	a, err := c.roundTrip(ctx, to, http.MethodGet, streamPath(&r.Topic), q, nil, nil, reserve)
	if err != nil {
		return nil, err
	}
	if a.status != http.StatusOK && a.status != http.StatusNoContent {
		return nil, a.asError()
	}
	return a.body, core.CheckEvents(a.body)
}

func encodeLimits(l core.FetchLimits) url.Values {
	q := url.Values{}
	if l.Wait > 0 {
		q.Set("wait", strconv.FormatInt(l.Wait.Milliseconds(), 10)+"ms")
	}
	if l.MaxBytes > 0 {
		q.Set("maxBytes", strconv.Itoa(l.MaxBytes))
	}
	if l.MaxRecords > 0 {
		q.Set("maxRecords", strconv.Itoa(l.MaxRecords))
	}
	return q
}

func encodeAck(q url.Values, c core.Consumer, a core.Ack) {
	q.Set("consumerId", c.ID)
	q["ahead"] = a.Prefetched
	switch a.Kind {
	case core.AckID:
		q.Set("ack", a.ID)
	case core.AckNone:
		q.Set("ack", "none")
	}
}

func encodeStart(q url.Values, s core.Start) {
	switch s.Kind {
	case core.FromOffset:
		q.Set("offset", strconv.FormatInt(int64(s.Offset), 10))
	case core.FromTime:
		q.Set("time", strconv.FormatInt(s.Time.UnixMilli(), 10))
		if s.RecordTime {
			q.Set("clock", topology.ClockRecord)
		}
	case core.FromEnd:
		q.Set("last", strconv.FormatInt(s.Last, 10))
	}
}

func streamPath(t *topology.Topic) string { return "/v1/topic/" + t.Name + "/stream" }
