package consuming

import (
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"time"
	"unicode/utf8"

	"github.com/skeinmq/skein/internal/httpd"
	"github.com/skeinmq/skein/internal/topology"
)

// nackRequest refuses records of an open answer: they are delivered again later.
type nackRequest struct {
	Ack     string       `json:"ack,omitempty"`     // id of the answer; "" for the last one
	Records []nackRecord `json:"records,omitempty"` // none: all of the answer
	Delay   string       `json:"delay,omitempty"`   // "" for what the settings of the group say
	Reason  string       `json:"reason,omitempty"`
}

type nackRecord struct {
	Topic     string             `json:"topic"`
	Partition topology.Partition `json:"partition"`
	Offset    topology.Offset    `json:"offset"`
	Delay     string             `json:"delay,omitempty"`  // "" for that of the request
	Reason    string             `json:"reason,omitempty"` // likewise
}

const nackForm = `expected {"ack":"<Skein-Poll-Id>","records":[{"topic":"t","partition":0,"offset":1}],"delay":"5s","reason":"why"}`

// parseNack reads the body of a nack. A list of records that is there and empty is refused: a program that has found nothing to
// refuse would refuse all of the answer. So is a record that does not say where it is.
func parseNack(body []byte) (n nackRequest, err error) {
	if len(body) == 0 {
		return n, nil
	}
	var parts struct {
		Ack     string          `json:"ack"`
		Records json.RawMessage `json:"records"`
		Delay   string          `json:"delay"`
		Reason  string          `json:"reason"`
	}
	if err := httpd.DecodeJSON(body, &parts); err != nil {
		return n, fmt.Errorf("nack: %w; %s", err, nackForm)
	}
	n = nackRequest{Ack: parts.Ack, Delay: parts.Delay, Reason: parts.Reason}
	if len(n.Ack) > maxPollID {
		return n, fmt.Errorf("%w nack: ack is %d bytes long; expected the Skein-Poll-Id of a poll response", topology.ErrInvalid, len(n.Ack))
	}
	if err := checkNack(n.Delay, n.Reason); err != nil {
		return n, err
	}
	if parts.Records == nil {
		return n, nil
	}
	n.Records, err = parseNackRecords(parts.Records)
	return n, err
}

func parseNackRecords(body []byte) ([]nackRecord, error) {
	var list []json.RawMessage
	if err := httpd.DecodeJSON(body, &list); err != nil {
		return nil, fmt.Errorf("nack records: %w; %s", err, nackForm)
	}
	if len(list) == 0 {
		return nil, fmt.Errorf("%w nack: records is empty; list at least one record, or omit the field to nack the whole response", topology.ErrInvalid)
	}
	records := make([]nackRecord, len(list))
	for i := range list {
		r := &records[i]
		r.Partition, r.Offset = -1, -1
		if err := httpd.DecodeJSON(list[i], r); err != nil {
			return nil, fmt.Errorf("nack record %d: %w; %s", i, err, nackForm)
		}
		if r.Topic == "" || r.Partition < 0 || r.Offset < 0 {
			return nil, fmt.Errorf("%w nack: record %d requires a topic and a non-negative partition and offset", topology.ErrInvalid, i)
		}
		if err := checkNack(r.Delay, r.Reason); err != nil {
			return nil, err
		}
	}
	return records, nil
}

func checkNack(delay, reason string) error {
	if _, _, err := nackDelay(delay); err != nil {
		return err
	}
	if len(reason) > maxReason || !utf8.ValidString(reason) {
		return fmt.Errorf("%w nack: reason is %d bytes long; must be valid UTF-8 of at most %d bytes", topology.ErrInvalid, len(reason), maxReason)
	}
	return nil
}

// nackDelay reads a delay; given is false for none.
func nackDelay(v string) (d time.Duration, given bool, err error) {
	if v == "" {
		return 0, false, nil
	}
	if d, err = httpd.ParseWait(v); err != nil {
		return 0, false, fmt.Errorf("nack delay: %w", err)
	}
	if d > time.Duration(topology.MaxRetryDelay) {
		return 0, false, fmt.Errorf("%w nack delay %q: must be at most %s", topology.ErrInvalid, v, topology.MaxRetryDelay)
	}
	return d, true, nil
}

func (s *Service) handleNack(w http.ResponseWriter, r *http.Request) {
	if err := s.serveNack(w, r); err != nil {
		refuse(w, err)
		return
	}
	w.Header().Set("Cache-Control", "no-store")
	w.WriteHeader(http.StatusNoContent)
}

func (s *Service) serveNack(w http.ResponseWriter, r *http.Request) error {
	q, err := parseQuery(r)
	if err != nil {
		return err
	}
	body, release, err := httpd.ReadBody(w, r, registerLimit)
	if err != nil {
		return err
	}
	defer release()
	n, err := parseNack(body)
	if err != nil {
		return err
	}
	ses, leave, err := s.session(r, q)
	if err != nil {
		return err
	}
	defer leave()
	if n.Ack == "" {
		n.Ack = q.Get("ack")
	}
	if n.Ack == "" && len(n.Records) == 0 && ses.explicit.Load() {
		return errBareNack
	}
	if s.around(r.Context(), ses) {
		return s.nackAround(r.Context(), ses, n)
	}
	return s.nack(r.Context(), ses, n)
}

// nack refuses records of an open answer of ses, all that are named or none, and returns once that is on a majority.
//
// Errors: errNotRegistered, errUnknownAnswer, errOtherOrigin, topology.ErrInvalid for a record that is not in the answer,
// topology.ErrBusy when too many wait, and those of leadership and Appender.
func (s *Service) nack(ctx context.Context, ses *session, n nackRequest) error {
	if isEventID(n.Ack) {
		return s.nackEvent(ctx, ses, n)
	}
	g := ses.group
	g.mu.Lock()
	logs, err := s.nackNow(ctx, ses, n)
	g.mu.Unlock()
	if err != nil || len(logs) == 0 {
		return err
	}
	if err := s.positions.flush(ctx, logs); err != nil {
		return fmt.Errorf("nack: %w", err)
	}
	return nil
}

// refusal is one record that a nack is about.
type refusal struct {
	d      *delivery
	offset topology.Offset
	delay  string
	reason string
}

// nackNow is the part of nack that happens in memory. The caller holds group.mu, which is released meanwhile.
func (s *Service) nackNow(ctx context.Context, ses *session, n nackRequest) ([]*positionLog, error) {
	byLast := n.Ack == "" && len(n.Records) == 0
	if byLast {
		if err := ses.awaitOpen(ctx); err != nil {
			return nil, err
		}
	}
	s.reassignOpen(ses)
	answers := ses.answersOpen()
	switch {
	case n.Ack != "" && len(n.Records) == 0:
		answers = answers[:slices.Index(answers, ses.openAnswer(n.Ack))+1]
	case n.Ack != "":
		answers = answers[:slices.Index(answers, ses.answerWith(n.Ack))+1]
	}
	switch {
	case ses.gone:
		return nil, errNotRegistered
	case len(answers) == 0 && ses.isOlder(n.Ack):
		return nil, errOlderAnswer
	case len(answers) == 0, byLast && (ses.open == nil || !ses.open.reached(httpd.ConnOf(ctx))):
		return nil, errUnknownAnswer
	}
	list, err := s.refusals(ses, answers, n)
	if err != nil {
		return nil, err
	}
	if err := s.roomFor(ses.group.name, list); err != nil {
		return nil, err
	}
	logs := map[*positionLog]struct{}{}
	for i := range list {
		logs[s.refuseRecord(ses, &list[i])] = struct{}{}
	}
	s.metrics.nacked(len(list))
	return slices.Collect(maps.Keys(logs)), nil
}

// refusals finds the records that a nack is about in answers, oldest first, and refuses it when one of them is not the consumer's
// to refuse. Without names those of the last answer are meant. The caller holds group.mu.
func (s *Service) refusals(ses *session, answers []*answer, n nackRequest) ([]refusal, error) {
	if len(n.Records) == 0 {
		return s.allOf(ses, answers, n)
	}
	list := make([]refusal, 0, len(n.Records))
	for _, r := range n.Records {
		d := holding(answers, r.Topic, r.Partition, r.Offset)
		if d == nil {
			return nil, fmt.Errorf("%w nack: offset %d of %s/%d is not among this consumer's unacknowledged records", topology.ErrInvalid, r.Offset, r.Topic, r.Partition)
		}
		if err := s.holds(d, ses); err != nil {
			return nil, err
		}
		one := refusal{d: d, offset: r.Offset, delay: n.Delay, reason: n.Reason}
		if r.Delay != "" {
			one.delay = r.Delay
		}
		if r.Reason != "" {
			one.reason = r.Reason
		}
		list = append(list, one)
	}
	return list, nil
}

// allOf lists all records of the last of answers, up to what may wait. The caller holds group.mu.
func (s *Service) allOf(ses *session, answers []*answer, n nackRequest) ([]refusal, error) {
	var list []refusal
	older, a := byPlace(answers[:len(answers)-1]), answers[len(answers)-1]
	for i := range a.deliveries {
		d := &a.deliveries[i]
		if err := s.holds(d, ses); err != nil {
			return nil, err
		}
		from := d.cursor.committed
		if at := older[openPlace{d.sub.name, d.partition}]; at != nil && at.run != nil && at.run.isCurrent() {
			from = max(from, at.run.to)
		}
		if d.retry != nil {
			from = d.to - 1
		}
		if records := int(d.to - from); records > s.cfg.MaxRetries+len(d.excluded) {
			return nil, s.tooMany(ses.group.name, d, records)
		}
		for o := from; o < d.to; o++ {
			if d.has(o) {
				list = append(list, refusal{d: d, offset: o, delay: n.Delay, reason: n.Reason})
			}
		}
	}
	return list, nil
}

// holding is the last delivery in answers, oldest first, that has a record; nil when none has. The caller holds group.mu.
func holding(answers []*answer, topic string, p topology.Partition, offset topology.Offset) (last *delivery) {
	passed := false // by a run: each begins where an older one of its partition ends
	for _, a := range answers {
		for i := range a.deliveries {
			d := &a.deliveries[i]
			switch {
			case d.sub.name != topic || d.partition != p:
			case d.retry != nil && d.has(offset):
				last = d
			case d.retry == nil && !passed:
				if d.has(offset) {
					last = d
				}
				passed = offset < d.to && d.isCurrent()
			}
		}
	}
	return last
}

// has tells whether d delivers the record at offset and it is not committed, as far as that can be told where d does not hold any
// more. A retry that was refused in this answer is still one of it. The caller holds group.mu.
func (d *delivery) has(offset topology.Offset) bool {
	_, refused := d.nacked[offset]
	switch {
	case d.retry != nil && offset != d.to-1, offset >= d.to, contains(d.excluded, offset):
		return false
	case !d.isCurrent(): // the position says nothing about it: it may be of what another member was given since
		return true
	case d.retry != nil:
		return d.isOut() || refused
	}
	return d.cursor.committed <= offset
}

// tooMany says that no more records may wait.
func (s *Service) tooMany(group string, d *delivery, n int) error {
	return fmt.Errorf("nack: %d records of group %q would await redelivery on %s/%d and the limit is %d (max-retries): %w; commit, or wait for redeliveries",
		n, group, d.sub.name, d.partition, s.cfg.MaxRetries, errBound)
}

// errBound is topology.ErrBusy under a text that does not speak of memory.
var errBound error = boundError{}

type boundError struct{}

// Error implements error.
func (boundError) Error() string { return "too many pending retries" }

// Is makes it a topology.ErrBusy, HTTP 429.
func (boundError) Is(target error) bool { return target == topology.ErrBusy }

// roomFor refuses what would make more records wait than may.
func (s *Service) roomFor(group string, list []refusal) error {
	added := map[*positionLog]int{}
	for i := range list {
		d := list[i].d
		l := d.sub.positions.log(d.partition)
		if l.retry(group, list[i].offset) == nil {
			added[l]++
		}
		if n := added[l] + l.kepts(group); added[l] > 0 && n > s.cfg.MaxRetries {
			return s.tooMany(group, d, n)
		}
	}
	return nil
}

// kepts counts the retries of group, those done included.
func (l *positionLog) kepts(group string) int {
	l.mu.Lock()
	defer l.mu.Unlock()
	if rs := l.retries[group]; rs != nil {
		return len(rs.byOffset)
	}
	return 0
}

// refuseRecord schedules the redelivery of a nacked record. The caller holds group.mu.
func (s *Service) refuseRecord(ses *session, f *refusal) *positionLog {
	d, group := f.d, ses.group.name
	l := d.sub.positions.log(d.partition)
	now := s.cfg.Now().UnixMilli()
	r := &retry{offset: f.offset, since: now, reason: f.reason}
	old := l.retry(group, f.offset)
	_, before := d.nacked[f.offset]
	switch {
	case before && (old == nil || old.done):
		return l // a repeated nack must not revive a record that was dead-lettered meanwhile
	case before:
		r.deliveries, r.since = old.deliveries, old.since // a repeated nack counts once
	case old != nil && !old.done:
		r.deliveries = min(old.deliveries+1, maxDeliveries)
	default:
		r.deliveries = 1
	}
	set, _ := s.settingsOf(group)
	delay, given, _ := nackDelay(f.delay)
	if !given {
		delay = set.Delay(r.deliveries)
	}
	if set.MaxDeliveries > 0 && r.deliveries >= set.MaxDeliveries {
		delay = 0 // it is not delivered again
	}
	r.due = now + delay.Milliseconds()
	if d.nacked == nil {
		d.nacked = map[topology.Offset]struct{}{}
	}
	d.nacked[f.offset] = struct{}{}
	if d.isOut() {
		delete(d.cursor.out, f.offset)
		d.sub.moveTo(d.partition, d.cursor, d.cursor.next)
	}
	s.storeCursor(d.sub, d.partition, d.cursor)
	s.positions.setRetry(l, group, f.offset, r)
	if r.due <= now {
		d.sub.feed.set(d.partition)
	}
	ses.toWrite(l)
	return l
}

// storeCursor stores the committed offset of c if the group has none on p, because every retry needs
// one beside it. The caller holds group.mu.
func (s *Service) storeCursor(sub *subscription, p topology.Partition, c *cursor) {
	if !c.stored {
		c.stored = true
		s.positions.set(sub.positions, p, sub.group.name, change{position: position{
			offset: c.committed, timestamp: s.cfg.Now().UnixMilli(), reason: byRegister, epoch: sub.group.epoch,
		}})
	}
}
