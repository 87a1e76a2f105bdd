package apply

import (
	"context"
	"fmt"

	"github.com/skeinmq/skein/internal/cli/topics"
	"github.com/skeinmq/skein/internal/cli/yamlfile"
)

type topic struct {
	entry
	definition topics.Definition
}

func (cfg *config) parseTopic(m *yamlfile.Mapping) {
	definition := topics.ParseEntry(m)
	cfg.topics = append(cfg.topics, topic{cfg.define(m, kindTopic, definition.Name()), definition})
}

func (p *planner) planTopic(ctx context.Context, t topic) error {
	planned, err := t.definition.Plan(ctx, p.client, p.unattended)
	if err != nil {
		return err
	}
	planned.WarnOfDifferences(p.warn)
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
