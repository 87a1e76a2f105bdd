package consuming

import (
	"cmp"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"strconv"
	"strings"
	"time"

	"github.com/skeinmq/skein/internal/httpd"
	"github.com/skeinmq/skein/internal/topology"
)

// Headers of answers to polls and commits (docs/http-api.md).
const (
	pollIDHeader  = "Skein-Poll-Id" // names the answer, for ack
	ackHeader     = "Skein-Ack"     // what became of the ack of this request
	damagedHeader = "Skein-Damaged" // ranges that are lost: topic/partition:from-to, to excluded
	refusedHeader = "Skein-Refused" // partitions whose commit was refused: topic/partition
	// assignmentHeader changes when other partitions are the consumer's.
	assignmentHeader = "Skein-Assignment"
)

// registerLimit bounds the body of a registration and of a commit.
const registerLimit = 1 << 20

// Register adds the paths of consumers to r (docs/wire.md, section 5; docs/http-api.md).
func (s *Service) Register(r *httpd.Router) {
	r.HandleFunc("PUT /v1/consumer/register", s.handleRegister)
	r.HandleFunc("POST /v1/consumer/register", s.handleRegister)
	r.HandleFunc("POST /v1/consumer/poll", s.handlePoll)
	r.HandleFunc("POST /v1/consumer/commit", s.handleCommit)
	r.HandleFunc("POST /v1/consumer/nack", s.handleNack)
	r.HandleFunc("POST /v1/consumer/heartbeat", s.handleHeartbeat)
	r.HandleFunc("POST /v1/consumer/goodbye", s.handleGoodbye)
	r.HandleFunc("GET /v1/topic/{topic}/partitions/{partition}/records", s.handleRead)
	r.HandleFunc("GET /v1/topic/{topic}/stream", s.handleStream)
}

// session finds the consumer of a request and keeps it from expiring until leave is called. One that lapsed is registered
// again.
func (s *Service) session(r *http.Request, q url.Values) (ses *session, leave func(), err error) {
	id, conn := consumerID(q), httpd.ConnOf(r.Context())
	for recalled := false; ; {
		ses, err = s.find(id, conn)
		switch {
		case err == nil && ses.conn != nil && ses.client != forwardedClient(r):
			return nil, nil, unknownConsumer("") // a proxy reused the connection for another client
		case err == nil:
			if leave, ok := s.enter(r.Context(), ses); ok {
				return ses, leave, nil
			}
		case id != "" && !recalled:
			recalled = true
			if err := s.recall(r.Context(), id); err != nil {
				return nil, nil, err
			}
		case id != "" || conn == nil:
			return nil, nil, unknownConsumer(id)
		default:
			if err := s.revive(r.Context(), conn); err != nil {
				return nil, nil, err
			}
		}
	}
}

func (s *Service) handleCommit(w http.ResponseWriter, r *http.Request) {
	refused, err := s.serveCommit(w, r)
	if err != nil {
		refuse(w, err)
		return
	}
	h := w.Header()
	for _, name := range refused {
		h.Add(refusedHeader, name)
	}
	h.Set("Cache-Control", "no-store")
	h.Set("Retry-After", "1")
	w.WriteHeader(http.StatusNoContent)
}

func (s *Service) serveCommit(w http.ResponseWriter, r *http.Request) ([]string, error) {
	q, err := parseQuery(r)
	if err != nil {
		return nil, err
	}
	ack, err := parseAck(q)
	if err != nil {
		return nil, err
	}
	body, release, err := httpd.ReadBody(w, r, registerLimit)
	if err != nil {
		return nil, err
	}
	defer release()
	ses, leave, err := s.session(r, q)
	if err != nil {
		return nil, err
	}
	defer leave()
	var p partial
	if len(body) > 0 {
		if p, err = parsePartial(body); err != nil {
			return nil, err
		}
	}
	if ses.lacksAck(ack) && p.isWhole() {
		return nil, errBareCommit
	}
	if s.around(r.Context(), ses) {
		return s.commitAround(r.Context(), ses, ack, p, body)
	}
	list, err := s.commit(r.Context(), ses, ack, p)
	return names(list), err
}

func (s *Service) handleGoodbye(w http.ResponseWriter, r *http.Request) {
	q, err := parseQuery(r)
	if err != nil {
		refuse(w, err)
		return
	}
	ack, err := parseAck(q)
	if err != nil {
		refuse(w, err)
		return
	}
	commit, err := parseBool(q, "commit", true)
	if err != nil {
		refuse(w, err)
		return
	}
	if conn := httpd.ConnOf(r.Context()); consumerID(q) == "" && conn != nil && s.forgetLapsed(conn, nil) {
		writeText(w, "OK")
		return
	}
	ses, leave, err := s.session(r, q)
	if err != nil {
		refuse(w, err)
		return
	}
	defer leave()
	done, err := s.goodbye(r.Context(), ses, commit, ack)
	if err != nil {
		refuse(w, err)
		return
	}
	if done != "" {
		w.Header().Set(ackHeader, string(done))
	}
	writeText(w, "OK")
}

// parseQuery refuses what net/http would drop silently.
func parseQuery(r *http.Request) (url.Values, error) {
	q, err := url.ParseQuery(r.URL.RawQuery)
	if err != nil {
		return nil, fmt.Errorf("%w query: %w", topology.ErrInvalid, err)
	}
	return q, nil
}

// refuse answers with the status of an error of this package, or of those all doors share.
func refuse(w http.ResponseWriter, err error) {
	switch {
	case errors.Is(err, errOlderAnswer):
		w.Header().Set(httpd.ReasonHeader, string(superseded))
		httpd.Refuse(w, http.StatusConflict, err.Error())
	case errors.Is(err, errNotRegistered), errors.Is(err, errOtherOrigin), errors.Is(err, errUnknownAnswer):
		refuseWithHint(w, http.StatusConflict, err)
	case errors.As(err, new(*peerRefusal)):
		var e *peerRefusal
		errors.As(err, &e)
		httpd.Refuse(w, e.status, e.detail)
	case errors.As(err, new(wireError)):
		refuseWithHint(w, http.StatusBadRequest, err)
	default:
		httpd.RefuseError(w, err)
	}
}

// refuseWithHint writes err as a problem, with a hint field if err has one.
func refuseWithHint(w http.ResponseWriter, status int, err error) {
	var hinted hintedError
	if errors.As(err, &hinted) {
		httpd.RefuseWith(w, status, err.Error(), map[string]any{"hint": hinted.hint})
		return
	}
	httpd.Refuse(w, status, err.Error())
}

func writeText(w http.ResponseWriter, text string) {
	httpd.WriteText(w, http.StatusOK, "text/html; charset=utf-8", text)
}

func (s *Service) handlePoll(w http.ResponseWriter, r *http.Request) {
	q, err := parseQuery(r)
	if err != nil {
		refuse(w, err)
		return
	}
	pq, err := parsePoll(q, &s.cfg)
	if err != nil {
		refuse(w, err)
		return
	}
	ses, leave, err := s.session(r, q)
	if err != nil {
		s.metrics.polled("unregistered", 0)
		refuse(w, err)
		return
	}
	defer leave()
	if !fromPeer(r.Context()) {
		warnAboutPoll(w, r, ses, pq.ack)
		if ses.explicit.Load() { // only implicit-mode clients expect one record batch per partition
			pq.chunks = cmp.Or(pq.chunks, chunksAll)
		}
	}
	if ses.lacksAck(pq.ack) {
		pq.ack.kind = ackNone
	}
	if fromPeer(r.Context()) {
		r = withTurn(r, q)
		ses.standing.end() // another broker asks for the consumer now, wherever it likes
	}
	newBody := s.newForm(r.Header.Get("Accept"), &pq)
	counts := true
	if fromPeer(r.Context()) {
		newBody, counts = partOfStream(r, q, ses, &pq, newBody)
	}
	switch {
	case !counts:
		s.respond(w, r, ses, &polled{outcome: superseded}, nil)
	case s.around(r.Context(), ses) && (pq.local || s.asksAll(ses, &pq)):
		defer s.cameHere(ses)()
		s.pollLocal(w, r, ses, &pq, newBody)
	case s.around(r.Context(), ses):
		defer s.cameHere(ses)()
		s.pollAround(w, r, ses, &pq, newBody)
	case fromPeer(r.Context()) && q.Has(onlyAck):
		ack, err := s.pollAck(r.Context(), ses, pq.ack)
		s.respond(w, r, ses, &polled{outcome: nothingNew, ack: ack}, err)
	case fromPeer(r.Context()) && !q.Has(named) && !s.awaitQuiet(r.Context(), ses, &pq):
		s.respond(w, r, ses, &polled{outcome: nothingNew}, nil)
	case fromPeer(r.Context()) && q.Has(named) && s.isLate(r.Context(), ses, pq.ack.ahead):
		s.respond(w, r, ses, &polled{outcome: superseded}, nil)
	default:
		p, err := s.poll(r.Context(), ses, &pq, newBody)
		s.respond(w, r, ses, &p, err)
	}
}

// respond answers a poll with what it got.
func (s *Service) respond(w http.ResponseWriter, r *http.Request, ses *session, p *polled, err error) {
	if err != nil {
		s.refusePoll(w, r, err)
		return
	}
	if p.body != nil {
		defer p.body.release()
	}
	setPollHeaders(w.Header(), p)
	s.setAssignment(w.Header(), ses)
	if p.outcome == gotRecords {
		if err := s.stillLeading(p.answer); err != nil {
			s.answered(ses, p.answer, false)
			p.outcome = notLeading
		}
	}
	s.metrics.polled(p.outcome, p.waited)
	if p.outcome != gotRecords {
		writeNothing(w, p)
		return
	}
	complete := false
	defer func() { s.answered(ses, p.answer, complete) }()
	complete = s.writeAnswer(w, r, p.body) == nil
	if !complete {
		s.metrics.cutOff()
	}
}

func (s *Service) refusePoll(w http.ResponseWriter, r *http.Request, err error) {
	if r.Context().Err() != nil {
		s.metrics.polled("cancelled", 0)
		httpd.Refuse(w, http.StatusServiceUnavailable, "the client is gone") // nobody reads it
		return
	}
	s.metrics.polled("error", 0)
	refuse(w, err)
}

// newForm makes what the form of the answer to a poll is made with: what it names first, else binary (docs/wire.md, 5.2).
//
// The plain and the binary form are what published clients ask for, which count on one chunk of a partition at a time. The others get as many
// as fit: at the tail each record may be a chunk of its own, and a poll for every few of them would fall behind.
func (s *Service) newForm(accept string, q *pollQuery) func() form {
	switch firstType(accept) {
	case "application/json":
		return func() form { return newJSONForm() }
	case recordsType:
		q.chunks = chunksAll
		return func() form { return newRecordsForm() }
	case batchType:
		q.chunks = chunksAll
		return func() form { return newBatchForm() }
	}
	return func() form { return newBinaryForm(s.cfg.Compression == "zstd") }
}

// firstType is the first media type of an Accept header, without parameters.
func firstType(accept string) string {
	first, _, _ := strings.Cut(accept, ",")
	first, _, _ = strings.Cut(first, ";")
	return strings.ToLower(strings.TrimSpace(first))
}

func setPollHeaders(h http.Header, p *polled) {
	h.Set("Cache-Control", "no-store")
	if p.ack != "" {
		h.Set(ackHeader, string(p.ack))
	}
	if p.id != "" {
		h.Set(pollIDHeader, p.id)
	}
	const most = 20 // more of them are in the log of the broker only
	for _, d := range p.damaged[:min(len(p.damaged), most)] {
		h.Add(damagedHeader, fmt.Sprintf("%s/%d:%d-%d", d.topic, d.partition, d.From, d.To))
	}
}

// writeNothing answers a poll that got nothing, with when to ask again and, where it is not plain, why.
func writeNothing(w http.ResponseWriter, p *polled) {
	h := w.Header()
	switch p.outcome {
	case nothingNew:
		if !p.moreSoon {
			h.Set("Retry-After", "1")
		}
	case noPartitions:
		httpd.SetRetry(h, 5*time.Second, string(noPartitions))
	case notLeading:
		httpd.SetRetry(h, time.Second, string(notLeading))
	case draining:
		httpd.SetRetry(h, time.Second, httpd.ReasonShuttingDown)
	case superseded:
		h.Set(httpd.ReasonHeader, string(superseded))
	}
	w.WriteHeader(http.StatusNoContent)
}

// writeAnswer writes an answer to its end. The client has AnswerTimeout to read it; no lock is held meanwhile.
//
// On HTTP/2 the last byte is left for the end of the handler, which sends it with the end of the stream: a client that
// stops at Content-Length resets the stream, and a reset that overtakes the result of a last flush would look like an
// answer that was cut.
func (s *Service) writeAnswer(w http.ResponseWriter, r *http.Request, body finisher) error {
	contentType, parts := body.finish()
	length := 0
	for _, p := range parts {
		length += len(p)
	}
	h := w.Header()
	h.Set("Content-Type", contentType)
	h.Set("Content-Length", strconv.Itoa(length))
	out := s.newResponseWriter(w)
	_ = out.rc.SetWriteDeadline(time.Now().Add(s.cfg.AnswerTimeout)) // where there is no connection, there is nothing to bound
	defer func() { _ = out.rc.SetWriteDeadline(time.Time{}) }()
	w.WriteHeader(http.StatusOK)
	var held []byte
	if last := len(parts) - 1; r.ProtoMajor >= 2 && last >= 0 && len(parts[last]) > 0 {
		end := len(parts[last]) - 1
		parts[last], held = parts[last][:end], parts[last][end:]
	}
	for _, p := range parts {
		if err := out.write(p); err != nil {
			return err
		}
	}
	if err := out.flush(); err != nil {
		return err
	}
	if len(held) > 0 {
		if _, err := w.Write(held); err != nil {
			return err
		}
		if err := r.Context().Err(); err != nil {
			return err
		}
	}
	s.metrics.answered(length)
	return nil
}
