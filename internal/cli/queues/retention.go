package queues

import (
	"context"
	"fmt"

	"github.com/skeinmq/skein/internal/apiclient"
)

// maxAdvisedTopics bounds the requests of retentionAdvice.
const maxAdvisedTopics = 10

// retentionAdvice returns a paragraph for each topic that can delete jobs before they have run. It omits
// those that it cannot describe.
func retentionAdvice(ctx context.Context, client *apiclient.Client, topics []string) (advice string) {
	isLimit := func(setting *int64) bool { return setting != nil && *setting > 0 }
	for _, name := range topics[:min(len(topics), maxAdvisedTopics)] {
		topic, _, err := client.Topic(ctx, name)
		config := topic.EffectiveConfig
		limited := isLimit(config.RetentionMS) || isLimit(config.RetentionBytes)
		switch {
		case err != nil || config.RetainsUnsettled():
		case config.Deletes() && limited:
			advice += fmt.Sprintf("\nRetention can delete unfinished jobs. To keep them:\n  broker topics config %s --retain-unsettled\n", name)
		}
	}
	return advice
}
