package topics

import (
	"context"

	"github.com/skeinmq/skein/internal/core/topology"
)

// ListLed returns the topics whose names this broker leads. Unlike List, it includes every change
// that was acknowledged before the call, provided that the broker is still their leader.
func (c *Catalogue) ListLed(ctx context.Context) (list []topology.Topic, _ error) {
	for _, p := range c.view.partitions {
		if _, err := c.cfg.Leadership.Lead(p.token()); err != nil {
			continue
		}
		if err := p.lock(ctx); err != nil {
			return nil, err
		}
		err := c.view.prepare(ctx, p)
		for _, e := range c.index.entriesOf(p.id) {
			if e.State == topology.TopicActive {
				list = append(list, e.Topic)
			}
		}
		if p.unlock(); err != nil {
			return nil, err
		}
	}
	return list, nil
}
