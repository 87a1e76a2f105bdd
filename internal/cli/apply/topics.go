package apply

import (
	"context"
	"fmt"

	"github.com/skeinmq/skein/internal/cli/topics"
	"github.com/skeinmq/skein/internal/core/topology"
)

type topic struct {
	entry
	definition topics.Definition
}

func (cfg *config) parseTopic(m *mapping) {
	name := m.required("name")
	m.check("name", topology.CheckTopicName(name, false))
	partitions := 0
	if m.has("partitions") {
		partitions = parsed(m, "partitions", parseCount)
	}
	definition, err := topics.Define(name, partitions)
	m.check("partitions", err)
	m.each("config", func(settings *mapping, key string) {
		value := *settings.get(key)
		value.Value = withoutExponent(value.Value)
		settings.check(key, definition.Set(key, value))
	})
	cfg.topics = append(cfg.topics, topic{cfg.define(m, kindTopic, name), definition})
}

func (p *planner) planTopic(ctx context.Context, t topic) error {
	planned, err := t.definition.Plan(ctx, p.client, true)
	if err != nil {
		return err
	}
	if planned.Partitions != 0 {
		p.warn(fmt.Sprintf("adding partitions to %s moves most keys, so new records can overtake older ones of the same key", t.object))
	}
	p.topicChanges = append(p.topicChanges, planned)
	c := change{object: t.object, Action: planned.Action, Topic: &planned}
	p.add(c, func(ctx context.Context) error { return planned.Apply(ctx, p.client) })
	return nil
}

// requireTopic fails for a topic that neither the cluster nor the files have, which is probably misspelled.
func (p *planner) requireTopic(ctx context.Context, name string) (exists bool, _ error) {
	_, _, err := p.client.Topic(ctx, name)
	switch {
	case !isNotFound(err):
		return err == nil, err
	case p.cfg.defines(kindTopic, name):
		return false, nil
	}
	return false, fmt.Errorf(`topic %s does not exist; add it under "topics"`, name)
}
