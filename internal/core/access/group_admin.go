package access

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
)

type groupAdmin struct {
	g      *Guard
	next   core.GroupAdmin
	topics core.Fetcher
}

func (w groupAdmin) ListGroups(ctx context.Context, c core.Caller, topic string) ([]topology.GroupSummary, error) {
	gr, err := w.g.requireList(c, core.ResourceGroup)
	if err != nil {
		return nil, err
	}
	if topic != "" && gr.hidesTopic(topic) {
		return nil, nil
	}
	list, err := w.next.ListGroups(ctx, c, topic)
	list = without(list, func(s topology.GroupSummary) bool { return !gr.on(core.ResourceGroup, s.Name).has(core.OpDescribe) })
	for i := range list {
		s := &list[i]
		if !slices.ContainsFunc(s.Topics, gr.hidesTopic) {
			continue
		}
		caughtUp := s.Lag == 0
		s.LagUnknown = true
		s.Topics, s.Lag = without(s.Topics, gr.hidesTopic), 0
		if caughtUp || s.Incomplete || len(s.Topics) == 0 {
			continue // a description queries every broker
		}
		if err := ctx.Err(); err != nil {
			return nil, err
		}
		visible, failure := w.DescribeGroup(ctx, c, s.Name)
		s.Incomplete = failure != nil && !errors.Is(failure, topology.ErrUnknownGroup) // a group that is gone has no lag
		for _, p := range visible.Partitions {
			s.Lag += p.Lag
		}
	}
	return list, err
}

func (w groupAdmin) DescribeGroup(ctx context.Context, c core.Caller, group string) (topology.GroupDetail, error) {
	gr, err := w.g.require(c, core.OpDescribe, core.ResourceGroup, group)
	if err != nil {
		return topology.GroupDetail{}, err
	}
	d, err := w.next.DescribeGroup(ctx, c, group)
	isHidden := func(p topology.GroupPartition) bool { return gr.hidesTopic(p.Topic) }
	d.OmitsTopics = slices.ContainsFunc(d.Partitions, isHidden)
	d.Partitions = without(d.Partitions, isHidden)
	owned := map[string]int{}
	for _, p := range d.Partitions {
		owned[p.Owner]++
	}
	d.Members = slices.Clone(d.Members)
	for i, m := range d.Members {
		d.OmitsTopics = d.OmitsTopics || slices.ContainsFunc(m.Topics, gr.hidesTopic)
		d.Members[i].Topics, d.Members[i].Partitions = without(m.Topics, gr.hidesTopic), owned[m.ID]
	}
	return d, err
}

func (w groupAdmin) SeekGroup(ctx context.Context, c core.Caller, group string, r topology.SeekRequest) ([]topology.PositionChange, error) {
	if err := w.g.authorizeConsume(c, group, r.Topic); err != nil {
		return nil, err
	}
	res, err := w.next.SeekGroup(ctx, c, group, r)
	if !r.DryRun {
		w.g.audit.changed(c, "seek-group", group, r, err)
	}
	return res, err
}

func (w groupAdmin) DeleteGroup(ctx context.Context, c core.Caller, group string) error {
	return w.g.delete(c, "delete-group", core.ResourceGroup, group, func() error { return w.next.DeleteGroup(ctx, c, group) })
}

// DeleteGroupTopic needs the permissions of Kafka's OffsetDelete.
func (w groupAdmin) DeleteGroupTopic(ctx context.Context, c core.Caller, group, topic string) error {
	if err := w.g.Authorize(c, core.OpDelete, core.ResourceGroup, group); err != nil {
		return err
	}
	if err := w.g.authorizeRead(c, topic); err != nil {
		return err
	}
	err := w.next.DeleteGroupTopic(ctx, c, group, topic)
	w.g.audit.changed(c, "delete-offsets", group, map[string]any{"topic": topic}, err)
	return err
}

func (w groupAdmin) GroupSettings(ctx context.Context, c core.Caller, group string) (topology.GroupSettings, error) {
	if err := w.g.Authorize(c, core.OpDescribe, core.ResourceGroup, group); err != nil {
		return topology.GroupSettings{}, err
	}
	return w.next.GroupSettings(ctx, c, group)
}

func (w groupAdmin) UpdateGroup(ctx context.Context, c core.Caller, group string, patch []byte) (topology.GroupSettings, error) {
	if err := w.authorizePatch(ctx, c, group, patch); err != nil {
		return topology.GroupSettings{}, err
	}
	res, err := w.next.UpdateGroup(ctx, c, group, patch)
	w.g.audit.changed(c, "update-group", group, res, err)
	return res, err
}

// authorizePatch checks a change of settings. The broker writes dead letters on its own authority,
// so a caller who chooses their topic must be permitted to copy the group's records there. The
// default topic and topology.DeadLetterCycleTopic are the broker's choice and need no permission.
func (w groupAdmin) authorizePatch(ctx context.Context, c core.Caller, group string, patch []byte) error {
	if err := w.g.Authorize(c, core.OpAlter, core.ResourceGroup, group); err != nil {
		return err
	}
	var change topology.GroupSettingsChange
	if err := change.Patch(patch); err != nil || change.DeadLetterTopic == nil {
		return err
	}
	if err := w.g.authorizeDeadLetters(ctx, c, w.topics, group, *change.DeadLetterTopic); err != nil {
		return err
	}
	d, err := w.next.DescribeGroup(ctx, c, group)
	if err != nil && !errors.Is(err, topology.ErrUnknownGroup) {
		return err
	}
	if d.Incomplete {
		return fmt.Errorf("%w: cannot tell which topics group %q reads", topology.ErrUnavailable, group)
	}
	if d.Kafka != nil {
		// It has no settings. Its members can assign themselves any topic, so a denial below would
		// reveal which exist.
		return fmt.Errorf("%w: %q is a Kafka consumer group, which does not support settings", topology.ErrConflict, group)
	}
	var sources []string
	for _, p := range d.Partitions {
		sources = append(sources, p.Topic)
	}
	for _, m := range d.Members {
		sources = append(sources, m.Topics...)
	}
	if err := w.g.authorizeSources(c, group, sources); err != nil {
		return err
	}
	return w.g.requireOwnDeadLetters(c, group, *change.DeadLetterTopic, sources)
}

// authorizeDeadLetters checks that the caller may write to target, and create it if it is missing. A target
// without its own retention gets an unlimited one, which needs alter-configs on another user's topic.
func (g *Guard) authorizeDeadLetters(ctx context.Context, c core.Caller, topics core.Fetcher, group, target string) error {
	if err := g.Authorize(c, core.OpWrite, core.ResourceTopic, target); err != nil {
		return err
	}
	t, err := topics.FindTopic(ctx, c, target)
	if errors.Is(err, topology.ErrUnknownTopic) {
		return g.Authorize(c, core.OpCreate, core.ResourceTopic, target)
	}
	isCreator := t.Creator != "" && t.Creator == c.Principal
	isDefault := !isCustomDeadLetterTopic(group, target)
	if err != nil || isCreator || isDefault || t.Config.RetentionMS != nil {
		return err
	}
	err = g.Authorize(c, core.OpAlterConfigs, core.ResourceTopic, target)
	if err != nil {
		return fmt.Errorf("%w; a dead-letter topic without its own retention would stop expiring, so give it one first", err)
	}
	return nil
}

// authorizeSources checks that the caller may read all the topics of a group.
func (g *Guard) authorizeSources(c core.Caller, group string, sources []string) error {
	for _, topic := range sources {
		if !g.Permits(c, core.OpRead, core.ResourceTopic, topic) {
			return g.deny(c, core.OpRead, "every topic of group", group) // the topic may be hidden
		}
	}
	return nil
}

func (w groupAdmin) Redeliver(ctx context.Context, c core.Caller, group string, r topology.RedeliverRequest) error {
	if err := w.g.authorizeConsume(c, group, r.Topic); err != nil {
		return err
	}
	err := w.next.Redeliver(ctx, c, group, r)
	w.g.audit.changed(c, "redeliver", group, r, err)
	return err
}
