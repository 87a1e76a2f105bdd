package node

import (
	"github.com/skeinmq/skein/internal/replication/scrub"
)

func (n *node) makeScrubber() (err error) {
	if n.cfg.ScrubRate > 0 {
		n.scrubber, err = scrub.New(scrub.Config{
			Store: n.store, KV: n.db, Rate: n.cfg.ScrubRate, Interval: n.cfg.ScrubInterval,
			Logger: n.component("scrub"), Registerer: n.registry,
		})
	}
	return err
}
