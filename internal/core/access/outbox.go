package access

import (
	"context"
	"errors"
	"fmt"

	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
)

type outbox struct {
	g         *Guard
	next      core.Outbox
	consumers consumers
}

// Commit needs the permissions of a produce request for each topic, and those of a commit.
func (o outbox) Commit(ctx context.Context, c core.Caller, r *core.OutboxRequest) (core.OutboxResult, error) {
	gr, err := o.g.grantsOf(c)
	if err != nil {
		return core.OutboxResult{}, err
	}
	if len(r.Topics) == 0 && r.ConsumerID == "" && r.Queue == "" { // no ACL would be consulted
		return core.OutboxResult{}, o.g.deny(c, core.OpWrite, core.ResourceTopic, "")
	}
	for _, t := range r.Topics {
		if !gr.on(core.ResourceTopic, t.Topic).has(core.OpWrite) {
			return core.OutboxResult{}, o.g.deny(c, core.OpWrite, core.ResourceTopic, t.Topic)
		}
	}
	if r.Queue != "" {
		if err := o.g.authorizeConsume(c, r.Queue); err != nil {
			return core.OutboxResult{}, err
		}
	}
	checked := *r
	if r.ConsumerID != "" {
		switch err := o.consumers.authorize(ctx, c, core.Consumer{ID: r.ConsumerID}); {
		case errors.Is(err, core.ErrNotRegistered): // it may have expired since the first attempt
			checked.Rejection = fmt.Errorf("%w: %w", topology.ErrConflict, err)
		case err != nil:
			return core.OutboxResult{}, err
		}
	}
	if err := (appender{g: o.g}).admit(ctx, c, gr.quota.ProduceBytesPerSecond, r.BodyBytes, 0); err != nil {
		return core.OutboxResult{}, err
	}
	if o.g.cfg.AutoCreate {
		checked.MayCreate = func(topic string) error { return o.g.Authorize(c, core.OpCreate, core.ResourceTopic, topic) }
	}
	return o.next.Commit(ctx, c, &checked)
}
