package producing

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/skeinmq/skein/internal/base/units"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/recordbatch"
	"github.com/skeinmq/skein/internal/core/topology"
)

// maxRetainedDelay limits delays on a topic with retainUnsettled. A mistaken unit would otherwise keep a
// partition's records forever.
const maxRetainedDelay = 3650 * 24 * time.Hour

// checkDelay rejects a request whose delay would outlast its records. A missing topic has the default
// retention, and is not created.
func (p *Producer) checkDelay(ctx context.Context, req *request) error {
	if req.in.Delay == nil {
		return nil
	}
	if err := ensureTopic(ctx, p.cfg.Topics, &req.topic, true); err != nil && !errors.Is(err, topology.ErrUnknownTopic) {
		return err
	}
	if err := p.CheckRetained(&req.topic, *req.in.Delay); err != nil {
		return core.Invalid("delay or deliverAt: %w", err)
	}
	return nil
}

// checkRecordDelays is checkDelay for the headers of the decoded records. It exempts those that the
// broker writes, because a dead letter may keep its record's headers.
func (p *Producer) checkRecordDelays(req *request) error {
	if req.slack > 0 {
		return nil
	}
	for i := range req.records {
		if err := p.checkDelayHeaders(&req.topic, req.records[i].Headers); err != nil {
			return core.Invalid("record %d: %w", i, err)
		}
	}
	return nil
}

func (p *Producer) checkDelayHeaders(t *topology.Topic, headers []recordbatch.RecordHeader) error {
	for _, h := range headers {
		if !isDelayHeader(h.Key) {
			continue
		}
		now := time.Now().Truncate(time.Millisecond)
		end := time.UnixMilli(topology.DelayEnd(h.Key, h.Value, now.UnixMilli()) - 1) // without its rounding
		if err := p.CheckRetained(t, end.Sub(now)); err != nil {
			return fmt.Errorf("header %s: %w", h.Key, err)
		}
	}
	return nil
}

// checkEncodedHeader is checkDelayHeaders for one header of a client's batch.
func (p *Producer) checkEncodedHeader(ctx context.Context, req *request, name, value []byte) error {
	if !isDelayHeader(string(name)) {
		return nil
	}
	headers := []recordbatch.RecordHeader{{Key: string(name), Value: value}}
	err := p.checkDelayHeaders(&req.topic, headers)
	if err == nil {
		return nil
	}
	if ensureTopic(ctx, p.cfg.Topics, &req.topic, true) != nil { // this broker may not have known the topic yet
		return err
	}
	return p.checkDelayHeaders(&req.topic, headers)
}

func isDelayHeader(name string) bool {
	return name == topology.HeaderDelay || name == topology.HeaderDeliverAt
}

// CheckRetained returns an error unless t keeps a record until a delay has passed.
func (p *Producer) CheckRetained(t *topology.Topic, delay time.Duration) error {
	config := p.cfg.Topics.EffectiveConfig(*t)
	ms := config.RetentionMS
	switch expires := config.Deletes() && ms != nil && *ms > 0; {
	case config.RetainsUnsettled():
		if delay > maxRetainedDelay {
			return fmt.Errorf("%s from now; the limit is %s", units.FormatDuration(delay.Round(time.Second)), units.FormatDuration(maxRetainedDelay))
		}
	case expires && delay.Milliseconds() >= *ms:
		return fmt.Errorf("%s from now, but topic %s keeps records for %s; raise its retentionMs, or set retainUnsettled",
			units.FormatDuration(delay.Round(time.Second)), t.Name, units.FormatDuration(time.Duration(*ms)*time.Millisecond))
	}
	return nil
}
