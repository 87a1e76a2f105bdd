package client

import (
	"context"
	"errors"
	"fmt"
	"math"
	"net/http"
	"strconv"
	"time"
)

const (
	batchType    = "application/vnd.skein.recordbatch"
	attemptTime  = 10 * time.Second // for one attempt; brokers hold a request for 4 s while a leader is missing
	watchPause   = time.Second      // after which an attempt asks whether its broker still leads
	maxSequence  = 1 << 30          // beyond it a lane begins again from 0, in a new epoch
	reasonStale  = "stale-sequence"
	reasonGap    = "sequence-gap"
	headerLeader = "Skein-Leader"
)

// produceHeader is that of each request. Nobody changes it.
var produceHeader = http.Header{"Content-Type": {batchType}, "Accept": {"application/json"}, "User-Agent": {"skein-go"}}

// sendError is why a record is not known to be stored. What is known of the outcome goes before what the last attempt says:
// one that was certainly not written says nothing of those before it.
type sendError struct {
	topic     string
	partition int32 // -1: not known
	outcome   error // ErrNotWritten or ErrOutcomeUnknown
	after     time.Duration
	err       error // of the last attempt
}

func (e *sendError) Error() string {
	where := ""
	if e.topic != "" {
		where = " to " + e.topic
		if e.partition >= 0 {
			where += "/" + strconv.Itoa(int(e.partition))
		}
	}
	if e.after > 0 {
		where += " within " + e.after.String()
	}
	return fmt.Sprintf("client: send%s: %v: %v", where, e.outcome, e.err)
}

func (e *sendError) Is(target error) bool {
	if target == ErrNotWritten || target == ErrOutcomeUnknown {
		return target == e.outcome
	}
	return errors.Is(e.err, target)
}

// As finds the refusal of the broker.
func (e *sendError) As(target any) bool { return errors.As(e.err, target) }

// notSentError is why a record was not even sent: that it is not written needs no words.
type notSentError struct{ error }

func (e *notSentError) Unwrap() error        { return e.error }
func (e *notSentError) Is(target error) bool { return target == ErrNotWritten }

// refused says that brokers do not store records as they are, now or later, and have not.
func refused(err error) bool {
	return errors.Is(err, ErrNotWritten) && errors.Is(err, ErrInvalid)
}

// renew begins a new epoch: brokers forget what of the last one is missing, and refuse what of it is still on its way.
func (l *lane) renew() {
	l.next = 0
	if l.epoch++; l.epoch == math.MaxInt16 {
		l.producer, l.epoch = newProducerID(), 0
	}
}

// store sends pt until it is written, is rejected for good or times out. The caller holds a slot.
func (l *lane) store(pt *part) error {
	p := l.p
	ctx, cancel := context.WithDeadline(p.life, pt.deadline())
	defer cancel()
	var pauses backoff
	unknown, last := pt.unknown, error(nil)
	fail := func(err error) error {
		e := &sendError{topic: l.topic.name, partition: l.partition, outcome: ErrNotWritten, err: err}
		if unknown {
			e.outcome = ErrOutcomeUnknown
		}
		return e
	}
	for err := pt.err; ; err = nil {
		if err == nil && ctx.Err() != nil {
			switch {
			case p.life.Err() != nil:
				return fail(ErrClosed)
			case last == nil:
				last = fmt.Errorf("%w: still queued", ErrUnavailable)
			}
			err := fail(last).(*sendError)
			err.after = p.cfg.Timeout
			return err
		}
		if err == nil {
			if err = p.attempt(ctx, pt.body, pt); err == nil {
				return nil
			}
		}
		reason := reasonOf(err)
		switch {
		case reason == reasonGap || reason == reasonStale && !unknown:
			// The leader does not know what came before, or something else. Nothing of this is stored; nor will it be: what is
			// still on its way is of an older epoch then.
			p.c.log.Warn("resetting a partition's sequence number", "topic", l.topic.name, "partition", l.partition, "reason", reason)
			l.renew()
			pt.sign()
		case reason == reasonTopicChanged:
			// Either the client's metadata or the broker's is stale. Refresh ours and retry.
			if err := p.c.lookUpTopic(l.topic.name).wait(ctx); errors.Is(err, ErrTopicChanged) {
				return fail(err)
			}
			if l.isAnother() {
				return fail(errMadeAgain)
			}
		case errors.Is(err, ErrOutcomeUnknown):
			unknown = true
		case isStatus(err, http.StatusNotFound) && l.isMade(ctx):
			// It was deleted and made again, and the leader is the last to know.
		case reason == reasonStale, !errors.Is(err, ErrUnavailable):
			return fail(err)
		}
		if !unknown && l.isAnother() {
			return fail(errMadeAgain)
		}
		if ctx.Err() == nil || last == nil {
			last = err
		}
		p.c.log.Debug("retrying a send", "topic", l.topic.name, "partition", l.partition, "error", err)
		p.mu.Lock()
		l.topic.trouble = last
		p.mu.Unlock()
		p.c.refresh()
		p.giveSlot()
		_ = pauses.wait(ctx, err)
		p.takeSlot()
	}
}

func reasonOf(err error) string {
	var e *Error
	if errors.As(err, &e) {
		return e.Reason
	}
	return ""
}

// errMadeAgain means that the topic is another one now: what is not stored belongs to other partitions.
var errMadeAgain = fmt.Errorf("client: %w: the topic was re-created with a different partition count or partitioner", ErrInvalid)

// isMade tells whether the topic exists, made as by a first produce where brokers do so. What cannot be found out is tried again.
func (l *lane) isMade(ctx context.Context) bool {
	_ = l.p.c.lookUpTopic(l.topic.name).wait(ctx)
	_, err := l.p.c.ensureTopic(ctx, l.topic.name)
	return err == nil || !errors.Is(err, ErrUnknownTopic) && !errors.Is(err, ErrInvalid) && !isDenied(err)
}

// isAnother tells whether the topic has another number of partitions by now.
func (l *lane) isAnother() bool {
	_, info := l.p.c.leader(l.topic.name, l.partition)
	return info != nil && l.placed.differs(info)
}

// watch ends an attempt at a broker that leads the partition no longer, as others say, and perhaps does not even answer. It
// looks until ctx ends.
func (l *lane) watch(ctx context.Context, ordinal int32, cancel context.CancelCauseFunc) *time.Timer {
	set := make(chan struct{})
	var t *time.Timer
	t = time.AfterFunc(watchPause, func() {
		<-set
		if now, _ := l.p.c.leader(l.topic.name, l.partition); now >= 0 && now != ordinal {
			cancel(errLeaderMoved)
		}
		if ctx.Err() == nil {
			l.p.c.refresh()
			t.Reset(watchPause / 2)
		}
	})
	close(set)
	return t
}

var errLeaderMoved = errors.New("the partition leader changed")

// noteLeader learns from an answer who leads the partition.
func (l *lane) noteLeader(h http.Header) {
	if o, err := strconv.ParseInt(h.Get(headerLeader), 10, 32); err == nil && o >= 0 {
		l.p.c.meta.leads(l.topic.name, l.partition, int32(o))
	}
}
