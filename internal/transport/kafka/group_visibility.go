package kafka

import (
	"slices"

	"github.com/skeinmq/skein/internal/core"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// withoutHiddenTopics returns a consumer's subscription and assignment without the topics that the
// caller may not describe. If it removes any, it also drops the user data, in which assignors repeat
// topic names. Other protocol types are opaque.
func (c *call) withoutHiddenTopics(protocolType string, m core.KafkaMember) (metadata, assignment []byte) {
	if c.cfg.Guard == nil || protocolType != "consumer" {
		return m.Metadata, m.Assignment
	}
	removed := false
	hidden := func(topic string) bool {
		hide := !c.cfg.Guard.Authorizer.Permits(c.caller, core.OpDescribe, core.ResourceTopic, topic)
		removed = removed || hide
		return hide
	}
	// Some clients declare a version whose fields they omit. A failed read keeps the earlier fields.
	sub, assigned := kmsg.NewConsumerMemberMetadata(), kmsg.NewConsumerMemberAssignment()
	_, _ = sub.ReadFrom(m.Metadata), assigned.ReadFrom(m.Assignment)
	sub.Topics = slices.DeleteFunc(sub.Topics, hidden)
	sub.OwnedPartitions = slices.DeleteFunc(sub.OwnedPartitions, func(t kmsg.ConsumerMemberMetadataOwnedPartition) bool { return hidden(t.Topic) })
	assigned.Topics = slices.DeleteFunc(assigned.Topics, func(t kmsg.ConsumerMemberAssignmentTopic) bool { return hidden(t.Topic) })
	if !removed {
		return m.Metadata, m.Assignment
	}
	sub.UserData, assigned.UserData = nil, nil
	return sub.AppendTo(nil), assigned.AppendTo(nil)
}
