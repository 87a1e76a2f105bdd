package groupadmin

import (
	"context"
	"fmt"
	"slices"

	"github.com/skeinmq/skein/internal/consuming/clusterview"
	"github.com/skeinmq/skein/internal/consuming/offsets"
	"github.com/skeinmq/skein/internal/core/topology"
)

type groupTopic struct {
	Group string `json:"group"`
	Topic string `json:"topic"`
}

// DeleteGroupTopic durably deletes a group's committed offsets and pending retries in one topic.
//
// Errors: topology.ErrConflict while a member subscribes to the topic, topology.ErrUnknownGroup if the
// group has no offsets there, and those of the Appender.
func (ad *Admin) DeleteGroupTopic(ctx context.Context, group, topic string) error {
	errAbsent := fmt.Errorf("%w: %q has no offsets in topic %q", topology.ErrUnknownGroup, group, topic)
	attempt := func() (bool, error) { return ad.deleteTopicOnce(ctx, groupTopic{group, topic}) }
	return ad.retryDelete(ctx, group, topic, errAbsent, attempt)
}

func (ad *Admin) deleteTopicOnce(ctx context.Context, r groupTopic) (found bool, _ error) {
	err := ad.checkLeadersUp()
	if err != nil {
		return false, err
	}
	found, err = ad.handleDeleteTopic(ctx, r)
	if err != nil {
		return false, err
	}
	results := ad.deleteTopic.AtEach(ctx, ad.cfg.Cluster.Peers.Live(), r)
	for _, result := range results {
		found = found || result.Value
	}
	return found, clusterview.Outcome(results)
}

// handleDeleteTopic is DeleteGroupTopic for the partitions that this broker leads.
func (ad *Admin) handleDeleteTopic(ctx context.Context, r groupTopic) (found bool, _ error) {
	defer ad.expireRemoteGroups()
	store := ad.cfg.Store
	stored, err := store.List(ctx, r.Group)
	if err != nil {
		return false, err
	}
	stored = slices.DeleteFunc(stored, func(p offsets.GroupOffset) bool { return p.Topic.Name != r.Topic })
	for _, p := range stored {
		_, err := store.Load(store.Topic(*p.Topic), p.Partition)
		if err != nil {
			return false, err
		}
	}
	var logs []*offsets.Log
	deleted := ad.cfg.Members.WhileUnsubscribed(r.Group, r.Topic, func() {
		for _, p := range stored {
			logs = append(logs, store.Set(store.Topic(*p.Topic), p.Partition, r.Group, offsets.Change{Deleted: true}))
		}
	})
	if !deleted {
		return false, fmt.Errorf("%w: group %q has members that subscribe to topic %q", topology.ErrConflict, r.Group, r.Topic)
	}
	return len(logs) > 0, store.Flush(ctx, logs)
}
