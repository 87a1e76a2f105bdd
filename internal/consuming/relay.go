package consuming

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strconv"
	"time"

	"github.com/skeinmq/skein/internal/httpd"
	"github.com/skeinmq/skein/internal/token"
	"github.com/skeinmq/skein/internal/topology"
)

// relayed is the answer of another broker to a poll or read: a finisher for writeAnswer.
type relayed struct {
	status      int
	contentType string
	body        []byte
	header      http.Header
	id          string    // names it, for ack
	ack         ackResult // what became of the ack of the request
	reason      string    // why there is nothing
	damaged     []string
	mem         *reservation // covers body; set by fetch
}

func (a *relayed) finish() (string, [][]byte) {
	if a.contentType == binaryType {
		return a.contentType, partsOf(a.body, binaryHeads(a.body))
	}
	return a.contentType, [][]byte{a.body}
}

// relayLimit bounds an answer of another broker.
const relayLimit = 256 << 20

// forwardGrace is how long an answer of another broker may take beyond the wait that was asked for.
const forwardGrace = 2 * time.Second

// roundTrip sends a request to another broker and reads the whole response. Unless mem is nil, the
// body of a successful response is first charged to it, which can fail with errNoMemory.
func (s *Service) roundTrip(ctx context.Context, peer topology.Ordinal, method, path string, q url.Values, accept string, body []byte, wait time.Duration, mem *reservation) (relayed, error) {
	ctx, cancel := context.WithTimeout(ctx, wait+forwardGrace)
	defer cancel()
	target := (&url.URL{Path: path, RawQuery: q.Encode()}).String()
	req, err := http.NewRequestWithContext(ctx, method, target, bytes.NewReader(body))
	if err != nil {
		return relayed{}, err
	}
	if accept != "" {
		req.Header.Set("Accept", accept)
	}
	resp, err := s.cfg.Cluster.Forwarder.Forward(ctx, peer, req)
	if err != nil {
		return relayed{}, fmt.Errorf("ask broker %d: %w: %w", peer, topology.ErrUnavailable, err)
	}
	defer func() { _ = resp.Body.Close() }()
	if size := int(resp.ContentLength); mem != nil && resp.StatusCode == http.StatusOK && !mem.grow(size, size > smallResponse) {
		return relayed{}, errNoMemory
	}
	b, err := readRelayed(resp)
	switch {
	case err != nil:
		return relayed{}, fmt.Errorf("answer of broker %d: %w: %w", peer, topology.ErrUnavailable, err)
	case len(b) > relayLimit, resp.ContentLength >= 0 && resp.ContentLength != int64(len(b)):
		return relayed{}, fmt.Errorf("answer of broker %d: %d bytes of %d: %w", peer, len(b), resp.ContentLength, topology.ErrUnavailable)
	}
	return relayed{
		status: resp.StatusCode, contentType: resp.Header.Get("Content-Type"), body: b, header: resp.Header, id: resp.Header.Get(pollIDHeader),
		ack: ackResult(resp.Header.Get(ackHeader)), reason: resp.Header.Get(httpd.ReasonHeader), damaged: resp.Header.Values(damagedHeader),
	}, nil
}

// readRelayed reads an answer, at most one byte more than relayLimit. One that tells its length, as polls do, is read into a
// buffer of that size.
func readRelayed(resp *http.Response) ([]byte, error) {
	if resp.ContentLength < 0 || resp.ContentLength > relayLimit {
		return io.ReadAll(io.LimitReader(resp.Body, relayLimit+1))
	}
	b := make([]byte, resp.ContentLength)
	_, err := io.ReadFull(resp.Body, b)
	return b, err
}

// onlyAck in the query of a poll of another broker means that it wants no records.
const onlyAck = "onlyAck"

// named in it means that the consumer names the answers that it has dealt with.
const named = "named"

// pollAt polls another broker for ses. What that has open is given back first.
func (s *Service) pollAt(ctx context.Context, peer topology.Ordinal, ses *session, q *pollQuery, accept string) (relayed, error) {
	v := url.Values{
		"consumerId": {ses.id}, "ack": {"none"}, "maxRecords": {strconv.Itoa(q.maxRecords)},
	}
	if ahead := q.ack.aheadOf(peer); ahead != nil {
		v["ahead"] = ahead
	}
	if q.named {
		v.Set(named, "true")
	}
	if q.wait > 0 {
		v.Set("wait", strconv.FormatInt(q.wait.Milliseconds(), 10)+"ms")
	}
	if q.chunks != chunksByNeed {
		v.Set("chunks", string(q.chunks))
	}
	v.Set(turnParam, s.nextTurn())
	a, err := s.fetch(ctx, peer, http.MethodPost, "/v1/consumer/poll", v, accept, q.maxBytes, q.wait)
	if err == nil && a.status == http.StatusConflict {
		s.introduce(ctx, peer, ses)
		v.Set(turnParam, s.nextTurn())
		a, err = s.fetch(ctx, peer, http.MethodPost, "/v1/consumer/poll", v, accept, q.maxBytes, q.wait)
	}
	if err == nil && a.status != http.StatusOK && a.status != http.StatusNoContent {
		return a, a.refusal()
	}
	return a, err
}

// introduce tells another broker of ses, which it does not know.
func (s *Service) introduce(ctx context.Context, peer topology.Ordinal, ses *session) {
	body, err := json.Marshal(s.infoOf(ses))
	if err != nil {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, s.cfg.TellTimeout)
	defer cancel()
	_, _ = s.cfg.Cluster.Peers.Call(ctx, peer, callRegister, body) // the poll that follows says what came of it
}

// ackAt commits the answer with that id at the broker that gave it, as the next poll there would. Where that fails its
// records are delivered again.
func (s *Service) ackAt(ctx context.Context, peer topology.Ordinal, ses *session, id string, ahead []string) ackResult {
	v := url.Values{"consumerId": {ses.id}, "ack": {id}, onlyAck: {"true"}, turnParam: {s.nextTurn()}}
	if ahead != nil {
		v["ahead"] = ahead
	}
	a, err := s.send(ctx, peer, http.MethodPost, "/v1/consumer/poll", v, "", nil, 0)
	if err != nil || a.ack == "" {
		s.log.Debug().Err(err).Int("peer", int(peer)).Str("consumer", ses.id).Msg("an ack did not reach the broker that gave the answer")
		return ackUnknown
	}
	return a.ack
}

// commitAt forwards a commit to peer. The poll id may be empty if body names offsets.
func (s *Service) commitAt(ctx context.Context, peer topology.Ordinal, ses *session, id string, body []byte) (refused []string, err error) {
	v := url.Values{"consumerId": {ses.id}}
	if id != "" {
		v.Set("ack", id)
	}
	a, err := s.send(ctx, peer, http.MethodPost, "/v1/consumer/commit", v, "", body, s.cfg.AppendTimeout)
	switch {
	case err != nil:
		return nil, fmt.Errorf("commit: %w", err)
	case a.status == http.StatusConflict && a.reason == string(superseded):
		return nil, errOlderAnswer
	case a.status != http.StatusNoContent:
		return nil, a.refusal()
	}
	return a.header.Values(refusedHeader), nil
}

// peerRefusal is a refusal of another broker, which is handed on as it is.
type peerRefusal struct {
	status int
	detail string
}

// Error implements error.
func (e *peerRefusal) Error() string { return e.detail }

// Is maps the status back to the error that the peer reported.
func (e *peerRefusal) Is(target error) bool {
	return e.status == http.StatusBadRequest && target == topology.ErrInvalid ||
		e.status == http.StatusTooManyRequests && target == topology.ErrBusy
}

// maxDetail bounds the text of a refusal that is handed on.
const maxDetail = 4096

func (a *relayed) refusal() error {
	var p struct{ Detail string }
	if err := json.Unmarshal(a.body, &p); err != nil || p.Detail == "" || len(p.Detail) > maxDetail {
		p.Detail = http.StatusText(a.status)
	}
	if a.status == http.StatusServiceUnavailable {
		return fmt.Errorf("%s: %w", p.Detail, topology.ErrUnavailable)
	}
	return &peerRefusal{a.status, p.Detail}
}

// settleRequest asks a broker to commit what it has handed to a consumer last, if the consumer has it for certain: it asks
// elsewhere now, without naming the answer.
type settleRequest struct {
	ID      string          `json:"id"`
	Life    int64           `json:"life,omitempty"`    // its last registration that the sender knows of, see session.hears
	Durable bool            `json:"durable"`           // answer once that is on a majority
	Part    json.RawMessage `json:"part,omitempty"`    // only these positions of it, as the body of a commit has them; answered with true if it is here
	Nack    *nackRequest    `json:"nack,omitempty"`    // refuse it, and do not commit; answered likewise
	Back    bool            `json:"back,omitempty"`    // give back what is open instead: the consumer asks for it again, or wants no more of it
	Dropped string          `json:"dropped,omitempty"` // this answer of the broker that is asked was not handed on; nothing is committed
}

// settled is the answer to a settleRequest that is about the whole last answer.
type settled struct {
	Itself bool  `json:"itself,omitempty"` // the consumer asks this broker itself at the same time
	Life   int64 `json:"life,omitempty"`   // its last registration that this broker knows of

	Explicit *memberInfo `json:"explicit,omitempty"` // the member, if it is in explicit mode; nothing was committed
}

// errAlone means that too few brokers have answered to know whether a consumer has registered again since.
var errAlone = fmt.Errorf("%w: most of the other brokers do not answer", topology.ErrUnavailable)

// settlePeers has all other brokers settle what they gave ses. It returns those that the consumer asks itself at the same time, and the error of one
// that could not. Most brokers know of each registration (tellAnew), so if most answer, ses has begun anew by now when its consumer has.
func (s *Service) settlePeers(ctx context.Context, ses *session, r settleRequest) (itself []topology.Ordinal, failed error) {
	r.ID, r.Life = ses.id, ses.lastLife()
	timeout := s.cfg.TellTimeout
	if r.Durable {
		timeout = s.cfg.AppendTimeout
	}
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	var answered []topology.Ordinal
	var explicit *memberInfo
	life := r.Life
	s.each(ctx, callSettle, r, func(peer topology.Ordinal, answer []byte, err error) {
		var a settled
		if err == nil && len(answer) > 0 {
			err = json.Unmarshal(answer, &a)
		}
		if err != nil {
			failed = fmt.Errorf("broker %d: %w: %w", peer, topology.ErrUnavailable, err)
			return
		}
		answered, life = append(answered, peer), max(life, a.Life)
		explicit = cmp.Or(explicit, a.Explicit)
		if a.Itself {
			itself = append(itself, peer)
		}
	})
	ses.hears(life)
	if explicit != nil {
		failed = errors.Join(failed, s.adopt(ctx, *explicit))
	}
	switch {
	case s.areMost(answered):
		return itself, failed
	case failed == nil:
		return itself, errAlone
	}
	return itself, fmt.Errorf("%w: %w", errAlone, failed)
}

// settlePart has the broker that handed out the last answer of a consumer commit a part of it.
func (s *Service) settlePart(ctx context.Context, id string, part []byte) error {
	body, err := json.Marshal(settleRequest{ID: id, Durable: true, Part: part})
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, s.cfg.AppendTimeout)
	defer cancel()
	var failed error
	for _, peer := range s.cfg.Cluster.Peers.Live() {
		answer, err := s.cfg.Cluster.Peers.Call(ctx, peer, callSettle, body)
		switch {
		case err != nil:
			failed = fmt.Errorf("commit: broker %d: %w: %w", peer, topology.ErrUnavailable, err)
		case string(answer) == "true":
			return nil
		}
	}
	if failed != nil {
		return failed
	}
	return errNothingOpen
}

func (s *Service) handleSettle(ctx context.Context, from topology.Ordinal, body []byte) ([]byte, error) {
	var r settleRequest
	if err := json.Unmarshal(body, &r); err != nil {
		return nil, fmt.Errorf("%w settling of a consumer: %w", topology.ErrInvalid, err)
	}
	ses, err := s.find(r.ID, nil)
	if err != nil || s.cfg.Cluster == nil {
		return nil, nil
	}
	ses.hears(r.Life)
	if r.Dropped != "" {
		s.takeBackDropped(ses, r.Dropped)
		return nil, nil
	}
	ses.soleEntry.Store(false)
	if r.Back {
		return nil, s.release(ctx, ses)
	}
	if ses.explicit.Load() { // the sender missed the change of mode
		info := s.infoOf(ses)
		return json.Marshal(settled{Life: info.Life, Explicit: &info})
	}
	if r.Nack != nil {
		if ses.isOvertaken() {
			return []byte("false"), nil
		}
		done, err := s.nackHere(ctx, ses, *r.Nack)
		return strconv.AppendBool(nil, done), err
	}
	if len(r.Part) > 0 {
		return s.settlePartHere(ctx, ses, r.Part)
	}
	itself := !r.Durable && s.asksBoth(ses) // a commit may well go elsewhere while a poll waits here
	if !r.Durable && !itself {
		ses.markOvertaken()
	}
	if err := s.settleHere(ctx, ses, r.Durable); err != nil {
		return nil, err
	}
	return json.Marshal(settled{Itself: itself, Life: ses.lastLife()})
}

// settlePartHere commits a part of the last answer that this broker handed to ses. It answers false when there is none.
func (s *Service) settlePartHere(ctx context.Context, ses *session, part []byte) ([]byte, error) {
	p, err := parsePartial(part)
	if err != nil {
		return nil, err
	}
	id, peer, remote, err := s.answerOf(ctx, ses, ack{kind: ackLast}, false)
	switch {
	case err != nil:
		return nil, err
	case remote && id == "":
		return nil, errNotReached
	case remote:
		if _, err = s.commitAt(ctx, peer, ses, id, part); errors.Is(err, errOlderAnswer) {
			ses.forgetHanded(id)
			return []byte("false"), nil
		}
	case !ses.opensOwn():
		return []byte("false"), nil
	default:
		_, err = s.commit(ctx, ses, ack{kind: ackLast}, p)
	}
	return []byte("true"), err
}

// settleHere commits the last answer that this broker handed to ses, if that has reached the consumer for certain.
func (s *Service) settleHere(ctx context.Context, ses *session, durable bool) error {
	id, peer, remote, err := s.answerOf(ctx, ses, ack{kind: ackLast}, !durable)
	switch {
	case err != nil:
		return err
	case remote && id != "" && durable:
		_, err := s.commitAt(ctx, peer, ses, id, nil)
		if err == nil || errors.Is(err, errOlderAnswer) {
			ses.forgetHanded(id)
		}
		return ignoreConflict(err)
	case remote && id != "":
		s.ackAt(ctx, peer, ses, id, nil)
		return nil
	case remote && durable:
		return errNotReached
	case remote:
		return nil
	}
	if !durable && s.pollsHere(ses, s.cfg.Now()) > 0 {
		return nil // its next poll here settles
	}
	g := ses.group
	g.mu.Lock()
	if err := ses.awaitOpen(ctx); err != nil {
		g.mu.Unlock()
		return err
	}
	a := ses.open
	mine := a != nil && a.reached(nil)
	if a != nil && !mine && durable && !a.relayed && !a.stale {
		g.mu.Unlock()
		return errNotReached
	}
	if mine && !durable {
		s.reassignOpen(ses)
		if ses.open == a && !ses.gone {
			_, _ = s.commitOpen(ses, a, byPoll)
		}
	}
	g.mu.Unlock()
	if mine && durable {
		_, err := s.commit(ctx, ses, ack{kind: ackLast}, partial{})
		return ignoreConflict(err)
	}
	return nil
}

// ignoreConflict leaves out that the records are another's by now.
func ignoreConflict(err error) error {
	var refused *peerRefusal
	if errors.Is(err, errOtherOrigin) || errors.Is(err, errUnknownAnswer) || errors.As(err, &refused) && refused.status == http.StatusConflict {
		return nil
	}
	return err
}

// ownedTokens are the start tokens of the partitions that the member of ses owns, each once.
func (ses *session) ownedTokens(s *Service) []token.Token {
	g := ses.group
	g.mu.Lock()
	defer g.mu.Unlock()
	seen := map[token.Token]struct{}{}
	var list []token.Token
	for _, sub := range ses.subs {
		s.reassign(sub)
		if !sub.bound {
			continue
		}
		for p, owner := range sub.owners.byIndex {
			if owner == nobody || sub.owners.members[owner] != ses.member.id {
				continue
			}
			start := sub.topic.PartitionToken(topology.Partition(p))
			if _, ok := seen[start]; !ok {
				seen[start] = struct{}{}
				list = append(list, start)
			}
		}
	}
	return list
}
