package node

import (
	"context"
	"fmt"

	"github.com/rs/zerolog"
	"github.com/skeinmq/skein/internal/archive/objectstore"
)

// openObjectStore sets n.objects if the broker has an object store. It sends no request.
func (n *node) openObjectStore() (err error) {
	if n.objects == nil && n.cfg.Archive.URL != "" {
		if n.objects, err = objectstore.OpenWithLogger(objectstore.Config(n.cfg.Archive), n.component("objectstore")); err != nil {
			return err
		}
	}
	if n.objects != nil {
		n.objects = objectstore.Instrument(n.objects, n.registry)
	}
	return nil
}

func (n *node) storeLogger() zerolog.Logger {
	return n.component("objectstore").With().Str("url", n.cfg.Archive.URL).Logger()
}

func (n *node) checkObjectStore(ctx context.Context) error {
	if n.objects != nil {
		objectstore.CheckUntilUsable(ctx, n.objects, fmt.Sprintf("%d-%s", n.members.Self(), n.run), n.storeLogger(), n.registry)
	}
	<-ctx.Done()
	return nil
}
