package node

import (
	"context"

	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/metadata/admin"
)

func (n *node) makeProduceWarnings() {
	n.produceWarnings = admin.NewProduceWarnings(admin.ProduceWarningsConfig{
		Lookup: n.catalogue.Lookup, Members: n.members, Peers: cluster{n}, FeatureLevel: n.featureLevel,
		Logger: n.component("producing"),
	})
	n.handleCalls(n.produceWarnings.Calls())
}

// warnedMetadata adds a topic's produce warning to its description.
type warnedMetadata struct {
	core.Metadata
	warnings *admin.ProduceWarnings
}

func (m warnedMetadata) DescribeTopic(ctx context.Context, c core.Caller, name string) (core.TopicInfo, error) {
	info, err := m.Metadata.DescribeTopic(ctx, c, name)
	if err == nil {
		info.ProduceWarning = m.warnings.Latest(info.ID)
	}
	return info, err
}
