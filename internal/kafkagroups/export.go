package kafkagroups

import (
	"context"

	"github.com/google/uuid"
	"github.com/skeinmq/skein/internal/kafkagroups/classic"
	"github.com/skeinmq/skein/internal/manifest"
)

// ExportOffsets yields the committed offsets of the groups that this broker coordinates, without their
// topic's name. It fails instead of leaving any out.
func (co *Coordinator) ExportOffsets(ctx context.Context, yield func(group string, topic uuid.UUID, o manifest.Offset)) error {
	for _, s := range co.logs.Shards() {
		for after := ""; s.IsLeader(); {
			views, err := query(ctx, s, func(m *classic.Machine, reply classic.Reply[[]classic.View]) { m.ViewsAfter(after, reply) })
			if err != nil {
				return err
			}
			if len(views) == 0 {
				break
			}
			for _, v := range views {
				for _, o := range v.Offsets {
					if o.Offset >= 0 { // clients commit -1 to clear an offset
						yield(v.Name, o.TopicID, manifest.Offset{Partition: o.Index, Offset: o.Offset, Metadata: string(o.Metadata)})
					}
				}
			}
			after = views[len(views)-1].Name
		}
	}
	return nil
}
