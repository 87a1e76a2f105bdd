package kafkagroups

import (
	"context"

	"github.com/google/uuid"
	"github.com/skeinmq/skein/internal/consuming/kafkagroups/groupmachine"
	"github.com/skeinmq/skein/internal/core/manifest"
)

// ExportOffsets yields the committed offsets of the groups that this broker coordinates, without their
// topic's name. It fails instead of leaving any out.
func (co *Coordinator) ExportOffsets(ctx context.Context, yield func(group string, topic uuid.UUID, o manifest.Offset)) error {
	return co.eachView(ctx, func(v groupmachine.View) {
		for _, o := range v.Offsets {
			if o.Offset >= 0 { // clients commit -1 to clear an offset
				yield(v.Name, o.TopicID, manifest.Offset{Partition: o.Index, Offset: o.Offset, Metadata: manifest.Metadata(o.Metadata)})
			}
		}
	})
}

// ExportConfigs returns the groups that this broker coordinates and that have a config, without their
// offsets. It fails instead of leaving any out.
func (co *Coordinator) ExportConfigs(ctx context.Context) (groups []manifest.Group, _ error) {
	err := co.eachView(ctx, func(v groupmachine.View) {
		if g := (manifest.Group{Name: v.Name, Kafka: true, KafkaConfig: v.Config}); g.IsConfigured() {
			groups = append(groups, g)
		}
	})
	return groups, err
}

func (co *Coordinator) eachView(ctx context.Context, visit func(groupmachine.View)) error {
	for _, s := range co.logs.Shards() {
		for after := ""; s.IsLeader(); {
			views, err := query(ctx, s, func(m *groupmachine.Machine, reply groupmachine.Reply[[]groupmachine.View]) {
				m.ViewsAfter(after, reply)
			})
			if err != nil {
				return err
			}
			if len(views) == 0 {
				break
			}
			for _, v := range views {
				visit(v)
			}
			after = views[len(views)-1].Name
		}
	}
	return nil
}
