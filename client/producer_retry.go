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
	batchType        = "application/vnd.skein.recordbatch"
	attemptTimeout   = 10 * time.Second // brokers hold a request for 4 s while a leader is missing
	leaderCheckDelay = time.Second      // until an attempt checks whether its broker still leads
	maxSequence      = 1 << 30          // beyond it, a queue restarts at 0 in a new epoch
	reasonStale      = "stale-sequence"
	reasonGap        = "sequence-gap"
	headerLeader     = "Skein-Leader"
)

// produceHeader has the fields that all produce requests share, and must not be modified.
var produceHeader = http.Header{"Content-Type": {batchType}, "Accept": {"application/json"}, "User-Agent": {"skein-go"}}

// sendError explains why a record is not known to be written. Its outcome covers all attempts, and
// overrides that of err: a last attempt that wrote nothing does not rule out an earlier one.
type sendError struct {
	topic     string
	partition int32 // -1 if unknown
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

// As exposes the broker's [Error] from the last attempt.
func (e *sendError) As(target any) bool { return errors.As(e.err, target) }

// notSentError is a failure before any request was sent. It matches ErrNotWritten, and leaves the
// message unchanged.
type notSentError struct{ error }

func (e *notSentError) Unwrap() error        { return e.error }
func (e *notSentError) Is(target error) bool { return target == ErrNotWritten }

// isRejected reports whether a broker wrote nothing and rejected the records as invalid.
func isRejected(err error) bool {
	return errors.Is(err, ErrNotWritten) && errors.Is(err, ErrInvalid)
}

// bumpEpoch restarts the sequence numbers in a new epoch. Brokers then ignore gaps in the old
// epoch, and reject its requests that are still in transit.
func (q *partitionQueue) bumpEpoch() {
	q.sequence = 0
	if q.epoch++; q.epoch == math.MaxInt16 {
		q.producer, q.epoch = newProducerID(), 0
	}
}

// sendWithRetry sends pt until it is written, fails permanently or times out. The caller holds a
// request slot.
func (q *partitionQueue) sendWithRetry(pt *part) error {
	p := q.p
	ctx, cancel := context.WithDeadline(p.ctx, pt.deadline())
	defer cancel()
	var retries backoff
	unknown, last := pt.unknown, error(nil)
	fail := func(err error) error {
		e := &sendError{topic: q.topic.name, partition: q.partition, outcome: ErrNotWritten, err: err}
		if unknown {
			e.outcome = ErrOutcomeUnknown
		}
		return e
	}
	for err := pt.err; ; err = nil {
		if err == nil && ctx.Err() != nil {
			switch {
			case p.ctx.Err() != nil:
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
			// The leader's sequence state differs from ours, and it has not written these batches.
			// The new epoch fences any attempt that is still in transit.
			p.c.log.Warn("resetting a partition's sequence number", "topic", q.topic.name, "partition", q.partition, "reason", reason)
			q.bumpEpoch()
			pt.assignSequences()
		case reason == reasonTopicChanged:
			// Either the client's metadata or the broker's is stale. Refresh ours and retry.
			if err := p.c.lookUpTopic(q.topic.name).wait(ctx); errors.Is(err, ErrTopicChanged) {
				return fail(err)
			}
			if q.topicDiffers() {
				return fail(errRepartitioned)
			}
		case errors.Is(err, ErrOutcomeUnknown):
			unknown = true
		case isStatus(err, http.StatusNotFound) && q.topicExists(ctx):
			// The topic was re-created, and the leader has not learned of it yet.
		case reason == reasonStale, !errors.Is(err, ErrUnavailable):
			return fail(err)
		}
		if !unknown && q.topicDiffers() {
			return fail(errRepartitioned)
		}
		if ctx.Err() == nil || last == nil {
			last = err
		}
		p.c.log.Debug("retrying a send", "topic", q.topic.name, "partition", q.partition, "error", err)
		p.mu.Lock()
		q.topic.lastErr = last
		p.mu.Unlock()
		p.c.refresh()
		p.releaseSlot()
		_ = retries.wait(ctx, err)
		p.acquireSlot()
	}
}

// errRepartitioned means that the topic was re-created, so unwritten records belong to other
// partitions.
var errRepartitioned = fmt.Errorf("client: %w: the topic was re-created with a different partition count or partitioner", ErrInvalid)

// topicExists reports whether the topic exists, after auto-creating it if brokers allow that. It
// reports true after a transient failure, so that the send is retried.
func (q *partitionQueue) topicExists(ctx context.Context) bool {
	_ = q.p.c.lookUpTopic(q.topic.name).wait(ctx)
	_, err := q.p.c.ensureTopic(ctx, q.topic.name)
	return err == nil || !errors.Is(err, ErrUnknownTopic) && !errors.Is(err, ErrInvalid) && !isDenied(err)
}

// topicDiffers reports whether the topic was re-created with another partitioning.
func (q *partitionQueue) topicDiffers() bool {
	_, info := q.p.c.leader(q.topic.name, q.partition)
	return info != nil && q.partitionedBy.differs(info)
}

// watch cancels an attempt once the metadata names another leader, because the old one may never
// respond. It keeps checking until ctx ends.
func (q *partitionQueue) watch(ctx context.Context, ordinal int32, cancel context.CancelCauseFunc) *time.Timer {
	return time.AfterFunc(leaderCheckDelay, func() {
		for ctx.Err() == nil {
			if now, _ := q.p.c.leader(q.topic.name, q.partition); now >= 0 && now != ordinal {
				cancel(errLeaderMoved)
				return
			}
			q.p.c.refresh()
			_ = pause(ctx, leaderCheckDelay/2)
		}
	})
}

var errLeaderMoved = errors.New("the partition leader changed")

// observeLeader records the leader that a response names.
func (q *partitionQueue) observeLeader(h http.Header) {
	if o, err := strconv.ParseInt(h.Get(headerLeader), 10, 32); err == nil && o >= 0 {
		q.p.c.meta.setLeader(q.topic.name, q.partition, int32(o))
	}
}
