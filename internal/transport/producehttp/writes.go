package producehttp

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"

	"github.com/skeinmq/skein/internal/base/units"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/recordbatch"
	"github.com/skeinmq/skein/internal/core/recordjson"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/transport/httpd"
)

// Independent writes let a client library put concurrent calls into one HTTP request. Each write
// runs as the produce request that its call would have sent alone. It therefore has the same
// checks, partition and idempotency fingerprint, and can be repeated on either route.
const (
	maxWrites = 128
	// writeOverhead is charged to the memory budget for the state of each write.
	writeOverhead = 4 << 10
)

// writeInput is an element of the request.
type writeInput struct {
	Record         json.RawMessage `json:"record"`
	IdempotencyKey *string         `json:"idempotencyKey"`
	Partition      *json.Number    `json:"partition"`
	Delay          *string         `json:"delay"`
	DeliverAt      *string         `json:"deliverAt"`
}

// writeOutcome is an element of the response.
type writeOutcome struct {
	Status int `json:"status"`
	*writeReceipt
	Detail     string `json:"detail,omitempty"`
	Reason     string `json:"reason,omitempty"`
	RetryAfter int    `json:"retryAfter,omitempty"` // in seconds

	err      error
	warnings []string
}

type writeReceipt struct {
	Partition topology.Partition `json:"partition"`
	Offset    topology.Offset    `json:"offset"`
	Timestamp int64              `json:"timestamp"`
	ID        string             `json:"id"`
	Duplicate bool               `json:"duplicate,omitempty"`
}

// serveWrites handles POST /v1/topic/{topic}/writes.
func (p *Handler) serveWrites(w http.ResponseWriter, hr *http.Request) {
	envelope := newRequest()
	caller := httpd.CallerOf(hr)
	envelope.share = p.cfg.Bodies.Lease(caller.Principal)
	var inputs [][]byte
	ordered, err := parseOrdered(hr)
	if err == nil {
		inputs, err = p.readWrites(hr, envelope)
	}
	if err != nil {
		p.finish(envelope, err)
		envelope.free()
		writeError(w, err)
		return
	}

	outcomes := p.runWrites(hr.Context(), caller, envelope.Topic, inputs, ordered)
	p.release(envelope)
	envelope.free()

	for i := range outcomes {
		outcomes[i].describe(w)
	}
	httpd.WriteJSON(w, http.StatusOK, outcomes)
}

// readWrites returns the text of each write, which aliases the body of envelope.
func (p *Handler) readWrites(hr *http.Request, envelope *request) (inputs [][]byte, _ error) {
	envelope.Topic = hr.PathValue("topic")
	if err := topology.CheckTopicName(envelope.Topic, false); err != nil {
		return nil, err
	}
	if err := p.readBody(hr, envelope); err != nil {
		return nil, err
	}
	err := recordjson.Elements(envelope.body, func(input []byte) error {
		if len(inputs) == maxWrites {
			return errors.New("too many writes")
		}
		inputs = append(inputs, input)
		return nil
	})
	if err != nil {
		return nil, core.Invalid("body: must be a JSON array of up to %d writes: %v", maxWrites, err)
	}
	copies := len(envelope.body) // each write keeps a copy of its record
	return inputs, p.reserve(envelope, int64(copies+len(inputs)*writeOverhead))
}

// parseOrdered returns the only option that applies to a whole request.
func parseOrdered(hr *http.Request) (bool, error) {
	query, err := url.ParseQuery(hr.URL.RawQuery)
	values := query["ordered"]
	query.Del("ordered")
	if err != nil || len(query) > 0 || hr.Header["Idempotency-Key"] != nil {
		return false, core.Invalid("request: give each write its own options, instead of a query or an Idempotency-Key header")
	}
	if values == nil {
		return false, nil
	}
	text := strings.Join(values, ",")
	ordered, err := units.ParseBool(text)
	if err != nil {
		return false, core.Invalid("ordered %.40q: must be true or false", text)
	}
	return ordered, nil
}

// runWrites appends the well-formed writes, and returns the outcome of each input.
func (p *Handler) runWrites(ctx context.Context, c core.Caller, topic string, inputs [][]byte, ordered bool) []writeOutcome {
	outcomes := make([]writeOutcome, len(inputs))
	parsed := make([]*request, len(inputs))
	valid := core.WritesRequest{Ordered: ordered}
	for i, input := range inputs {
		req := newRequest()
		req.Topic = topic
		err := req.readWrite(input)
		if err == nil {
			err = p.prepare(req)
		}
		if err == nil {
			valid.Writes = append(valid.Writes, &req.AppendRequest)
		}
		parsed[i] = req
		outcomes[i].err = err
	}

	var results []core.WriteResult
	if len(valid.Writes) > 0 {
		results = p.cfg.Appender.AppendWrites(ctx, c, valid)
	}
	for i, req := range parsed {
		outcome := &outcomes[i]
		if outcome.err == nil {
			outcome.setResult(topic, results[0])
			req.result.Duplicate = results[0].Duplicate
			results = results[1:]
		}
		outcome.warnings = req.warnings
		p.finish(req, outcome.err)
		req.free()
	}
	return outcomes
}

func (o *writeOutcome) setResult(topic string, result core.WriteResult) {
	o.err = result.Err
	if o.err == nil {
		at := result.Receipt
		id := topology.NewJobID(topic, at.Partition, at.Offset, at.Timestamp)
		o.writeReceipt = &writeReceipt{at.Partition, at.Offset, at.Timestamp, id.String(), result.Duplicate}
	}
}

// readWrite makes r the request whose body is an array with the write's record.
func (r *request) readWrite(input []byte) error {
	var in writeInput
	decoder := json.NewDecoder(bytes.NewReader(input))
	decoder.DisallowUnknownFields()
	if err := decoder.Decode(&in); err != nil {
		return core.Invalid("write: %.200v", err)
	}
	if !bytes.HasPrefix(in.Record, []byte("{")) {
		return core.Invalid(`record: must be an object such as {"value":1}`)
	}
	r.kind = bodyRecords
	r.body = slices.Concat([]byte("["), in.Record, []byte("]"))
	r.Records = singleRecord{r}
	r.WantReceipts = true

	var problems []error
	if in.IdempotencyKey != nil {
		problems = append(problems, r.setIdempotencyKey([]string{*in.IdempotencyKey}))
	}
	if in.Partition != nil {
		problems = append(problems, r.setParameter("partition", in.Partition.String()))
	}
	if in.Delay != nil {
		problems = append(problems, r.setDelay(delayParam, *in.Delay))
	}
	if in.DeliverAt != nil {
		problems = append(problems, r.setDelay(deliverAtParam, *in.DeliverAt))
	}
	return errors.Join(problems...)
}

// singleRecord rejects an object that holds several records, as a poll's response does.
type singleRecord struct{ core.RecordSource }

func (s singleRecord) Decode(to core.RecordSink, limit int) error {
	return s.RecordSource.Decode(&singleSink{RecordSink: to}, limit)
}

type singleSink struct {
	core.RecordSink
	full bool
}

func (s *singleSink) Add(r recordbatch.Record) error {
	if s.full {
		return core.Invalid("record: a write has exactly one")
	}
	s.full = true
	return s.RecordSink.Add(r)
}

// describe fills in what the response to the write alone would have had, and adds its warnings to w.
func (o *writeOutcome) describe(w http.ResponseWriter) {
	for _, text := range o.warnings {
		httpd.Warn(w, text)
	}
	if o.err == nil {
		o.Status = http.StatusOK
		return
	}
	alone := nestedWriter{outer: w}
	alone.reset()
	writeError(&alone, o.err)
	_ = json.Unmarshal(alone.body.Bytes(), o) // the problem's status and detail
	o.Reason = alone.header.Get(httpd.ReasonHeader)
	o.RetryAfter, _ = strconv.Atoi(alone.header.Get("Retry-After"))
}

// nestedWriter buffers a response, but lets httpd find the request for which to log an internal error.
type nestedWriter struct {
	memoryWriter
	outer http.ResponseWriter
}

func (w *nestedWriter) Unwrap() http.ResponseWriter { return w.outer }
