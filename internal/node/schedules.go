package node

import (
	"context"

	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/schedules"
)

func (n *node) makeSchedules(jobs schedules.Queues) {
	n.schedules = schedules.New(schedules.Config{
		Config: n.statelogConfig("schedules"),
		Topics: n.catalogue, Sealer: n.producer.Sealer(n.catalogue.DefaultPartitions), Writer: n.outbox.Writer(),
		Queues: jobs, Authorize: n.authorizeTick, Registerer: n.registry,
	})
	n.handleCalls(n.schedules.Calls())
}

func (n *node) authorizeTick(creator core.PushOwner, topic string, size int) error {
	if !n.cfg.Auth.Enabled() {
		return nil
	}
	return n.acls.AuthorizeTick(creator, topic, size)
}

func (t *importTarget) ImportSchedules(ctx context.Context, list []core.Schedule) error {
	return t.n.schedules.Import(ctx, list)
}
