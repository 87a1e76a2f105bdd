package node

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/skeinmq/skein/internal/archive/objectstore"
	"github.com/skeinmq/skein/internal/base/wait"
)

const storeCheckTimeout = 20 * time.Second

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

// checkObjectStore reports what is wrong with the store until a check succeeds. The broker serves
// meanwhile: a restart during an outage of the bucket, or after its keys were revoked, must not take
// replicas away.
func (n *node) checkObjectStore(ctx context.Context) error {
	defer func() { <-ctx.Done() }()
	if n.objects == nil {
		return nil
	}
	passed := prometheus.NewGauge(prometheus.GaugeOpts{
		Name: "skein_object_store_check_passed",
		Help: "1 once this broker has written, listed, read and deleted an object in the store since it started.",
	})
	n.registry.MustRegister(passed)
	log := n.component("objectstore").With().Str("url", n.cfg.Archive.URL).Logger()
	for delay := time.Second; ; delay = min(2*delay, 30*time.Second) {
		check, cancel := context.WithTimeout(ctx, storeCheckTimeout)
		err := objectstore.Check(check, n.objects, fmt.Sprintf("%d-%s", n.members.Self(), n.run))
		cancel()
		if ctx.Err() != nil {
			return nil
		} else if err == nil {
			passed.Set(1)
			log.Info().Msg("object store is usable")
			return nil
		}
		if errors.Is(err, objectstore.ErrCannotDelete) {
			log.Error().Err(err).Msg("object store rejects deletions; backups and tiering work, but nothing expires")
		} else {
			log.Error().Err(err).Msg("object store is unusable; backups and tiering are stalled")
		}
		if !wait.Sleep(ctx, delay) {
			return nil
		}
	}
}
