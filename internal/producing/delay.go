package producing

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/google/uuid"
	"github.com/skeinmq/skein/internal/base/units"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/recordbatch"
	"github.com/skeinmq/skein/internal/core/topology"
)

// maxRetainedDelay limits the delays that retention waits for. A mistaken unit would otherwise keep a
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
	if err := p.checkKept(ctx, &req.topic, *req.in.Delay); err != nil {
		return core.Invalid("delay or deliverAt: %w", err)
	}
	return nil
}

// checkRecordDelays is checkDelay for the headers of the decoded records. It exempts those that the
// broker writes, because a dead letter may keep its record's headers.
func (p *Producer) checkRecordDelays(ctx context.Context, req *request) error {
	if req.slack > 0 {
		return nil
	}
	for i := range req.records {
		if err := p.checkDelayHeaders(ctx, &req.topic, req.records[i].Headers); err != nil {
			return core.Invalid("record %d: %w", i, err)
		}
	}
	return nil
}

func (p *Producer) checkDelayHeaders(ctx context.Context, t *topology.Topic, headers []recordbatch.RecordHeader) error {
	for _, h := range headers {
		if !isDelayHeader(h.Key) {
			continue
		}
		now := time.Now().Truncate(time.Millisecond)
		end := time.UnixMilli(topology.DelayEnd(h.Key, h.Value, now.UnixMilli()) - 1) // without its rounding
		if err := p.checkKept(ctx, t, end.Sub(now)); err != nil {
			return fmt.Errorf("header %s: %w", h.Key, err)
		}
	}
	return nil
}

// checkEncodedHeader is checkDelayHeaders for one header of a client's batch. It also checks the header's
// syntax, which the transport cannot see.
func (p *Producer) checkEncodedHeader(ctx context.Context, req *request, name, value []byte) error {
	if err := topology.CheckDelayHeader(string(name), value); err != nil {
		return fmt.Errorf("header %s: %w", name, err)
	}
	if !isDelayHeader(string(name)) {
		return nil
	}
	headers := []recordbatch.RecordHeader{{Key: string(name), Value: value}}
	err := p.checkDelayHeaders(ctx, &req.topic, headers)
	if err == nil {
		return nil
	}
	if ensureTopic(ctx, p.cfg.Topics, &req.topic, true) != nil { // this broker may not have known the topic yet
		return err
	}
	return p.checkDelayHeaders(ctx, &req.topic, headers)
}

// checkKafkaHeader rejects a delay header that queues would ignore. Unlike HTTP, Kafka's protocol takes a
// delay without a unit as milliseconds, and the time 0 as no delay.
func checkKafkaHeader(name, value []byte) error {
	switch string(name) {
	case topology.HeaderDelay:
		if _, err := units.ParseDurationOrMillis(string(value)); err == nil {
			return nil
		}
	case topology.HeaderDeliverAt:
		if string(value) == "0" {
			return nil
		}
	}
	if err := topology.CheckDelayHeader(string(name), value); err != nil {
		return fmt.Errorf("%w: header %s: %v", recordbatch.ErrNotAllowed, name, err)
	}
	return nil
}

func isDelayHeader(name string) bool {
	return name == topology.HeaderDelay || name == topology.HeaderDeliverAt
}

// checkKept is CheckRetained for a job of any queue of t. It asks for the queues only if the delay needs them.
func (p *Producer) checkKept(ctx context.Context, t *topology.Topic, delay time.Duration) error {
	err := p.CheckRetained(t, delay, t.Config.RetainsUnsettled())
	dependsOnQueues := t.ID != uuid.Nil && t.Config.RetainUnsettled == nil && p.cfg.JobRetention != nil
	if err == nil || !dependsOnQueues {
		return err
	}
	report, failure := p.cfg.JobRetention(ctx, new(*t))
	// A rejection is final for the client, so it needs the word of every leader that there is no queue.
	isUnknown := failure != nil || report.UnreportedPartitions > 0
	return p.CheckRetained(t, delay, report.RetainUnsettled || isUnknown)
}

// CheckRetained returns an error unless t keeps a job until a delay has passed.
func (p *Producer) CheckRetained(t *topology.Topic, delay time.Duration, retentionWaits bool) error {
	config := p.cfg.Topics.EffectiveConfig(*t)
	ms := config.RetentionMS
	expires := config.Deletes() && ms != nil && *ms > 0
	switch {
	case retentionWaits && delay > maxRetainedDelay:
		return fmt.Errorf("%s from now; the limit is %s", units.FormatDuration(delay.Round(time.Second)), units.FormatDuration(maxRetainedDelay))
	case retentionWaits, !expires, delay.Milliseconds() < *ms:
		return nil
	}
	remedy := "create its queue first, raise its retentionMs, or set retainUnsettled"
	if config.ExpiresUnsettled() {
		remedy = "raise its retentionMs, or remove retainUnsettled=false"
	}
	return fmt.Errorf("%s from now, but topic %s keeps records for %s; %s",
		units.FormatDuration(delay.Round(time.Second)), t.Name, units.FormatDuration(time.Duration(*ms)*time.Millisecond), remedy)
}
