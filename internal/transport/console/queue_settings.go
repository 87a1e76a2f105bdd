package console

import (
	"cmp"
	"encoding/json"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/skeinmq/skein/internal/base/units"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
)

// queueField is a queue setting in a form.
type queueField struct {
	Name, Label, Hint string
	Value             string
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
		{Name: "maxLeased", Label: "Leased jobs per partition", Value: strconv.Itoa(s.MaxLeased), isNumber: true,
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
		if r.in.PostForm.Has(f.Name) {
			fields[i].Value = r.Get(f.Name)
		}
	}
	return fields, nil
}

// readQueuePatch returns the fields of the form that differ from r.Queue.
func readQueuePatch(r *request) (map[string]any, error) {
	patch := map[string]any{}
	for _, f := range queueFields(&r.Queue.QueueSettings) {
		text := strings.TrimSpace(r.Get(f.Name))
		if f.Name == "deadLetterTopic" && text == "none" && f.Value != "none" { // as in the CLI
			text = ""
		}
		if !r.Form.Has(f.Name) || text == f.Value {
			continue
		}
		patch[f.Name] = text
		if f.Name == "lease" || strings.HasPrefix(f.Name, "retryDelay") {
			if err := units.RequireUnit(text); err != nil {
				return nil, core.Invalid("%s: %w", f.Name, err)
			}
		}
		if !f.isNumber {
			continue
		}
		n, err := strconv.Atoi(cmp.Or(text, "0"))
		if err != nil {
			return nil, core.Invalid("%s %.40q: must be a whole number", f.Name, text)
		}
		patch[f.Name] = n
	}
	return patch, nil
}

func updateQueue(r *request) (string, error) {
	if err := findQueue(r); err != nil {
		return "", err
	}
	patch, err := readQueuePatch(r)
	if err != nil || len(patch) == 0 {
		return r.With(), err
	}
	settings, _ := json.Marshal(patch) // strings and numbers always encode
	change := core.QueueChange{Name: r.Queue.Name, Settings: settings, ValidateOnly: !r.isConfirmed()}
	changed, _, err := r.Broker.Queues.ChangeQueue(r.ctx, r.Caller, change)
	if err != nil || !change.ValidateOnly {
		return r.With("done", "saved"), err
	}

	var lines []string
	before := queueFields(&r.Queue.QueueSettings)
	for i, f := range queueFields(&changed.QueueSettings) {
		if old := before[i].Value; f.Value != old {
			lines = append(lines, fmt.Sprintf("%s: %s → %s", f.Label, cmp.Or(old, f.Empty), cmp.Or(f.Value, f.Empty)))
		}
		if _, isPatched := patch[f.Name]; !isPatched {
			r.Form.Del(f.Name) // it would undo a change that was made during the review
		}
	}
	if len(lines) == 0 { // another spelling of the same value
		return r.With(), nil
	}
	return "", &confirmation{Action: "Apply changes", Effect: strings.Join(lines, "\n")}
}

func deleteQueue(r *request) (string, error) {
	name := r.Get("queue")
	effect := "The settings and all progress of " + name + " will be deleted. A worker that starts later creates the queue again, " +
		"and runs every retained job again, including the finished ones.\n\nTo drop a backlog, purge the queue instead."
	if err := r.confirm("Delete queue", effect); err != nil {
		return "", err
	}
	return "/ui/queues?done=deleted", r.Broker.Queues.DeleteQueue(r.ctx, r.Caller, name)
}
