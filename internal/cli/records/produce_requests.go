package records

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"strings"
	"time"

	"github.com/skeinmq/skein/internal/apiclient"
	"github.com/skeinmq/skein/internal/base/wait"
	"github.com/skeinmq/skein/internal/cli/command"
)

// drainTimeout bounds sending the records that were read before a signal.
const drainTimeout = 10 * time.Second

// send stores a batch, retrying transient failures for --retry-for.
func (p *producer) send(ctx context.Context, b *batch) error {
	if b.count == 0 {
		return nil
	}
	// A signal stops the reading, but a batch in flight is finished.
	sendCtx, cancel := context.WithCancel(context.WithoutCancel(ctx))
	defer cancel()
	stop := context.AfterFunc(ctx, func() { time.AfterFunc(drainTimeout, cancel) })
	defer stop()

	key := p.keyPrefix
	if p.batches > 0 {
		key = fmt.Sprintf("%s.%d", key, p.batches)
	}
	p.batches++
	result, err := p.retry(sendCtx, b.request(key))
	if err != nil {
		return p.sendError(b, err)
	}
	p.stored.Add(int64(b.count))
	if result.Duplicate {
		p.duplicates += int64(b.count)
	}
	for _, r := range result.Receipts {
		if err := p.printReceipt(r); err != nil {
			return err
		}
	}
	return p.out.Flush()
}

// sendConditional stores the whole input in one request. It stores nothing unless the reader, whose
// result arrives on done, reached the end.
func (p *producer) sendConditional(ctx context.Context, lines <-chan []inputRecord, done <-chan error) error {
	b := &batch{p: p}
	for len(b.body) <= command.MaxInput {
		select {
		case <-ctx.Done():
			return fmt.Errorf("%w: nothing was stored", command.ErrInterrupted)
		case records, open := <-lines:
			for i := range records {
				b.add(&records[i])
			}
			if open {
				continue
			}
			if err := cmp.Or(<-done, ctx.Err()); err != nil {
				return err
			}
			if b.count == 0 {
				return errors.New("the input has no records, so --expected-offset cannot be checked")
			}
			return p.send(ctx, b)
		}
	}
	return fmt.Errorf("with --expected-offset the input is one request, and must not exceed %d bytes as JSON", command.MaxInput)
}

func (p *producer) retry(ctx context.Context, request apiclient.ProduceRequest) (_ apiclient.ProduceResult, failure error) {
	deadline, inDoubt := p.Now().Add(p.flags.retryFor), false
	defer func() {
		if inDoubt {
			failure = apiclient.AfterUnknown(failure)
		}
	}()
	pause := wait.Backoff{Min: 100 * time.Millisecond, Max: 5 * time.Second}
	for {
		result, err := p.attempt(ctx, request)
		outcome := apiclient.OutcomeOf(err)
		inDoubt = inDoubt || outcome == apiclient.Unknown
		if outcome == apiclient.Stored || outcome == apiclient.Rejected || ctx.Err() != nil {
			return result, err
		}
		delay := pause.Next(retryAfter(err))
		if p.Now().Add(delay).After(deadline) {
			if p.flags.retryFor > 0 {
				err = fmt.Errorf("gave up after %s: %w", command.FormatDuration(p.flags.retryFor), err)
			}
			return result, err
		}
		if apiclient.StatusOf(err) == http.StatusMisdirectedRequest {
			p.client.Rotate()
		}
		p.Notef("%s; retrying in %s", command.FirstLine(err), delay.Round(time.Millisecond))
		if !wait.Sleep(ctx, delay) {
			return result, err
		}
	}
}

// attempt sends a request to the topic that earlier batches went to. If that topic is gone, it
// warns and sends the request by name, as the client library does.
func (p *producer) attempt(ctx context.Context, request apiclient.ProduceRequest) (apiclient.ProduceResult, error) {
	request.TopicID = p.topicID
	result, err := p.client.Produce(ctx, request)
	if p.topicID != "" && apiclient.IsTopicGone(err) {
		request.TopicID = ""
		result, err = p.client.Produce(ctx, request)
	}
	if err != nil || request.TopicID != "" {
		return result, err
	}
	// The lookup also pins the cluster. If it fails, the next batch repeats it.
	if topic, _, err := p.client.Topic(ctx, p.topic); err == nil {
		if p.topicID != "" && p.topicID != topic.ID.String() {
			p.Notef("Topic was deleted and re-created: topic=%s oldId=%s newId=%s", p.topic, p.topicID, topic.ID)
		}
		p.topicID = topic.ID.String()
	}
	return result, nil
}

func retryAfter(err error) time.Duration {
	if rejected, ok := errors.AsType[*apiclient.Error](err); ok {
		return rejected.RetryAfter
	}
	return 0
}

// sendError names the input lines of a failed batch, and whether they may be stored.
func (p *producer) sendError(b *batch, err error) error {
	state := notStored
	if e, ok := errors.AsType[*apiclient.Error](err); ok && e.Record > 0 && e.Record <= len(b.lines) {
		_, reason, _ := strings.Cut(e.Detail, ": ") // after the record's number
		return fmt.Errorf("%s: %s\n%s: %s", b.lines[e.Record-1].where(), reason, lineRange(b.first, b.last), state)
	}
	if apiclient.OutcomeOf(err) == apiclient.Unknown {
		state = outcomeUnknown
		if p.flags.idempotencyKey != "" {
			state += " (rerun with the same --idempotency-key to retry safely)"
		}
		if errors.Is(err, context.Canceled) { // Explain would drop the lines and their state
			err = command.ErrInterrupted
		}
	} else if b.count > 1 && !p.flags.conditional && apiclient.OutcomeOf(err) == apiclient.Rejected {
		// A request is atomic only per partition (docs/reference/http.md), so some may be stored.
		state = "not all stored"
	}
	return fmt.Errorf("%s: %s: %w", lineRange(b.first, b.last), state, err)
}
