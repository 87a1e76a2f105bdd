package consuming

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"math"
	"slices"

	"github.com/skeinmq/skein/internal/consuming/offsets"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/topology"
)

// errNothingOpen means that a commit names positions, and this consumer has nothing open: it was committed before, or given back
// as when it was idle for too long.
var errNothingOpen = fmt.Errorf("%w: nothing is open at this consumer", core.ErrUnknownPoll)

// commit commits the open answer of ses and returns once that, and all that polls of ses committed before, is durable.
// With a part it commits only that. It returns the partitions that are not the session's to commit any more; if that is
// all of them, the error says why: ErrRevoked, or what the leadership says.
//
// Errors: also ErrNotRegistered, ErrUnknownPoll, topology.ErrInvalid, and those of the Appender.
func (s *Service) commit(ctx context.Context, ses *session, ack core.Ack, part core.PartialCommit) (refused []delivery, err error) {
	if isEventID(ack.ID) {
		return nil, s.ackEvent(ctx, ses, ack.ID, part)
	}
	g := ses.group
	g.mu.Lock()
	if ack.Kind == core.AckLast && !ses.explicit.Load() {
		if err := ses.awaitOpen(ctx); err != nil {
			g.mu.Unlock()
			return nil, err
		}
	}
	s.reassignOpen(ses)
	refused, err = s.commitNow(ses, core.CallerFrom(ctx).Conn, ack, part)
	maps.DeleteFunc(ses.touched, func(l *offsets.Log, _ struct{}) bool { return l.IsDeleted() })
	logs := slices.Collect(maps.Keys(ses.touched))
	g.mu.Unlock()
	if err != nil || len(logs) == 0 {
		return refused, err
	}
	err = s.positions.Flush(ctx, logs)
	g.mu.Lock()
	defer g.mu.Unlock()
	if err != nil && offsets.IsPermanent(err) {
		ses.lost, ses.committed = true, 0 // the records come again, so the same commit once more is no success
	}
	for _, l := range logs {
		if !l.HasPending() { // it is written, or was given up, which the error says once
			delete(ses.touched, l)
		}
	}
	return refused, err
}

// commitNow is the part of commit that happens in memory. The caller holds group.mu and has called reassignOpen.
func (s *Service) commitNow(ses *session, conn core.Conn, ack core.Ack, part core.PartialCommit) (refused []delivery, err error) {
	a := ses.open
	switch {
	case ack.Kind == core.AckID && part.IsWhole():
		a = ses.openAnswer(ack.ID)
	case ack.Kind == core.AckID:
		a = ses.answerWith(ack.ID)
	}
	switch {
	case ses.gone:
		return nil, core.ErrNotRegistered
	case ack.Kind == core.AckNone:
		ses.giveBack()
		return nil, nil
	case ses.lacksAck(ack) && part.IsWhole():
		return nil, errBareCommit
	case ses.lacksAck(ack):
		open := ses.answersOpen()
		if len(open) == 0 {
			return nil, errNothingOpen
		}
		return nil, s.commitPart(ses, open[len(open)-1], part)
	case ack.Kind == core.AckID && a == nil:
		switch n := ses.numberOf(ack.ID); {
		case n > 0 && (n == ses.committed || n == ses.empty):
			return nil, nil
		case ses.isOlder(ack.ID):
			return nil, core.ErrStalePoll
		}
		return nil, core.ErrUnknownPoll
	case ack.Kind == core.AckLast && a != nil && a.stale && part.IsWhole():
		return nil, core.ErrRevoked // it has registered since, and is given that again
	case ack.Kind == core.AckLast && a != nil && !a.reached(conn):
		return nil, errNotReached
	case ses.lost && a == nil:
		ses.lost = false
		return nil, core.ErrRevoked
	case !part.IsWhole():
		return nil, s.commitPart(ses, a, part)
	case a == nil:
		return nil, nil
	}
	return s.commitOpen(ses, a, offsets.ByCommit)
}

// isOlder tells whether the consumer has polled after the answer with that id, which this broker gave it. The caller holds
// group.mu.
func (ses *session) isOlder(id string) bool {
	n := ses.numberOf(id)
	return n > 0 && n < ses.polls
}

// commitPart commits a part of what ses has open, up to the answer last: all that part names, or nothing. The rest stays open. The
// caller holds group.mu.
func (s *Service) commitPart(ses *session, last *answer, part core.PartialCommit) error {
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
	for _, p := range part.Offsets {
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
		s.commitTo(ses, d, d.to, offsets.ByCommit)
	}
	for _, p := range part.Offsets {
		if d := open[openPlace{p.Topic, p.Partition}].run; d != nil && p.Offset >= d.cursor.committed {
			s.commitTo(ses, d, min(p.Offset, d.to), offsets.ByCommit)
		}
	}
	s.metrics.committed(offsets.ByCommit, len(part.Offsets)+len(part.Records), 0)
	return nil
}

// notOpen is why nothing can be committed of a partition of which nothing is open.
func (ses *session) notOpen(p *core.PartitionOffset) error {
	if slices.Contains(ses.topics, p.Topic) { // it was given back, as when another member has the partition by now
		return fmt.Errorf("%w: nothing of %s/%d is open at this consumer", core.ErrUnknownPoll, p.Topic, p.Partition)
	}
	return fmt.Errorf("%w commit: this consumer is not registered for topic %.250q", topology.ErrInvalid, p.Topic)
}

// again is the delivery of the record at p, which came again in a; nil when it did not.
func (a *answer) again(p *core.PartitionOffset) *delivery {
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
// response that ack refers to; in explicit mode that requires a poll id. done is AckUnknown if a
// peer did not confirm the commit, in which case the records may be redelivered.
func (s *Service) goodbye(ctx context.Context, ses *session, commit bool, ack core.Ack) (done core.AckResult, err error) {
	switch {
	case ses.lacksAck(ack):
	case commit && s.around(ctx, ses):
		if failed := s.commitLast(ctx, ses, ack); failed != nil {
			s.log.Debug().Err(failed).Str("group", ses.group.name).Str("consumer", ses.id).Msg("a consumer left, and what it had is delivered again")
			done = core.AckUnknown
		}
	case commit:
		_, err = s.commit(ctx, ses, ack, core.PartialCommit{})
		err = ignoreConflict(err) // it is another's by now
	}
	s.leave(ses, "goodbye")
	s.sayGoodbye(ctx, ses)
	return done, err
}

// commitLast is commitAround for a consumer that leaves: a broker that does not answer holds nothing up for long.
func (s *Service) commitLast(ctx context.Context, ses *session, ack core.Ack) error {
	var unsettled error
	if ack.Kind == core.AckLast {
		soon, cancel := context.WithTimeout(ctx, s.cfg.TellTimeout)
		_, unsettled = s.settlePeers(soon, ses, settleRequest{Durable: true})
		cancel()
		if errors.Is(unsettled, errAlone) {
			return unsettled // this broker's last response may have been superseded
		}
	}
	_, err := s.commitAnswer(ctx, ses, ack, core.PartialCommit{})
	return errors.Join(unsettled, ignoreConflict(err))
}
