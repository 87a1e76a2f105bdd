package access

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
)

// Lasting work goes on after the token that started it has expired, when the caller's groups are unknown.
// Their ACLs therefore do not count for it.
const (
	workSchedule    = "a schedule"
	workPush        = "a push"
	workDeadLetters = "a custom dead-letter topic"
)

func withoutGroups(c core.Caller) core.Caller {
	c.Origin.Groups = core.UserGroups{}
	return c
}

func outlivesToken(denial error, work string) error {
	return fmt.Errorf("%w; %s outlives your token, so the ACLs of your groups do not count for it", denial, work)
}

// requireOwn rejects a permission for lasting work that c has only through its groups.
func (g *Guard) requireOwn(c core.Caller, work string, op core.Operation, resource core.ResourceType, names ...string) error {
	if c.Origin.Groups.IsZero() {
		return nil
	}
	for _, name := range names {
		err := g.Authorize(withoutGroups(c), op, resource, name)
		if errors.Is(err, topology.ErrForbidden) {
			return outlivesToken(err, work)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// isCustomDeadLetterTopic is false for the default topic, which a group can get without any permission.
func isCustomDeadLetterTopic(group, target string) bool {
	return target != "" && target != topology.DefaultGroupSettings(group).DeadLetterTopic
}

// requireOwnDeadLetters checks that c may copy sources to target without its groups.
func (g *Guard) requireOwnDeadLetters(c core.Caller, group, target string, sources []string) error {
	if !isCustomDeadLetterTopic(group, target) {
		return nil
	}
	if err := g.requireOwn(c, workDeadLetters, core.OpWrite, core.ResourceTopic, target); err != nil {
		return err
	}
	return g.requireOwn(c, workDeadLetters, core.OpRead, core.ResourceTopic, sources...)
}

// readThroughGroups returns the topics that c may read only because of its groups.
func (g *Guard) readThroughGroups(c core.Caller, topics []string) []string {
	if c.Origin.Groups.IsZero() {
		return nil
	}
	return slices.DeleteFunc(slices.Clone(topics), func(topic string) bool {
		mayRead := g.Permits(c, core.OpRead, core.ResourceTopic, topic)
		return !mayRead || g.Permits(withoutGroups(c), core.OpRead, core.ResourceTopic, topic)
	})
}

// authorizeAddedTopics rejects a topic that c reads only through its groups, if the request would add it
// to a queue that pushes or has a custom dead-letter topic.
func (g *Guard) authorizeAddedTopics(ctx context.Context, c core.Caller, queues core.Queues, queue string, topics []string) error {
	topics = g.readThroughGroups(c, topics)
	if len(topics) == 0 {
		return nil
	}
	q, err := queues.FindQueue(ctx, c, queue)
	if errors.Is(err, topology.ErrUnknownGroup) {
		return nil
	}
	if err != nil {
		return err
	}
	added := slices.DeleteFunc(topics, func(topic string) bool { return slices.Contains(q.Topics, topic) })
	switch {
	case q.Push != "":
		return g.requireOwn(c, workPush, core.OpRead, core.ResourceTopic, added...)
	case isCustomDeadLetterTopic(queue, q.DeadLetterTopic):
		return g.requireOwn(c, workDeadLetters, core.OpRead, core.ResourceTopic, added...)
	}
	return nil
}
