package consuming

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"math"
	"slices"

	"github.com/skeinmq/skein/internal/httpd"
	"github.com/skeinmq/skein/internal/topology"
)

// errUnknownAnswer means that a commit names an answer that is not open.
var errUnknownAnswer = errors.New("the answer that ack names is not the last one of this consumer, or its records were given back since")

// errNothingOpen means that a commit names positions, and this consumer has nothing open: it was committed before, or given back
// as when it was idle for too long.
var errNothingOpen = fmt.Errorf("%w: nothing is open at this consumer", errUnknownAnswer)

// errOlderAnswer is errUnknownAnswer where the consumer has polled again since.
var errOlderAnswer = fmt.Errorf("%w (it has polled since)", errUnknownAnswer)

// partial is a commit of a part: the records before the offset of each of Positions are consumed, those that came again among them.
// Unless Records is nil: then of those that came again the ones at its offsets are, in the answer that is named, and no others.
type partial struct {
	Positions []partialPosition `json:"positions"`
	Records   []partialPosition `json:"records"`
}

type partialPosition struct {
	Topic     string             `json:"topic"`
	Partition topology.Partition `json:"partition"`
	Offset    topology.Offset    `json:"offset"`
}

func parsePartial(body []byte) (partial, error) {
	var p partial
	if err := httpd.DecodeJSON(body, &p); err != nil {
		return p, fmt.Errorf(`commit: %w; allowed is {"positions":[{"topic":"t","partition":0,"offset":1}]}`, err)
	}
	if p.isWhole() {
		return p, fmt.Errorf("%w commit: it names no positions", topology.ErrInvalid)
	}
	return p, nil
}

// isWhole tells whether p names nothing, so that it is about all of an answer.
func (p *partial) isWhole() bool { return len(p.Positions) == 0 && len(p.Records) == 0 }

// commit commits the open answer of ses and returns once that, and all that polls of ses committed before, is durable.
// With a part it commits only that. It returns the partitions that are not the session's to commit any more; if that is
// all of them, the error says why: errOtherOrigin, or what the leadership says.
//
// Errors: also errNotRegistered, errUnknownAnswer, topology.ErrInvalid, and those of the Appender.
func (s *Service) commit(ctx context.Context, ses *session, ack ack, part partial) (refused []delivery, err error) {
	if isEventID(ack.id) {
		return nil, s.ackEvent(ctx, ses, ack.id, part)
	}
	g := ses.group
	g.mu.Lock()
	if ack.kind == ackLast && !ses.explicit.Load() {
		if err := ses.awaitOpen(ctx); err != nil {
			g.mu.Unlock()
			return nil, err
		}
	}
	s.reassignOpen(ses)
	refused, err = s.commitNow(ses, httpd.ConnOf(ctx), ack, part)
	maps.DeleteFunc(ses.touched, func(l *positionLog, _ struct{}) bool { return l.isDeleted() })
	logs := slices.Collect(maps.Keys(ses.touched))
	g.mu.Unlock()
	if err != nil || len(logs) == 0 {
		return refused, err
	}
	err = s.positions.flush(ctx, logs)
	g.mu.Lock()
	defer g.mu.Unlock()
	if err != nil && isGone(err) {
		ses.lost, ses.committed = true, 0 // the records come again, so the same commit once more is no success
	}
	for _, l := range logs {
		if !l.hasPending() { // it is written, or was given up, which the error says once
			delete(ses.touched, l)
		}
	}
	return refused, err
}

// commitNow is the part of commit that happens in memory. The caller holds group.mu and has called reassignOpen.
func (s *Service) commitNow(ses *session, conn *httpd.Conn, ack ack, part partial) (refused []delivery, err error) {
	a := ses.open
	switch {
	case ack.kind == ackID && part.isWhole():
		a = ses.openAnswer(ack.id)
	case ack.kind == ackID:
		a = ses.answerWith(ack.id)
	}
	switch {
	case ses.gone:
		return nil, errNotRegistered
	case ack.kind == ackNone:
		ses.giveBack()
		return nil, nil
	case ses.lacksAck(ack) && part.isWhole():
		return nil, errBareCommit
	case ses.lacksAck(ack):
		open := ses.answersOpen()
		if len(open) == 0 {
			return nil, errNothingOpen
		}
		return nil, s.commitPart(ses, open[len(open)-1], part)
	case ack.kind == ackID && a == nil:
		switch n := ses.numberOf(ack.id); {
		case n > 0 && (n == ses.committed || n == ses.empty):
			return nil, nil
		case ses.isOlder(ack.id):
			return nil, errOlderAnswer
		}
		return nil, errUnknownAnswer
	case ack.kind == ackLast && a != nil && a.stale && part.isWhole():
		return nil, errOtherOrigin // it has registered since, and is given that again
	case ack.kind == ackLast && a != nil && !a.reached(conn):
		return nil, errNotReached
	case ses.lost && a == nil:
		ses.lost = false
		return nil, errOtherOrigin
	case !part.isWhole():
		return nil, s.commitPart(ses, a, part)
	case a == nil:
		return nil, nil
	}
	return s.commitOpen(ses, a, byCommit)
}

// isOlder tells whether the consumer has polled after the answer with that id, which this broker gave it. The caller holds
// group.mu.
func (ses *session) isOlder(id string) bool {
	n := ses.numberOf(id)
	return n > 0 && n < ses.polls
}

// commitPart commits a part of what ses has open, up to the answer last: all that part names, or nothing. The rest stays open. The
// caller holds group.mu.
func (s *Service) commitPart(ses *session, last *answer, part partial) error {
	list := ses.answersOpen()
	open := byPlace(list[:slices.Index(list, last)+1])
	if len(open) == 0 {
		return errNothingOpen
	}
	var again []*delivery // that are dealt with
	for _, p := range part.Records {
		d := last.again(&p)
		if d == nil {
			return ses.notOpen(&p)
		}
		if err := s.holds(d, ses); err != nil {
			return err
		}
		again = append(again, d)
	}
	for _, p := range part.Positions {
		at := open[openPlace{p.Topic, p.Partition}]
		if at != nil && part.Records != nil {
			at.retried = nil
		}
		if at == nil || len(at.all()) == 0 {
			return ses.notOpen(&p)
		}
		for _, d := range at.all() {
			if err := s.holds(d, ses); err != nil {
				return err
			}
		}
		if from, to := at.bounds(); p.Offset < from || p.Offset > to {
			return fmt.Errorf("%w commit: offset %d of %s/%d; allowed are %d to %d, what was delivered",
				topology.ErrInvalid, p.Offset, p.Topic, p.Partition, from, to)
		}
		for _, d := range at.retried {
			if d.to <= p.Offset {
				again = append(again, d)
			}
		}
	}
	for _, d := range again {
		s.commitTo(ses, d, d.to, byCommit)
	}
	for _, p := range part.Positions {
		if d := open[openPlace{p.Topic, p.Partition}].run; d != nil && p.Offset >= d.cursor.committed {
			s.commitTo(ses, d, min(p.Offset, d.to), byCommit)
		}
	}
	s.metrics.committed(byCommit, len(part.Positions)+len(part.Records), 0)
	return nil
}

// notOpen is why nothing can be committed of a partition of which nothing is open.
func (ses *session) notOpen(p *partialPosition) error {
	if slices.Contains(ses.topics, p.Topic) { // it was given back, as when another member has the partition by now
		return fmt.Errorf("%w: nothing of %s/%d is open at this consumer", errUnknownAnswer, p.Topic, p.Partition)
	}
	return fmt.Errorf("%w commit: this consumer is not registered for topic %.250q", topology.ErrInvalid, p.Topic)
}

// again is the delivery of the record at p, which came again in a; nil when it did not.
func (a *answer) again(p *partialPosition) *delivery {
	for i := range a.deliveries {
		if d := &a.deliveries[i]; d.retry != nil && d.to-1 == p.Offset && d.partition == p.Partition && d.sub.name == p.Topic {
			return d
		}
	}
	return nil
}

// openPlace names a partition in an answer.
type openPlace struct {
	topic     string
	partition topology.Partition
}

// openAt is what an answer delivers of one partition.
type openAt struct {
	run     *delivery   // nil when there are only retries
	retried []*delivery // one record each
}

func (o *openAt) all() []*delivery {
	if o.run == nil {
		return o.retried
	}
	return append(slices.Clone(o.retried), o.run)
}

// bounds are the offsets that a commit may name.
func (o *openAt) bounds() (from, to topology.Offset) {
	from, to = math.MaxInt64, 0
	if o.run != nil {
		from, to = o.run.cursor.committed, o.run.to
	}
	for _, d := range o.retried {
		from, to = min(from, d.to), max(to, d.to)
	}
	return from, to
}

// goodbye ends a session, even if its commit fails. With commit set, it first durably commits the
// response that ack refers to; in explicit mode that requires a poll id. done is ackUnknown if a
// peer did not confirm the commit, in which case the records may be redelivered.
func (s *Service) goodbye(ctx context.Context, ses *session, commit bool, ack ack) (done ackResult, err error) {
	switch {
	case ses.lacksAck(ack):
	case commit && s.around(ctx, ses):
		if failed := s.commitLast(ctx, ses, ack); failed != nil {
			s.log.Debug().Err(failed).Str("group", ses.group.name).Str("consumer", ses.id).Msg("a consumer left, and what it had is delivered again")
			done = ackUnknown
		}
	case commit:
		_, err = s.commit(ctx, ses, ack, partial{})
		err = ignoreConflict(err) // it is another's by now
	}
	s.leave(ses, "goodbye")
	s.sayGoodbye(ctx, ses)
	return done, err
}

// commitLast is commitAround for a consumer that leaves: a broker that does not answer holds nothing up for long.
func (s *Service) commitLast(ctx context.Context, ses *session, ack ack) error {
	var unsettled error
	if ack.kind == ackLast {
		soon, cancel := context.WithTimeout(ctx, s.cfg.TellTimeout)
		_, unsettled = s.settlePeers(soon, ses, settleRequest{Durable: true})
		cancel()
		if errors.Is(unsettled, errAlone) {
			return unsettled // this broker's last response may have been superseded
		}
	}
	_, err := s.commitAnswer(ctx, ses, ack, partial{}, nil)
	return errors.Join(unsettled, ignoreConflict(err))
}
