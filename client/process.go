package client

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"strconv"
	"sync"
	"time"
)

// A ProcessConfig configures [Client.Process]. Group and Topics are required. Fields without a
// comment have the same meaning and defaults as in [ConsumerConfig].
type ProcessConfig struct {
	Group          string
	Topics         []string
	ID             string
	StartAt        Start
	SessionTimeout time.Duration

	// MaxRecords limits the input records of one transaction, whose output must fit into 4 MiB. The
	// default is 500.
	MaxRecords int

	// Interrupt cancels the context of transform when the member's partitions change or a seek revokes
	// the batch. Process then ignores the result of transform, and the batch is delivered again. By
	// default, the next owner of a partition waits for the batch.
	Interrupt bool
}

const (
	defaultProcessRecords = 500
	processBytes          = 1 << 20 // of input per transaction
)

// Process joins a group and passes each batch of its records to transform, one batch at a time. It
// writes the returned records and commits the batch in one transaction, so each input has its
// outputs exactly once, whichever client or broker fails. transform itself may see a record again,
// so its other effects must be repeatable. It may return no records. Outputs follow the rules of
// [Client.Transact].
//
// Process retries transient failures, and always returns a non-nil error after leaving the group:
// the context's error, the error of transform, or a permanent failure.
func (c *Client) Process(ctx context.Context, cfg ProcessConfig, transform func(context.Context, []*Record) ([]Record, error)) error {
	member := ConsumerConfig{Group: cfg.Group, Topics: cfg.Topics, ID: cfg.ID, StartAt: cfg.StartAt, SessionTimeout: cfg.SessionTimeout}
	if err := member.check(c); err != nil {
		return err
	}
	if cfg.MaxRecords < 0 || transform == nil {
		return invalid("Process: MaxRecords must not be negative, and transform must not be nil")
	}
	p := &processor{c: c, cfg: member, maxRecords: cmp.Or(cfg.MaxRecords, defaultProcessRecords), interrupt: cfg.Interrupt, transform: transform}
	defer p.leave(ctx)
	var heartbeats sync.WaitGroup
	defer heartbeats.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	heartbeats.Go(func() { p.keepAlive(ctx) })

	down := outage{log: c.importantLog().With("group", cfg.Group)}
	for registered, retries := false, (backoff{}); ; {
		var err error
		if registered {
			registered, err = p.step(ctx)
		} else {
			_, err = c.send(ctx, anySeed, p.cfg.registerCall())
			registered = err == nil
		}
		failed, inTransform := errors.AsType[transformError](err)
		switch {
		case inTransform:
			return failed.error
		case ctx.Err() != nil:
			return ctx.Err()
		case err == nil:
			retries.reset()
			down.reset()
		case !errors.Is(err, ErrUnavailable) || errors.Is(err, ErrClosed):
			c.log.Error("the consumer is stopping after a permanent failure", "group", cfg.Group, "error", err)
			return fmt.Errorf("client: process: %w", err)
		default:
			c.log.Info("failed to process records; will retry", "group", cfg.Group, "error", err)
			down.failed(err)
			_ = retries.wait(ctx, err)
		}
	}
}

// transformError keeps an error of the application from being retried.
type transformError struct{ error }

// processor is a group member with one poll at a time. A [Consumer] returns
// records across responses and brokers, while a transaction acknowledges exactly one response.
type processor struct {
	c          *Client
	cfg        ConsumerConfig
	maxRecords int
	interrupt  bool
	transform  func(context.Context, []*Record) ([]Record, error)
}

// request returns a call to a consumer route.
func (p *processor) request(route string, query url.Values) *call {
	query.Set("consumerId", p.cfg.ID)
	return &call{method: http.MethodPost, path: "/v1/consumer/" + route, query: query, retried: true}
}

// keepAlive keeps the session from expiring during a slow transform. The next poll notices failures.
func (p *processor) keepAlive(ctx context.Context) {
	for pause(ctx, minSessionTimeout/6) == nil {
		_, _ = p.c.send(ctx, anySeed, heartbeatCall(p.cfg.ID))
	}
}

// awaitChange returns when ctx ends, or when the group has changed since the poll with these headers.
func (p *processor) awaitChange(ctx context.Context, poll http.Header) {
	for pause(ctx, heartbeatInterval) == nil {
		res, err := p.c.send(ctx, anySeed, heartbeatCall(p.cfg.ID))
		reassigned := err == nil && res.header.Get("Skein-Assignment") != poll.Get("Skein-Assignment")
		revoked := p.c.isRevoked(ctx, anySeed, p.cfg.ID, poll.Get("Skein-Poll-Id"))
		if reassigned || revoked {
			return
		}
	}
}

// leave lets other members take over at once. If it fails, the session expires.
func (p *processor) leave(ctx context.Context) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), closeGrace)
	defer cancel()
	_, _ = p.c.send(ctx, anySeed, p.request("goodbye", url.Values{}))
}

// step processes one poll. After any outcome it is safe to poll again, because the records are
// redelivered only if their transaction did not commit.
func (p *processor) step(ctx context.Context) (registered bool, _ error) {
	poll := p.request("poll", url.Values{
		"ack":        {"none"}, // only a transaction acknowledges a response
		"wait":       {maxPollWait.String()},
		"maxRecords": {strconv.Itoa(p.maxRecords)},
		"maxBytes":   {strconv.Itoa(processBytes)},
	})
	poll.header, poll.wait = http.Header{"Accept": {itemsMedia}}, maxPollWait
	res, err := p.c.send(ctx, anySeed, poll)
	switch {
	case isStatus(err, http.StatusConflict):
		return false, nil
	case err != nil:
		return true, err
	case res.status == http.StatusNoContent && res.header.Get("Retry-After") != "":
		return true, pause(ctx, time.Second/4)
	case res.status == http.StatusNoContent:
		return true, nil
	}
	inputs, err := decodeItems(res.body)
	if err != nil {
		return true, err
	}
	var watcher sync.WaitGroup
	defer watcher.Wait()
	batchCtx, interrupt := context.WithCancel(ctx)
	defer interrupt()
	transformCtx := ctx
	if p.interrupt {
		transformCtx = batchCtx
		watcher.Go(func() {
			p.awaitChange(batchCtx, res.header)
			interrupt()
		})
	}
	outputs, err := p.transform(transformCtx, inputs)
	interrupted := batchCtx.Err() != nil && ctx.Err() == nil
	if interrupted { // the outputs may be incomplete
		return true, nil
	}
	if err != nil {
		return true, transformError{err}
	}
	_, err = p.c.transact(ctx, url.Values{"consumerId": {p.cfg.ID}, "ack": {res.header.Get("Skein-Poll-Id")}}, Schemas{}, outputs)
	if reasonOf(err) == "poll-lost" {
		return true, nil
	}
	return true, err
}

// decodeItems returns the records of a poll response.
func decodeItems(body []byte) (records []*Record, _ error) {
	items, err := parseItems(body)
	if err != nil {
		return nil, err
	}
	for _, it := range items {
		topic := string(it.topic)
		for b := it.batches; len(b) > 0; {
			batch, size, err := decodeBatch(b)
			if err != nil {
				return nil, fmt.Errorf("%s/%d: %w", topic, it.partition, err)
			}
			for _, r := range it.filter(batch) {
				r.Topic, r.Partition, r.Deliveries = topic, it.partition, it.deliveries
				records = append(records, &r)
			}
			b = b[size:]
		}
	}
	return records, nil
}
