package topics

import (
	"context"

	"github.com/skeinmq/skein/internal/core/topology"
)

// AddMargins records runs of offsets without records, indexed by partition (A18). It can be repeated.
func (c *Catalogue) AddMargins(ctx context.Context, t *topology.Topic, margins []topology.Margins) error {
	_, err := c.router.do(ctx, request{Op: opMargin, Name: t.Name, ID: t.ID, Margins: margins})
	return err
}

func (w *writer) addMargins(ctx context.Context, r request) (result, error) {
	return w.changeByID(ctx, r, func(live *topology.Topic) (*topology.Topic, error) {
		t := *live
		if !t.AddMargins(r.Margins) {
			return nil, nil
		}
		return &t, nil
	})
}
