package producing

import (
	"context"
	"errors"
	"time"

	"github.com/skeinmq/skein/internal/base/units"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
)

// checkDelay rejects a delay that would outlast its records. A missing topic has the default
// retention, and is not created.
func (p *Producer) checkDelay(ctx context.Context, req *request) error {
	if req.in.Delay == nil {
		return nil
	}
	if err := topology.RequireLevel(p.cfg.FeatureLevel(), topology.Level5, "a delay"); err != nil {
		return err
	}
	if err := ensureTopic(ctx, p.cfg.Topics, &req.topic, true); err != nil && !errors.Is(err, topology.ErrUnknownTopic) {
		return err
	}
	config := p.cfg.Topics.EffectiveConfig(req.topic)
	if ms := config.RetentionMS; config.Deletes() && ms != nil && *ms > 0 && req.in.Delay.Milliseconds() >= *ms {
		return core.Invalid("delay or deliverAt: %s from now, but topic %s keeps records for %s; raise its retentionMs",
			units.FormatDuration(req.in.Delay.Round(time.Second)), req.topic.Name, units.FormatDuration(time.Duration(*ms)*time.Millisecond))
	}
	return nil
}
