package producing

import (
	"errors"
	"net/http"
	"strconv"
	"strings"
	"time"

	"github.com/skeinmq/skein/internal/httpd"
	"github.com/skeinmq/skein/internal/topology"
)

const (
	// answerOK and its type are what published clients expect of a success, to the byte.
	answerOK     = "OK"
	typeAnswerOK = "text/html; charset=utf-8"

	headerDuplicate = "Skein-Duplicate"
	headerLeader    = "Skein-Leader"
)

// Register adds the produce paths to a router:
//
//	POST /v1/topic/{topic}/messages
func (p *Producer) Register(r *httpd.Router) {
	r.HandleFunc("POST /v1/topic/{topic}/messages", p.serve)
	r.HandleFunc("GET /v1/topic/{topic}/messages", func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Allow", "OPTIONS, POST")
		httpd.Refuse(w, http.StatusMethodNotAllowed, "Producer server doesn't allow getting topic messages")
	})
	r.HandleFunc("POST /v1/topic/messages", func(w http.ResponseWriter, _ *http.Request) {
		p.counters[outcomeInvalid].Inc()
		httpd.Refuse(w, http.StatusBadRequest, "Invalid topic") // of an empty name the router leaves nothing
	})
}

// serve handles POST /v1/topic/{topic}/messages.
func (p *Producer) serve(w http.ResponseWriter, hr *http.Request) {
	req := newRequest()
	defer req.free()
	err := req.read(hr)
	if err == nil && p.closing.Load() {
		err = topology.ErrShuttingDown
	}
	if err == nil {
		err = p.readBody(hr, req)
	}
	if err == nil && len(req.body) == 0 {
		req.body = nil // a CloudEvent without data has a null value
		if req.kind != bodyOpaque || !isBinaryEvent(hr.Header) {
			err = p.errEmpty()
		}
	}
	if err == nil {
		err = p.decodeText(req)
	}
	if err != nil {
		p.counters[outcomeOf(err)].Inc()
	} else {
		err = p.produce(hr.Context(), req)
	}
	p.finish(req, err)
	p.answer(w, req, err)
}

// finish releases the memory that the response does not need, since writing it may block.
func (p *Producer) finish(req *request, err error) {
	p.cfg.Coalescer.budget.release(req.held)
	if err != nil || !req.receipts {
		req.workspace.release(req.transfer(req.reserved))
	}
}

func (p *Producer) errEmpty() error {
	return invalid("body: empty; content length must be greater than 0 and at most %d bytes", p.cfg.MaxRequestBytes)
}

// read takes everything but the body from an HTTP request.
func (r *request) read(hr *http.Request) error {
	r.topicName = hr.PathValue("topic")
	if err := topology.CheckTopicName(r.topicName, false); err != nil {
		return err
	}
	if err := r.readQuery(hr.URL.RawQuery); err != nil {
		return err
	}
	h := hr.Header
	if err := r.setContentType(first(h["Content-Type"])); err != nil {
		return err
	}
	for _, accept := range h["Accept"] {
		r.receipts = r.receipts || acceptsJSON(accept)
	}
	if err := r.readRecordHeaders(h); err != nil {
		return err
	}
	return r.setIdempotencyKey(h["Idempotency-Key"])
}

func first(values []string) string {
	if len(values) == 0 {
		return ""
	}
	return values[0]
}

// acceptsJSON tells whether an Accept header names application/json and does not rule it out.
func acceptsJSON(accept string) bool {
	for accept != "" {
		var part string
		part, accept, _ = strings.Cut(accept, ",")
		media, params, _ := strings.Cut(part, ";")
		if !strings.EqualFold(strings.TrimSpace(media), "application/json") {
			continue
		}
		for params != "" {
			var param string
			param, params, _ = strings.Cut(params, ";")
			name, value, _ := strings.Cut(strings.TrimSpace(param), "=")
			if q, err := strconv.ParseFloat(value, 64); strings.EqualFold(name, "q") && err == nil && q == 0 {
				return false
			}
		}
		return true
	}
	return false
}

func (r *request) setIdempotencyKey(values []string) error {
	switch len(values) {
	case 0:
		return nil
	case 1:
		if err := topology.CheckName("Idempotency-Key", values[0]); err != nil {
			return err
		}
		r.idempotencyKey = values[0]
		return nil
	default:
		return invalid("Idempotency-Key: sent %d times; expected once", len(values))
	}
}

// Values of response headers, shared by all answers.
var (
	valueTypeOK   = []string{typeAnswerOK}
	valueTypeJSON = []string{"application/json"}
	valueLengthOK = []string{strconv.Itoa(len(answerOK))}
	valueTrue     = []string{"true"}
)

// answer writes the response to req.
func (p *Producer) answer(w http.ResponseWriter, req *request, err error) {
	h := w.Header()
	p.nameLeader(h, req)
	req.addWarnings(w)
	if err != nil {
		refuse(w, err)
		return
	}
	if req.duplicate {
		h[headerDuplicate] = valueTrue
	}
	if !req.receipts {
		h["Content-Type"], h["Content-Length"] = valueTypeOK, valueLengthOK
		_, _ = w.Write([]byte(answerOK))
		return
	}
	_ = req.writeReceipts(w, func(length int) {
		h["Content-Type"], h["Content-Length"] = valueTypeJSON, []string{strconv.Itoa(length)}
		if length > largeAnswer || req.reserved > largeAnswer { // a client that stops reading must not keep its memory reservation
			_ = http.NewResponseController(w).SetWriteDeadline(time.Now().Add(answerTimeout))
		}
	})
}

func (r *request) addWarnings(w http.ResponseWriter) {
	for _, text := range r.warnings {
		httpd.Warn(w, text)
	}
}

// refuse writes the error response for err.
func refuse(w http.ResponseWriter, err error) {
	switch {
	case isUnknown(err):
		httpd.RefuseError(w, err)
	case errors.Is(err, ErrKeyReused):
		httpd.Refuse(w, http.StatusUnprocessableEntity, err.Error())
	case errors.Is(err, ErrStaleSequence):
		w.Header().Set(httpd.ReasonHeader, reasonStale)
		httpd.Refuse(w, http.StatusConflict, err.Error())
	case errors.Is(err, errTopicChanged):
		w.Header().Set(httpd.ReasonHeader, "topic-changed")
		httpd.RefuseError(w, err)
	case errors.Is(err, ErrSequenceGap):
		httpd.RefuseRetry(w, http.StatusServiceUnavailable, err.Error(), time.Second, reasonGap)
	default:
		httpd.RefuseError(w, err)
	}
}
