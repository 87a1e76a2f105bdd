package apply

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strings"

	"github.com/skeinmq/skein/internal/apiclient"
	"github.com/skeinmq/skein/internal/cli/queues"
	"github.com/skeinmq/skein/internal/cli/yamlfile"
	"github.com/skeinmq/skein/internal/core/topology"
)

type queue struct {
	entry
	topics   []string
	settings map[string]any // by API field; nil restores the default
}

func (cfg *config) parseQueue(m *yamlfile.Mapping) {
	name := m.Required("name")
	m.Check("name", topology.CheckName("queue", name))
	q := queue{entry: cfg.define(m, kindQueue, name), topics: m.List("topics"), settings: map[string]any{}}
	for _, topic := range q.topics {
		m.Check("topics", topology.CheckTopicName(topic, false))
	}
	if filter := m.Get("filter"); filter != nil {
		q.settings["filter"] = m.List("filter")
		if filter.Value == yamlfile.Default || filter.Value == "none" { // not the names of headers
			q.settings["filter"] = []string{}
		}
	}
	parsers := queues.SettingParsers()
	for _, key := range slices.Sorted(maps.Keys(parsers)) {
		text, isGiven := m.Setting(key)
		switch {
		case !isGiven:
		case text == yamlfile.Default:
			q.settings[key] = nil
		case key == "maxDeliveries", key == "maxLeased", key == "maxPerKey": // a generator may write 30.0
			q.settings[key] = yamlfile.Parsed(m, key, yamlfile.ParseCount)
		default:
			q.settings[key] = yamlfile.Parsed(m, key, parsers[key])
		}
	}
	cfg.queues = append(cfg.queues, q)
}

// planQueue only adds topics. Removing one would drop the queue's progress in it, and a worker that
// still used the topic would add it again and rerun its finished jobs.
func (p *planner) planQueue(ctx context.Context, q queue) error {
	current, _, err := p.client.Queue(ctx, q.Name)
	isNew := isNotFound(err) || current.ConfigOnly
	if err != nil && !isNew {
		return err
	}
	if isNew {
		current.QueueSettings = topology.DefaultQueueSettings(q.Name, current.Kafka)
	}
	details, err := q.compareSettings(current.Queue)
	if err != nil {
		return err
	}
	for _, name := range without(current.Topics, q.topics) {
		if len(q.topics) > 0 {
			p.warn(fmt.Sprintf("%s also has the topic %s; to remove it, use 'broker queues config --topic'", q.object, name))
		}
	}
	added := without(q.topics, current.Topics)
	existingTopics := slices.Clone(current.Topics)
	for _, name := range added {
		exists, err := p.requireTopic(ctx, name)
		if err != nil {
			return err
		}
		if exists {
			existingTopics = append(existingTopics, name)
		}
		details = append(details, "+ topic "+name)
	}

	c := update(q.object, details...)
	method := http.MethodPatch
	if isNew {
		c = creation(q.object)
		method = http.MethodPut
	}
	p.add(c, func(ctx context.Context) error { return p.writeQueue(ctx, method, q, added) })
	if c.Action == actionNone {
		return nil
	}
	body := maps.Clone(q.settings)
	if len(added) > 0 {
		body["topics"] = existingTopics
	}
	return p.validateQueue(ctx, method, q.Name, body)
}

// compareSettings validates the settings that q would give to a queue, and returns those that differ.
func (q queue) compareSettings(current topology.Queue) (details differences, _ error) {
	patch, err := json.Marshal(q.settings)
	if err != nil {
		return nil, err
	}
	wanted, err := current.Patched(patch, topology.DefaultQueueSettings(q.Name, current.Kafka))
	if err != nil {
		return nil, err
	}
	before := settingTexts(current.QueueSettings)
	after := settingTexts(wanted)
	var fixed differences
	for _, key := range []string{"ordering", "delays", "filter"} {
		fixed.compare(key, before[key], after[key])
	}
	if len(fixed) > 0 && len(current.Topics) > 0 {
		return nil, errors.New("these settings are fixed once a queue has a topic: " + strings.Join(fixed, ", "))
	}
	all := maps.Clone(before) // a limit that is not set has no key
	maps.Copy(all, after)
	for _, key := range slices.Sorted(maps.Keys(all)) {
		details.compare(key, cmp.Or(before[key], "none"), cmp.Or(after[key], "none"))
	}
	return details, nil
}

// settingTexts returns the settings in their canonical spelling, by API field.
func settingTexts(settings topology.QueueSettings) map[string]string {
	var fields map[string]json.RawMessage
	encoded, _ := json.Marshal(settings) // plain values always round-trip
	_ = json.Unmarshal(encoded, &fields)
	texts := map[string]string{}
	for key, value := range fields {
		texts[key] = strings.Trim(string(value), `"`)
	}
	return texts
}

// validateQueue has the broker check permissions, webhooks and the name. A broker without dry runs
// rejects the field, and then only the write checks them.
func (p *planner) validateQueue(ctx context.Context, method, name string, body map[string]any) error {
	body["dryRun"] = true
	_, err := p.client.Call(ctx, method, apiclient.QueuePath(name), body, nil)
	if apiclient.StatusOf(err) == http.StatusBadRequest && strings.Contains(err.Error(), `queue setting "dryRun"`) {
		return nil
	}
	return err
}

func (p *planner) writeQueue(ctx context.Context, method string, q queue, addedTopics []string) error {
	body := maps.Clone(q.settings)
	if len(addedTopics) > 0 {
		// The route replaces the topics, and a worker may have added one since the plan was made.
		current, _, err := p.client.Queue(ctx, q.Name)
		switch {
		case err == nil:
			method = http.MethodPatch
		case !isNotFound(err):
			return err
		}
		body["topics"] = slices.Concat(current.Topics, addedTopics)
	}
	_, err := p.client.Call(ctx, method, apiclient.QueuePath(q.Name), body, nil)
	return err
}

// without returns the distinct items that are not among the excluded ones, in their order.
func without[T comparable](items, excluded []T) (rest []T) {
	seen := map[T]bool{}
	for _, item := range excluded {
		seen[item] = true
	}
	for _, item := range items {
		if !seen[item] {
			rest = append(rest, item)
		}
		seen[item] = true
	}
	return rest
}
