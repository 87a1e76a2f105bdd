package client

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"time"
)

// deposedCheck is how often a pending commit or nack checks whether its broker is still a leader.
const deposedCheck = 250 * time.Millisecond

// errDeposed is final, like a broker's own rejection after a leader change.
var errDeposed = &Error{
	Status: http.StatusConflict, Title: http.StatusText(http.StatusConflict),
	Detail: "the leader changed; its uncommitted records will be redelivered",
}

// inDoubtError is a failure after an attempt that may have succeeded. It matches ErrOutcomeUnknown
// instead of ErrNotWritten, and otherwise whatever err matches.
type inDoubtError struct{ err error }

func (e inDoubtError) Error() string {
	if errors.Is(e.err, ErrOutcomeUnknown) {
		return e.err.Error()
	}
	return fmt.Sprintf("%v: an earlier attempt may have succeeded; the last one failed with: %v", ErrOutcomeUnknown, e.err)
}

func (e inDoubtError) Is(target error) bool {
	return target == ErrOutcomeUnknown || target != ErrNotWritten && errors.Is(e.err, target)
}

func (e inDoubtError) As(target any) bool { return errors.As(e.err, target) }

// sendFor sends a commit or nack to the broker that delivered the records, directly if possible. It
// retries transient failures until the given time. A deposed broker may be dead or silent, so it
// gets a single attempt through a server.
func (k *Consumer) sendFor(ctx context.Context, o *origin, until time.Time, c *call) (res *response, err error) {
	c.timeout = commitAttemptTimeout
	leading, cancel := context.WithCancel(ctx)
	defer cancel()
	watch := time.AfterFunc(deposedCheck, func() {
		if k.awaitDeposed(leading, o.ordinal) {
			o.deposed.Store(true)
			cancel()
		}
	})
	defer watch.Stop()
	var b backoff
	inDoubt := false // an attempt may have succeeded
	defer func() {
		if inDoubt && err != nil {
			err = inDoubtError{err}
		}
	}()
	for !o.deposed.Load() {
		to, _ := o.src.target(leading) // anySeed after an error
		res, err := k.c.send(leading, to, c)
		if !errors.Is(err, ErrUnavailable) || isStatus(err, http.StatusMisdirectedRequest) {
			return res, err
		}
		inDoubt = inDoubt || errors.Is(err, ErrOutcomeUnknown)
		if time.Now().After(until) {
			return nil, err
		}
		k.c.refresh()
		if _ = b.wait(leading, err); ctx.Err() != nil {
			return nil, err
		}
		if leading.Err() != nil {
			break
		}
	}
	res, err = k.c.send(ctx, anySeed, c)
	if isStatus(err, http.StatusServiceUnavailable) {
		inDoubt = inDoubt || errors.Is(err, ErrOutcomeUnknown)
		err = errDeposed
	}
	return res, err
}

// awaitDeposed refreshes the metadata until it shows that other brokers lead all subscribed
// partitions. It returns false if ctx ends first.
func (k *Consumer) awaitDeposed(ctx context.Context, ordinal int32) bool {
	for ordinal >= 0 && ctx.Err() == nil {
		if k.c.refresh().wait(ctx) == nil && k.ledByOthers(ctx, ordinal) {
			return true
		}
		_ = pause(ctx, deposedCheck)
	}
	return false
}

// ledByOthers requires a fresh description of every subscribed topic that exists.
func (k *Consumer) ledByOthers(ctx context.Context, ordinal int32) (confirmed bool) {
	for _, name := range k.cfg.Topics {
		t, err := k.c.fetchTopic(ctx, anySeed, name)
		if isStatus(err, http.StatusNotFound) && !k.hasReceived(name) {
			continue
		}
		if err != nil || slices.Contains(t.leaders, ordinal) || slices.Contains(t.leaders, -1) {
			return false
		}
		confirmed = true
	}
	return confirmed
}

func (k *Consumer) hasReceived(topic string) bool {
	k.mu.Lock()
	defer k.mu.Unlock()
	for at := range k.partitions {
		if at.Topic == topic {
			return true
		}
	}
	return false
}
