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
	"github.com/skeinmq/skein/internal/cli/command"
	"github.com/skeinmq/skein/internal/cli/queues"
	"github.com/skeinmq/skein/internal/cli/yamlfile"
	"github.com/skeinmq/skein/internal/core/preview"
	"github.com/skeinmq/skein/internal/core/topology"
)

type queue struct {
	entry
	topics   []string
	settings map[string]any // by API field; nil restores the default
}

// noneIfEmpty lists the settings for which the API, and so "queues config --json", spells none as "".
var noneIfEmpty = []string{"deadLetterTopic", "maxRate", "push"}

func (cfg *config) parseQueue(m *yamlfile.Mapping) {
	name := m.Required("name")
	m.Check("name", topology.CheckName("queue", name))
	q := queue{entry: cfg.define(m, kindQueue, name), settings: map[string]any{}}
	if !m.AcceptNoEntries("topics") {
		q.topics = m.List("topics")
	}
	for _, topic := range q.topics {
		m.Check("topics", topology.CheckTopicName(topic, false))
	}
	if m.Get("filter") != nil {
		q.settings["filter"] = parseFilter(m)
	}
	for _, key := range slices.Sorted(slices.Values(queues.SettingFields())) {
		if slices.Contains(noneIfEmpty, key) && m.AcceptEmptyText(key, "none") {
			q.settings[key] = ""
			continue
		}
		text, isGiven := m.Setting(key)
		switch {
		case !isGiven:
		case text == yamlfile.Default:
			q.settings[key] = nil
		case key == "maxDeliveries", key == "maxLeased", key == "maxPerKey": // a generator may write 30.0
			q.settings[key] = yamlfile.Parsed(m, key, yamlfile.ParseCount)
		default:
			q.settings[key] = yamlfile.Parsed(m, key, func(text string) (any, error) { return topology.ParseQueueSetting(key, text) })
		}
	}
	cfg.queues = append(cfg.queues, q)
}

// parseFilter does not take a single word for the name of a header. If the word means something else,
// such as false, the queue would skip every record.
func parseFilter(m *yamlfile.Mapping) []string {
	headers := m.List("filter")
	word := m.Get("filter").Value // "" for a list
	switch {
	case len(headers) == 0 || word == "" || strings.Contains(word, "="):
		return headers
	case word != yamlfile.Default && word != "none":
		m.Check("filter", fmt.Errorf("write [%.60s] to require a header of that name, or [] for no filter", word))
	}
	return []string{}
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
	wanted, err := q.settingsOver(current.Queue)
	if err != nil {
		return err
	}
	endsDeadLetters := !isNew && wanted.DeadLetterTopic == "" && current.DeadLetterTopic != ""
	if endsDeadLetters && p.unattended {
		p.warn(fmt.Sprintf("%s keeps its dead-letter topic %s, because it would otherwise drop dead jobs; "+
			"write that topic in the file, or remove it with 'broker queues config'", q.object, current.DeadLetterTopic))
		wanted.DeadLetterTopic = current.DeadLetterTopic
		q.settings = maps.Clone(q.settings)
		delete(q.settings, "deadLetterTopic")
	} else if endsDeadLetters {
		p.questions = append(p.questions, fmt.Sprintf("Queue %s would drop its dead jobs from now on. Apply?", command.PrintableID(q.Name)))
	}
	if !isNew && wanted.Ordering != current.Ordering {
		wanted.Ordering, err = p.planOrdering(ctx, &q, current.Ordering, wanted.Ordering)
		if err != nil {
			return err
		}
	}
	details, err := compareSettings(current.Queue, wanted)
	if err != nil {
		return err
	}
	for _, name := range without(current.Topics, q.topics) {
		if len(q.topics) > 0 {
			p.warn(fmt.Sprintf("%s also has the topic %s; to remove it, use 'broker queues config --topic'", q.object, name))
		}
	}
	added := without(q.topics, current.Topics)
	if err := p.checkAgainstPlan(q, current.Queue, wanted, added, isNew); err != nil {
		return err
	}
	existingTopics := slices.Clone(current.Topics)
	for _, name := range added {
		exists, err := p.requireTopic(ctx, name)
		if err != nil {
			return err
		}
		if exists {
			existingTopics = append(existingTopics, name)
			p.warnOfReleasedRecords(ctx, q, wanted, name)
		}
		details = append(details, "+ topic "+name)
	}

	if !isNew {
		warning := preview.DeadLetterTopicChange(ctx, command.PreviewSource{Client: p.client}, current.Queue, wanted.DeadLetterTopic)
		if warning != "" {
			p.warn(fmt.Sprintf("%s: %s", q.object, warning))
		}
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
	body["dryRun"] = true // the broker checks permissions, webhooks and the name
	_, err = p.client.Call(ctx, method, apiclient.QueuePath(q.Name), body, nil)
	return err
}

// planOrdering returns the ordering that an existing queue will have, and adapts q to that. Replacing one
// that somebody has chosen needs a confirmation, because the file may be older than that choice.
func (p *planner) planOrdering(ctx context.Context, q *queue, current, wanted string) (string, error) {
	body := maps.Clone(q.settings)
	body["dryRun"] = true
	_, err := p.client.Call(ctx, http.MethodPatch, apiclient.QueuePath(q.Name), body, nil)
	hasJobs := apiclient.ReasonOf(err) == topology.ReasonQueueInUse // the broker checks the choice first
	isChosen := apiclient.StatusOf(err) == http.StatusConflict && !hasJobs
	if !isChosen {
		return wanted, err
	}

	q.settings = maps.Clone(q.settings)
	if p.unattended {
		p.warn(fmt.Sprintf("%s keeps its ordering %s, because that may be a later decision; "+
			"write that ordering in the file, or change it with 'broker queues config'", q.object, current))
		delete(q.settings, "ordering")
		return current, nil
	}
	p.questions = append(p.questions, fmt.Sprintf("Queue %s would change its ordering from %s to %s. Apply?", command.PrintableID(q.Name), current, wanted))
	q.settings["force"] = true
	return wanted, nil
}

func (p *planner) writeQueue(ctx context.Context, method string, q queue, addedTopics []string) error {
	body := maps.Clone(q.settings)
	if len(addedTopics) > 0 {
		// A worker may have created the queue, or added a topic, since the plan was made.
		_, _, err := p.client.Queue(ctx, q.Name)
		switch {
		case isNotFound(err):
			body["topics"] = addedTopics
		case err != nil:
			return err
		default:
			method = http.MethodPatch
			body["addTopics"] = addedTopics
		}
	}
	_, err := p.client.Call(ctx, method, apiclient.QueuePath(q.Name), body, nil)
	return err
}

// warnOfReleasedRecords applies to a topic that keeps all its records because it has retainUnsettled
// and no queue. A first queue that skips records lets retention delete them.
func (p *planner) warnOfReleasedRecords(ctx context.Context, q queue, wanted topology.QueueSettings, topic string) {
	skipsRecords := wanted.From != topology.SeekEarliest || len(wanted.Filter) > 0
	if !skipsRecords {
		return
	}
	held, _, err := p.client.TopicRetention(ctx, topic)
	if err != nil || !held.RetainUnsettled || len(held.Queues) > 0 {
		return // the caller need not be allowed to see this
	}
	amount := "up to " + command.FormatBytes(held.Bytes)
	switch {
	case held.UnreportedPartitions > 0:
		amount = "an unknown amount"
	case held.Bytes == 0:
		return
	}
	p.warn(fmt.Sprintf("topic %s has kept its records for its first queue; retention can then delete those that %s skips (%s)",
		topic, q.object, amount))
}

// settingsOver validates and returns the settings that q would give to a queue.
func (q queue) settingsOver(current topology.Queue) (topology.QueueSettings, error) {
	patch, err := json.Marshal(q.settings)
	if err != nil {
		return topology.QueueSettings{}, err
	}
	return current.Patched(patch, topology.DefaultQueueSettings(q.Name, current.Kafka))
}

// compareSettings returns the settings that differ, or an error if one of them is fixed.
func compareSettings(current topology.Queue, wanted topology.QueueSettings) (details differences, _ error) {
	before := settingTexts(current.QueueSettings)
	after := settingTexts(wanted)
	var fixed differences
	for _, key := range []string{"delays", "filter"} {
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
