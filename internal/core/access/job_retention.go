package access

import (
	"context"

	"github.com/skeinmq/skein/internal/core"
)

// Retention names every queue to users who may configure the topic, because another tenant's queue can fill it.
func (w jobs) Retention(ctx context.Context, c core.Caller, topic string) (core.TopicRetention, error) {
	if err := w.g.Authorize(c, core.OpDescribe, core.ResourceTopic, topic); err != nil {
		return core.TopicRetention{}, err
	}
	report, err := w.next.Retention(ctx, c, topic)
	if w.g.Permits(c, core.OpAlterConfigs, core.ResourceTopic, topic) {
		return report, err
	}
	for i, q := range report.Queues {
		if !w.g.Permits(c, core.OpDescribe, core.ResourceGroup, q.Queue) {
			report.Queues[i] = core.QueueRetention{HeldBytes: q.HeldBytes, Job: q.Job}
		}
	}
	return report, err
}
