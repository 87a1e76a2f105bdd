package node

import (
	"context"

	"github.com/skeinmq/skein/internal/metadata/margins"
)

func (n *node) margins() margins.Recorder {
	return margins.Recorder{Catalog: n.catalogue, ReadLog: n.reads.Reader.ReadLog, FeatureLevel: n.featureLevel, Logger: n.component("margins")}
}

func (n *node) recordMargins(ctx context.Context) error { return n.margins().Run(ctx, &n.skipped) }
