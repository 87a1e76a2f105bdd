package client

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"net/http"
	"net/url"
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

// store sends batches until they are stored, brokers refuse them for good, or their time is over. It returns the receipt of
// the first record of each.
func (l *lane) store(batches []*batch) ([]Receipt, error) {
	if l.next > maxSequence {
		l.renew()
	}
	p := l.p
	ctx, cancel := context.WithDeadline(p.life, batches[0].born.Add(p.cfg.Timeout))
	defer cancel()
	var (
		body    = l.build(batches)
		pauses  backoff
		unknown = false // an attempt may have stored them
		last    error
	)
	fail := func(err error) error {
		e := &sendError{topic: l.topic.name, partition: l.partition, outcome: ErrNotWritten, err: err}
		if unknown {
			e.outcome = ErrOutcomeUnknown
		}
		return e
	}
	for {
		if ctx.Err() != nil {
			switch {
			case p.life.Err() != nil:
				return nil, fail(ErrClosed)
			case last == nil:
				last = fmt.Errorf("%w: still queued", ErrUnavailable)
			}
			err := fail(last).(*sendError)
			err.after = p.cfg.Timeout
			return nil, err
		}
		receipts, err := l.attempt(ctx, body, batches)
		if err == nil {
			for _, b := range batches {
				l.next += int32(b.count)
			}
			return receipts, nil
		}
		reason := reasonOf(err)
		switch {
		case reason == reasonGap || reason == reasonStale && !unknown:
			// The leader does not know what came before, or something else. Nothing of this is stored; nor will it be: what is
			// still on its way is of an older epoch then.
			p.c.log.Warn("resetting a partition's sequence number", "topic", l.topic.name, "partition", l.partition, "reason", reason)
			l.renew()
			l.sign(body, batches)
		case reason == reasonTopicChanged:
			// Either the client's metadata or the broker's is stale. Refresh ours and retry.
			if err := p.c.lookUpTopic(l.topic.name).wait(ctx); errors.Is(err, ErrTopicChanged) {
				return nil, fail(err)
			}
			if l.isAnother() {
				return nil, fail(errMadeAgain)
			}
		case errors.Is(err, ErrOutcomeUnknown):
			unknown = true
		case isStatus(err, http.StatusNotFound) && l.isMade(ctx):
			// It was deleted and made again, and the leader is the last to know.
		case reason == reasonStale, !errors.Is(err, ErrUnavailable):
			return nil, fail(err)
		}
		if !unknown && l.isAnother() {
			return nil, fail(errMadeAgain)
		}
		if ctx.Err() == nil || last == nil {
			last = err
		}
		p.c.log.Debug("retrying a send", "topic", l.topic.name, "partition", l.partition, "error", err)
		p.mu.Lock()
		l.topic.trouble = last
		p.mu.Unlock()
		p.c.refresh()
		l.giveSlot()
		_ = pauses.wait(ctx, err)
		l.takeSlot()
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

// build is the body of a request with batches.
func (l *lane) build(batches []*batch) []byte {
	size := 0
	for _, b := range batches {
		size += len(b.bytes)
	}
	body := make([]byte, 0, size)
	for _, b := range batches {
		body = b.sealed(body, l.compress)
	}
	l.sign(body, batches)
	return body
}

// sign numbers the batches of a body, from the next sequence number.
func (l *lane) sign(body []byte, batches []*batch) {
	sequence := l.next
	for _, b := range batches {
		size := batchSize(body)
		sign(body[:size], l.producer, l.epoch, sequence)
		body = body[size:]
		sequence += int32(b.count)
	}
}

// attempt is one request. It is given up early when another broker leads the partition.
func (l *lane) attempt(ctx context.Context, body []byte, batches []*batch) ([]Receipt, error) {
	c := l.p.c
	ordinal, topic := c.leader(l.topic.name, l.partition)
	if topic == nil || l.placed.differs(topic) {
		topic = l.placed // the broker must reject records that were partitioned for another topic
	}
	to := c.route(ctx, ordinal)
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	if to != anySeed {
		watch := l.watch(ctx, int32(to), cancel)
		defer watch.Stop()
	}
	a, err := c.send(ctx, to, &call{
		method: http.MethodPost,
		path:   "/v1/topic/" + url.PathEscape(l.topic.name) + "/messages",
		query:  url.Values{"partition": {strconv.Itoa(int(l.partition))}, "topicId": {topic.id}},
		header: produceHeader, body: body, within: attemptTime,
	})
	l.noteLeader(responseHeader(a, err))
	if err != nil {
		return nil, err
	}
	return l.receipts(a.body, batches)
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

// receipts reads the answer to a request.
func (l *lane) receipts(body []byte, batches []*batch) ([]Receipt, error) {
	var answers []struct {
		Partition  int32  `json:"partition"`
		Offset     int64  `json:"offset"`
		Records    int    `json:"records"`
		Generation uint32 `json:"generation"`
		Duplicate  bool   `json:"duplicate"`
	}
	err := json.Unmarshal(body, &answers)
	if err == nil && len(answers) != len(batches) {
		err = fmt.Errorf("%d receipts for %d batches", len(answers), len(batches))
	}
	receipts := make([]Receipt, len(batches))
	for i := range min(len(answers), len(batches)) {
		a := answers[i]
		if a.Records != batches[i].count || a.Partition != l.partition {
			err = fmt.Errorf("receipt for %d records in partition %d, expected %d in partition %d", a.Records, a.Partition, batches[i].count, l.partition)
			break
		}
		receipts[i] = Receipt{Topic: l.topic.name, Partition: a.Partition, Offset: a.Offset, Generation: a.Generation, Duplicate: a.Duplicate}
	}
	if err != nil {
		return nil, &lostError{what: "malformed produce response", sent: true, err: err}
	}
	return receipts, nil
}
