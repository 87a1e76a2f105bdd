package kafkagroups

import (
	"context"

	"github.com/google/uuid"
	"github.com/skeinmq/skein/internal/consuming/kafkagroups/groupmachine"
	"github.com/skeinmq/skein/internal/core/manifest"
	"github.com/skeinmq/skein/internal/interbroker/call"
)

// ExportOffsets yields the committed offsets of the groups that this broker coordinates, without their
// topic's name. It fails instead of leaving any out.
func (co *Coordinator) ExportOffsets(ctx context.Context, yield func(group string, topic uuid.UUID, o manifest.Offset)) error {
	return co.eachView(ctx, (*shard).IsLeader, func(v groupmachine.View) {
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
	err := co.eachView(ctx, (*shard).IsLeader, func(v groupmachine.View) {
		if g := (manifest.Group{Name: v.Name, Kafka: true, KafkaConfig: v.Config}); g.IsConfigured() {
			groups = append(groups, g)
		}
	})
	return groups, err
}

// ScanOffsets yields the groups that this broker coordinates in some ranges, for a link. It fails instead
// of leaving any out.
func (co *Coordinator) ScanOffsets(ctx context.Context, ranges call.Ranges, yield func(manifest.GroupOffsets)) error {
	isWanted := func(s *shard) bool { return ranges.Contains(s.Token()) }
	return co.eachView(ctx, isWanted, func(v groupmachine.View) {
		g := manifest.GroupOffsets{Name: v.Name, Active: len(v.Members) > 0}
		for _, o := range v.Offsets {
			if o.Offset >= 0 {
				g.Topics = append(g.Topics, manifest.TopicOffsets{Topic: o.Topic, Offsets: [][2]int64{{int64(o.Index), int64(o.Offset)}}, Consumed: !o.Imported})
			}
		}
		yield(g)
	})
}

// eachView visits the groups of each shard for as long as isWanted holds for it.
func (co *Coordinator) eachView(ctx context.Context, isWanted func(*shard) bool, visit func(groupmachine.View)) error {
	for _, s := range co.logs.Shards() {
		for after := ""; isWanted(s); {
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
