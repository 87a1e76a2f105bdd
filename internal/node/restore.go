package node

import (
	"github.com/skeinmq/skein/internal/archive/restore/receiver"
	"github.com/skeinmq/skein/internal/core/access"
)

func (n *node) restoreReceiver() *receiver.Service {
	s := &receiver.Service{
		Catalog: n.imports.metadata, Importer: n.imports.records, Leader: cluster{n}.Leader,
		FeatureLevel: n.featureLevel, MaxBytes: n.cfg.MemoryBudget,
	}
	if n.guard != nil {
		s.Guard = n.guard.Authorizer.(*access.Guard)
	}
	return s
}
