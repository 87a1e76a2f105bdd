package consumehttp

import (
	"fmt"
	"net/http"
	"time"

	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/transport/codec"
	"github.com/skeinmq/skein/internal/transport/httpd"
	"github.com/skeinmq/skein/internal/transport/sse"
)

// handleStream serves a stream to a client, or a part of one to another broker.
func (a *API) handleStream(w http.ResponseWriter, r *http.Request) {
	var err error
	if httpd.CallerOf(r).Via != nil {
		err = a.servePeerStream(w, r)
	} else {
		err = a.serveStream(w, r)
	}
	switch {
	case err == nil:
	case sse.IsEventSource(r) && sse.IsTransient(err):
		httpd.MarkError(w)
		sse.WriteUnavailable(w, r, err)
	default:
		reject(w, err)
	}
}

func (a *API) serveStream(w http.ResponseWriter, r *http.Request) error {
	if r.Method == http.MethodHead {
		w.Header().Set("Allow", "GET, OPTIONS")
		httpd.Refuse(w, http.StatusMethodNotAllowed, "streams do not support HEAD; use GET")
		return nil
	}
	if !acceptsEvents(r.Header.Values("Accept")) {
		httpd.Refuse(w, http.StatusNotAcceptable, "streams are served as "+sse.MediaType+" only")
		return nil
	}
	q, err := a.readStreamRequest(w, r)
	if err != nil {
		return err
	}
	out := &streamOutput{responseWriter: a.newResponseWriter(w, r), timeout: a.cfg.WriteTimeout, hasGroup: q.Group != ""}
	defer out.close()
	events := sse.NewWriter(out)
	events.Resumable = q.Group == ""
	events.Filtered = q.Encoding.Filter != ""
	return a.cfg.Streams.Stream(r.Context(), httpd.CallerOf(r), q, events)
}

// readStreamRequest finds the topic of a client's stream and parses its query.
func (a *API) readStreamRequest(w http.ResponseWriter, r *http.Request) (*core.StreamRequest, error) {
	t, err := a.cfg.Fetcher.FindTopic(r.Context(), httpd.CallerOf(r), r.PathValue("topic"))
	if err != nil {
		return nil, err
	}
	values, err := parseQuery(r)
	if err != nil {
		return nil, err
	}
	maySend, err := limitToFeed(r, &t, values)
	if err != nil {
		return nil, err
	}
	if err := identifyTopic(w.Header(), values, &t); err != nil {
		return nil, err
	}
	q, err := parseStream(values, r.Header.Get("Last-Event-ID"), &t)
	if err != nil {
		return nil, err
	}
	if err := a.applyDecode(values, &q.Encoding); err != nil {
		return nil, err
	}
	q.MaySend = maySend
	q.Unfiltered = q.Encoding
	q.Filter, err = a.applyFilter(values, &q.Encoding)
	return &q, err
}

// streamOutput is the connection of an event stream.
type streamOutput struct {
	*responseWriter
	timeout  time.Duration
	deadline time.Time // of writes
	hasGroup bool
}

func (o *streamOutput) Start() {
	h := o.w.Header()
	h.Set("Content-Type", sse.MediaType)
	h.Set("Cache-Control", sse.CacheControl)
	h.Set("X-Accel-Buffering", "no") // disables response buffering in nginx
	if o.hasGroup {
		h.Set(ackModeHeader, explicitMode)
	}
	_ = o.rc.SetReadDeadline(time.Time{})
	o.w.WriteHeader(http.StatusOK)
}

func (o *streamOutput) Flush() error { return o.flush() }

func (o *streamOutput) Send(head, tail []byte) error {
	if time.Until(o.deadline) < o.timeout { // with some slack, so that most events need not move it
		o.deadline = time.Now().Add(o.timeout + o.timeout/64)
		_ = o.rc.SetWriteDeadline(o.deadline) // fails only without a connection
	}
	if err := o.write(head); err != nil {
		return err
	}
	return o.write(tail)
}

// Parameters of stream requests between brokers.
const (
	resolveParam  = "resolve" // return only the start offsets
	positionParam = "at"      // a StreamPosition: where to read
)

// servePeerStream returns start offsets or the next events to a peer that serves a stream.
func (a *API) servePeerStream(w http.ResponseWriter, r *http.Request) error {
	t, err := a.cfg.Fetcher.FindTopic(r.Context(), httpd.CallerOf(r), r.PathValue("topic"))
	if err != nil {
		return err
	}
	q, err := parseQuery(r)
	if err != nil {
		return err
	}
	if q.Has(resolveParam) {
		var sq core.StreamRequest
		if sq.Partitions, err = parsePartitions(q["partition"], &t); err != nil {
			return err
		}
		if sq.Policy, err = parsePolicy(q.Get("from")); err != nil {
			return err
		}
		if err := parseStreamStart(&sq, q); err != nil {
			return err
		}
		id := core.StreamPosition{Topic: core.TopicPrefix(t.ID)}
		if id.Partitions, err = a.cfg.Fetcher.ListOffsets(r.Context(), httpd.CallerOf(r), t, sq.Partitions, sq.Start); err != nil {
			return err
		}
		httpd.WriteText(w, http.StatusOK, "", id.String())
		return nil
	}
	id, err := core.ParseStreamPosition(q.Get(positionParam))
	if err != nil {
		return err
	}
	if id.Topic != core.TopicPrefix(t.ID) {
		return fmt.Errorf("%w stream position: does not belong to topic %q", topology.ErrInvalid, t.Name)
	}
	limits, err := parseLimits(q)
	if err != nil {
		return err
	}
	req := core.EventsRequest{FetchLimits: limits, Topic: t, Partitions: id.Partitions, Encoding: codec.Events}
	if err := a.applyDecode(q, &req.Encoding); err != nil {
		return err
	}
	if _, err := a.applyFilter(q, &req.Encoding); err != nil {
		return err
	}
	return a.cfg.Streams.FetchEvents(r.Context(), httpd.CallerOf(r), req, func(p *core.Payload) (int, error) {
		if p.Len() == 0 {
			w.WriteHeader(http.StatusNoContent)
			return 0, nil
		}
		return a.WriteRecords(w, r, *p)
	})
}
