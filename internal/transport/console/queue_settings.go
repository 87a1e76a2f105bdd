package console

import (
	"cmp"
	"encoding/json"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/preview"
	"github.com/skeinmq/skein/internal/core/topology"
)

// queueField is a queue setting in a form.
type queueField struct {
	Name, Label, Hint string
	Value             string // the queue's
	State             editable
	// Empty says what an empty value means. Otherwise the field is required.
	Empty    string
	isNumber bool
}

func queueFields(s *topology.QueueSettings) []queueField {
	optional := func(n int) string {
		if n == 0 {
			return ""
		}
		return strconv.Itoa(n)
	}
	fields := []queueField{
		{Name: "maxDeliveries", Label: "Maximum deliveries", Value: optional(s.MaxDeliveries), Empty: "Unlimited", isNumber: true,
			Hint: "A job that fails this often is dead."},
		{Name: "retryDelay", Label: "First retry delay", Value: s.RetryDelay.String(), Hint: "It doubles with each delivery."},
		{Name: "retryDelayMax", Label: "Longest retry delay", Value: s.RetryDelayMax.String(), Hint: "For example 30s, 5m or 1h."},
		{Name: "maxRate", Label: "Rate limit", Value: s.MaxRate.String(), Empty: "No limit",
			Hint: "Deliveries of the whole queue, such as 10/s or 100/1m."},
		{Name: "maxPerKey", Label: "Leased jobs per key", Value: optional(s.MaxPerKey), Empty: "No limit", isNumber: true,
			Hint: "Keeps one tenant from taking every worker."},
		{Name: "maxLeased", Label: "Leased jobs per partition", Value: strconv.Itoa(s.MaxLeased),
			Hint: "Further jobs wait until one finishes."},
		{Name: "lease", Label: "Lease", Value: s.Lease.String(), Hint: "How long the jobs of a crashed worker wait for another."},
		{Name: "deadLetterTopic", Label: "Dead-letter topic", Value: s.DeadLetterTopic, Empty: "None: dead jobs are dropped",
			Hint: "Keeps dead jobs until you retry or discard them."},
	}
	if s.KeepsKeyOrder() { // a key has one leased job, so a cap would be rejected
		return slices.DeleteFunc(fields, func(f queueField) bool { return f.Name == "maxPerKey" })
	}
	return fields
}

func showQueueSettings(r *request) (any, error) {
	fields := queueFields(&r.Queue.QueueSettings)
	for i, f := range fields {
		fields[i].State = r.editable(f.Name, f.Value)
	}
	return fields, nil
}

// readQueuePatch returns the fields of the form that the user has edited.
func readQueuePatch(r *request) (json.RawMessage, error) {
	patch := map[string]any{}
	for _, f := range queueFields(&r.Queue.QueueSettings) {
		text, isEdited := r.edit(f.Name, f.Value)
		if !isEdited {
			continue
		}
		if f.isNumber {
			text = cmp.Or(text, "0")
		}
		value, err := topology.ParseQueueSetting(f.Name, text)
		if err != nil {
			return nil, core.Invalid("%s: %v", strings.ToLower(f.Label), err)
		}
		patch[f.Name] = value
	}
	return json.Marshal(patch)
}

func updateQueue(r *request) (string, error) {
	if err := findQueue(r); err != nil {
		return "", err
	}
	patch, err := readQueuePatch(r)
	if err != nil {
		return "", err
	}
	change := core.QueueChange{Name: r.Queue.Name, Settings: patch, ValidateOnly: true}
	after, _, err := r.Broker.Queues.ChangeQueue(r.ctx, r.Caller, change)
	if err != nil {
		return "", err
	}
	var changes []string
	before := queueFields(&r.Queue.QueueSettings)
	for i, f := range queueFields(&after.QueueSettings) {
		if old := before[i].Value; f.Value != old {
			changes = append(changes, fmt.Sprintf("%s: %s → %s", f.Label, cmp.Or(old, f.Empty), cmp.Or(f.Value, f.Empty)))
		}
	}
	if len(changes) == 0 {
		return r.finishUnchanged("", settingsUnchanged)
	}
	warning := preview.DeadLetterTopicChange(r.ctx, previewSource{r}, *r.Queue, after.DeadLetterTopic)
	effect := strings.Join(changes, "\n") + "\n\n" + warning
	if err := r.confirm("Apply changes", strings.TrimSpace(effect), r.Queue.ID, changes, warning == ""); err != nil {
		return "", err
	}
	change.ValidateOnly = false
	_, _, err = r.Broker.Queues.ChangeQueue(r.ctx, r.Caller, change)
	return r.finish(err, "", settingsSaved)
}
