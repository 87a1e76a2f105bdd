package node

import (
	"context"
	"time"

	"github.com/skeinmq/skein/internal/base/wait"
)

// warnAboutStoredRules names the topics whose Kafka configs apply from this start on, because the
// cluster stored them at a feature level that ignored them. They may reject writes that passed before.
func (n *services) warnAboutStoredRules(ctx context.Context) error {
	if n.ignoredKafkaConfigs {
		n.logStoredRules(ctx)
	}
	<-ctx.Done()
	return nil
}

func (n *services) logStoredRules(ctx context.Context) {
	for n.catalogue.CatchUp(ctx) != nil {
		if !wait.Sleep(ctx, time.Second) {
			return
		}
	}
	for _, t := range n.catalogue.List() {
		if configs := t.Config.StoredRules(); len(configs) > 0 {
			n.log.Warn().Str("topic", t.Name).Strs("configs", configs).Msg("stored topic configs start to apply")
		}
	}
}
