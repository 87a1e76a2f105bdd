package consumehttp

import (
	"fmt"
	"net/http"
	"net/url"
	"strconv"
	"strings"
	"time"

	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/transport/codec"
	"github.com/skeinmq/skein/internal/transport/httpd"
)

func (a *API) handlePoll(w http.ResponseWriter, r *http.Request, q url.Values) error {
	if err := readBodyOptions(w, r, q, "ack", "wait", "maxRecords", "maxBytes", "chunks", "ahead", pauseParam, "local", decodeParam, rawParam, "format"); err != nil {
		return err
	}
	req, err := parsePoll(q)
	if err != nil {
		return err
	}
	if err := checkPollAck(r, req.Ack); err != nil {
		return err
	}
	caller := a.callerOf(r)
	req.Consumer = consumerOf(r, q)
	if req.MinTurn, err = parsePositive(minTurnHeader, r.Header.Get(minTurnHeader)); err != nil {
		return err
	}
	decode, _ := httpd.ParseBool(q, decodeParam, false)
	raw, _ := httpd.ParseBool(q, rawParam, false)
	// Peers ask for plain JSON on behalf of PolarStreams' port.
	offersPlainJSON := a.polar || caller.Via != nil
	accept := preferredType(r.Header.Values("Accept"), offersPlainJSON)
	// Generated clients choose their own Accept header, and drop the headers of a response.
	enveloped := q.Has("format") || accept == codec.PollEnvelopeType
	if q.Has("format") && q.Get("format") != "json" {
		return core.Invalid("format %.40q: must be json", q.Get("format"))
	}
	if enveloped && caller.ImplicitAcks && req.Ack.Kind == core.AckLast {
		req.Ack.Kind = core.AckNone
	}
	acceptsAny := accept == "" || accept == "*/*"
	if enveloped || acceptsAny && (decode || raw) {
		accept = codec.RecordsType
	}
	if accept == codec.JSONType && !offersPlainJSON {
		return core.Invalid("header Accept: a poll in %s would omit keys and headers; accept %s, or add format=json to the query", codec.JSONType, codec.RecordsType)
	}
	a.selectEncoding(accept, &req)
	if caller.Via != nil {
		req.AcksByID, req.AckOnly = q.Has(acksByIDParam), q.Has(ackOnlyParam)
		req.Sequence, _ = strconv.ParseInt(q.Get(sequenceParam), 10, 64)
		if accept == codec.EventsType {
			req.Encoding, req.Batching = codec.Events, core.BatchesAll
			req.StreamStart, _ = strconv.ParseInt(q.Get(streamStartParam), 10, 64)
		}
	}
	if err := a.applyDecode(q, &req.Encoding); err != nil {
		return err
	}
	bare := req.Ack.Kind == core.AckLast
	req.Follow = req.Local && !bare && !enveloped && req.Wait > 0 && r.Header.Get("Accept") == deliveriesType
	req.Encoding.ClientVerifies = accept == codec.BatchType && clientVerifies(r)
	canCopyFile := req.Encoding.ClientVerifies && r.ProtoMajor == 1
	req.Encoding.SendFile = (canSendFile(r) || canCopyFile) && !req.Follow
	var frames *deliveryWriter
	defer func() {
		if frames != nil {
			frames.close()
		}
	}()
	return unlessCanceled(r, a.cfg.Groups.Poll(r.Context(), caller, req, func(p *core.PollResult) (int, error) {
		if p.More && frames == nil {
			frames = a.beginDeliveries(w, r)
		}
		if frames != nil {
			return frames.write(p)
		}
		if bare && caller.ImplicitAcks {
			warnIfProxied(w, r)
		}
		setPollHeaders(w.Header(), p)
		if p.Outcome != core.PollRecords {
			writeEmptyPoll(w, p)
			return 0, nil
		}
		if enveloped {
			return a.WriteRecords(w, r, codec.WithPollID(p.Payload, p.ID))
		}
		return a.WriteRecords(w, r, p.Payload)
	}))
}

// ackOnlyParam carries core.PollRequest.AckOnly between brokers.
const ackOnlyParam = "onlyAck"

// acksByIDParam carries core.PollRequest.AcksByID between brokers.
const acksByIDParam = "named"

// sequenceParam orders a broker's proxied polls, so that a delayed one does not release the records
// that a later one delivered.
const sequenceParam = "turn"

// streamStartParam carries core.PollRequest.StreamStart between brokers.
const streamStartParam = "streamBegan"

func parsePoll(q url.Values) (p core.PollRequest, err error) {
	if p.Ack, err = parseAck(q); err != nil {
		return p, err
	}
	if err := parsePrefetched(q, &p.Ack); err != nil {
		return p, err
	}
	switch p.Batching = core.Batching(q.Get("chunks")); p.Batching {
	case core.BatchesAuto, core.BatchesOne, core.BatchesAll:
	default:
		return p, fmt.Errorf("%w chunks %q: must be one or all", topology.ErrInvalid, p.Batching)
	}
	if p.FetchLimits, err = parseLimits(q); err != nil {
		return p, err
	}
	p.Paused, err = parsePaused(q)
	if err != nil {
		return p, err
	}
	p.Local, err = httpd.ParseBool(q, "local", false)
	return p, err
}

const (
	pauseParam = "pause"
	maxPaused  = 1000
)

// parsePaused parses the partitions that a poll leaves out.
func parsePaused(q url.Values) (paused []core.PartitionName, _ error) {
	for text := range strings.SplitSeq(strings.Join(q[pauseParam], ","), ",") {
		if text == "" {
			continue
		}
		name, ok := core.ParsePartitionName(text)
		if !ok || len(paused) == maxPaused {
			return nil, core.Invalid("pause %.300q: must list up to %d partitions as TOPIC/PARTITION", text, maxPaused)
		}
		paused = append(paused, name)
	}
	return paused, nil
}

// maxPollID limits the length of a poll id.
const maxPollID = 64

func parseAck(q url.Values) (core.Ack, error) {
	switch v := q.Get("ack"); {
	case v == "" && !q.Has("ack"):
		return core.Ack{Kind: core.AckLast}, nil
	case v == "none":
		return core.Ack{Kind: core.AckNone}, nil
	case v == "" || len(v) > maxPollID:
		return core.Ack{}, fmt.Errorf("%w ack: must be a Skein-Poll-Id or none", topology.ErrInvalid)
	default:
		return core.Ack{Kind: core.AckID, ID: v}, nil
	}
}

// maxPrefetchedIDs exceeds the number of brokers in any cluster.
const maxPrefetchedIDs = 256

// parsePrefetched parses the ahead parameter: the client's newest poll id from each broker.
func parsePrefetched(q url.Values, a *core.Ack) error {
	for _, v := range q["ahead"] {
		for id := range strings.SplitSeq(v, ",") {
			if id == "" || len(id) > maxPollID || len(a.Prefetched) == maxPrefetchedIDs {
				return fmt.Errorf("%w ahead %q: must list one Skein-Poll-Id per broker, at most %d", topology.ErrInvalid, v, maxPrefetchedIDs)
			}
			a.Prefetched = append(a.Prefetched, id)
		}
	}
	if len(a.Prefetched) > 0 && a.Kind == core.AckLast {
		return fmt.Errorf("%w ahead: requires the ack parameter", topology.ErrInvalid)
	}
	return nil
}

// preferredType returns the first media type of an Accept header. If that is plain JSON and it is not
// offered, it returns the first alternative that is, if there is one.
func preferredType(accept []string, offersPlainJSON bool) string {
	list := strings.Join(accept, ",")
	first := firstType(list)
	if first != codec.JSONType || offersPlainJSON {
		return first
	}
	for part := range strings.SplitSeq(list, ",") {
		switch alternative := firstType(part); alternative {
		case "*/*", "application/*", "application/*+json":
			return codec.RecordsType
		case codec.RecordsType, codec.PollEnvelopeType, codec.BatchType, codec.BinaryType:
			return alternative
		}
	}
	return first
}

// selectEncoding selects the encoding of a poll response. The default is JSON records, or binary on
// PolarStreams' port. A proxied poll always names its encoding.
//
// PolarStreams' clients, which use binary or plain JSON, expect one record batch per partition. The
// other encodings carry as many as fit, because at the tail each record may be a batch of its own.
func (a *API) selectEncoding(accept string, q *core.PollRequest) {
	wantsBinary := accept == codec.BinaryType || a.polar
	switch {
	case accept == codec.JSONType:
		q.Encoding = codec.PollJSON
	case accept == codec.BatchType:
		q.Encoding, q.Batching = codec.PollBatches, core.BatchesAll
	case accept == codec.RecordsType, !wantsBinary:
		q.Encoding, q.Batching = codec.PollRecordsJSON, core.BatchesAll
	case a.cfg.Compress:
		q.Encoding = codec.PollBinaryZstd
	default:
		q.Encoding = codec.PollBinary
	}
}

func setPollHeaders(h http.Header, p *core.PollResult) {
	h.Set("Cache-Control", "no-store")
	if p.Ack != "" {
		h.Set(ackHeader, string(p.Ack))
	}
	if p.ID != "" {
		h.Set(pollIDHeader, p.ID)
	}
	h.Set(assignmentHeader, strconv.FormatUint(p.Assignment, 16))
	reportLost(p.Damaged, h.Add)
}

// writeEmptyPoll responds with 204 and, depending on the outcome, a retry delay and a reason.
//
// A leader that cannot be reached is no 503, because the ack was applied and the other partitions were
// served. After a 503, the libraries ignore the headers, back off and leave this broker, which would
// delay those partitions. PolarStreams' client would pass the error to its application.
func writeEmptyPoll(w http.ResponseWriter, p *core.PollResult) {
	h := w.Header()
	switch p.Outcome {
	case core.PollEmpty:
		if !p.RetryNow {
			h.Set("Retry-After", "1")
		}
	case core.PollUnassigned:
		httpd.SetRetry(h, 5*time.Second, string(core.PollUnassigned))
	case core.PollNotLeader:
		httpd.SetRetry(h, time.Second, string(core.PollNotLeader))
		for _, leader := range p.Unreachable {
			httpd.Warn(w, fmt.Sprintf("cannot reach broker %d, which leads partitions of this consumer; they may have records", leader))
		}
	case core.PollDraining:
		httpd.SetRetry(h, time.Second, httpd.ReasonShuttingDown)
	case core.PollSuperseded:
		h.Set(httpd.ReasonHeader, string(core.PollSuperseded))
	}
	w.WriteHeader(http.StatusNoContent)
}

// warnIfProxied warns about a request that relies on its connection if it appears to have come
// through a proxy. HTTP/1.0 is the only sign of a plain nginx proxy_pass. The implicit commit still
// happens: without it, existing consumers behind a proxy would receive the same records forever.
func warnIfProxied(w http.ResponseWriter, r *http.Request) {
	if forwardedClient(r) != "" || r.Header.Get("Via") != "" || !r.ProtoAtLeast(1, 1) {
		httpd.Warn(w, "implicit acknowledgements can skip records behind a proxy; use the client port, 9250 by default, and send ack")
	}
}
