package consuming

import (
	"context"
	"fmt"
	"maps"
	"slices"

	"github.com/skeinmq/skein/internal/consuming/offsets"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/topology"
)

// nack refuses records of an open answer of ses, all that are named or none, and returns once that is on a majority.
//
// Errors: ErrNotRegistered, ErrUnknownPoll, ErrRevoked, topology.ErrInvalid for a record that is not in the answer,
// topology.ErrBusy when too many wait, and those of leadership and Appender.
func (s *Service) nack(ctx context.Context, ses *session, n core.NackRequest) error {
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
	if err := s.positions.Flush(ctx, logs); err != nil {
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
func (s *Service) nackNow(ctx context.Context, ses *session, n core.NackRequest) ([]*offsets.Log, error) {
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
		return nil, core.ErrNotRegistered
	case len(answers) == 0 && ses.isOlder(n.Ack):
		return nil, core.ErrStalePoll
	case len(answers) == 0, byLast && (ses.open == nil || !ses.open.reached(core.CallerFrom(ctx).Conn)):
		return nil, core.ErrUnknownPoll
	}
	list, err := s.refusals(ses, answers, n)
	if err != nil {
		return nil, err
	}
	if err := s.roomFor(ses.group.name, list); err != nil {
		return nil, err
	}
	logs := map[*offsets.Log]struct{}{}
	for i := range list {
		logs[s.refuseRecord(ses, &list[i])] = struct{}{}
	}
	s.metrics.nacked(len(list))
	return slices.Collect(maps.Keys(logs)), nil
}

// refusals finds the records that a nack is about in answers, oldest first, and refuses it when one of them is not the consumer's
// to refuse. Without names those of the last answer are meant. The caller holds group.mu.
func (s *Service) refusals(ses *session, answers []*answer, n core.NackRequest) ([]refusal, error) {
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
func (s *Service) allOf(ses *session, answers []*answer, n core.NackRequest) ([]refusal, error) {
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
	added := map[*offsets.Log]int{}
	for i := range list {
		d := list[i].d
		l := d.sub.positions.Partition(d.partition)
		if l.Retry(group, list[i].offset) == nil {
			added[l]++
		}
		if n := added[l] + l.RetryEntries(group); added[l] > 0 && n > s.cfg.MaxRetries {
			return s.tooMany(group, d, n)
		}
	}
	return nil
}

// refuseRecord schedules the redelivery of a nacked record. The caller holds group.mu.
func (s *Service) refuseRecord(ses *session, f *refusal) *offsets.Log {
	d, group := f.d, ses.group.name
	l := d.sub.positions.Partition(d.partition)
	now := s.cfg.Now().UnixMilli()
	r := &offsets.Retry{Offset: f.offset, FailedAt: now, Reason: f.reason}
	old := l.Retry(group, f.offset)
	_, before := d.nacked[f.offset]
	switch {
	case before && (old == nil || old.Done):
		return l // a repeated nack must not revive a record that was dead-lettered meanwhile
	case before:
		r.Deliveries, r.FailedAt = old.Deliveries, old.FailedAt // a repeated nack counts once
	case old != nil && !old.Done:
		r.Deliveries = min(old.Deliveries+1, offsets.MaxDeliveries)
	default:
		r.Deliveries = 1
	}
	set, _ := s.settingsOf(group)
	delay, given, _ := core.ParseNackDelay(f.delay)
	if !given {
		delay = set.Delay(r.Deliveries)
	}
	if set.MaxDeliveries > 0 && r.Deliveries >= set.MaxDeliveries {
		delay = 0 // it is not delivered again
	}
	r.Due = now + delay.Milliseconds()
	if d.nacked == nil {
		d.nacked = map[topology.Offset]struct{}{}
	}
	d.nacked[f.offset] = struct{}{}
	if d.isOut() {
		delete(d.cursor.out, f.offset)
		d.sub.moveTo(d.partition, d.cursor, d.cursor.next)
	}
	s.storeCursor(d.sub, d.partition, d.cursor)
	s.positions.SetRetry(l, group, f.offset, r)
	if r.Due <= now {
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
		s.positions.Set(sub.positions, p, sub.group.name, offsets.Change{Entry: offsets.Entry{
			Offset: c.committed, Timestamp: s.cfg.Now().UnixMilli(), Reason: offsets.ByRegister, Epoch: sub.group.epoch,
		}})
	}
}
