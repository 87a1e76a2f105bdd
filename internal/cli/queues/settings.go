package queues

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"github.com/skeinmq/skein/internal/apiclient"
	"github.com/skeinmq/skein/internal/cli/command"
	"github.com/skeinmq/skein/internal/core/preview"
	"github.com/skeinmq/skein/internal/core/topology"
)

// settings are the flags that set one field each. The broker checks the ranges.
var settings = []struct{ flag, field, usage string }{
	{"from", "from", "`START` in a topic that is added: earliest, latest, a time or a duration ago"},
	{"lease", "lease", "`DURATION` of a lease, unless the worker chooses one"},
	{"max-deliveries", "maxDeliveries", "dead-letter a record after `N` deliveries; 0 is unlimited"},
	{"max-leased", "maxLeased", "at most `N` open leases per partition"},
	{"max-per-key", "maxPerKey", "at most `N` running jobs with the same key; 0 is unlimited"},
	{"max-rate", "maxRate", "deliver at most `RATE` jobs, such as 10/s or 100/1m; none is unlimited"},
	{"retry-delay", "retryDelay", "`DURATION` before the first redelivery; doubles after each nack"},
	{"retry-delay-max", "retryDelayMax", "maximum `DURATION` between deliveries"},
	{"dead-letter-topic", "deadLetterTopic", "`TOPIC` that receives dead letters; none drops them"},
	{"ordering", "ordering", "`ORDER` of deliveries: none, key for one job of a key at a time, or latest for only its latest job"},
	{"delays", "delays", "honor the delays of records; `VALUE` is true or false"},
	{"push", "push", "`NAME` of the webhook that receives the records, or none"},
	{"paused", "paused", "deliver nothing; `VALUE` is true or false"},
}

func (a commands) createCommand() *cobra.Command {
	return a.withSettings(http.MethodPut, &cobra.Command{
		Use: "create QUEUE", Short: "Create a queue",
		Long: `Create a queue. It is an error only if it exists with other settings. A queue
with the default settings needs no creation: its first worker creates it.

If another queue reads a topic, or has finished jobs of it, --from is required:
earliest runs all retained jobs, and latest only new ones. A topic must not be
compacted.`,
		Example: `  broker queues create billing --topic orders --ordering key --max-deliveries 10
  broker queues create reindex --topic changes --ordering latest`,
	})
}

func (a commands) configCommand() *cobra.Command {
	return a.withSettings(http.MethodPatch, &cobra.Command{
		Use: "config QUEUE", Short: "Show or change a queue's settings",
		Long: `Show or change a queue's settings. The value "default" resets one. --delays and
--filter are fixed once the queue has a topic, and --ordering can change only
while it has no unfinished job. --topic replaces the queue's topics, and drops
its progress in the others. If that drops unfinished jobs, the command counts
them and asks first.`,
		Example: `  broker queues config billing --lease 5m --retry-delay default
  broker queues config billing --paused`,
	})
}

// confirmTopics asks whether to replace the topics of a queue, if that drops unfinished jobs.
func (a commands) confirmTopics(ctx context.Context, client *apiclient.Client, name string, topics []string) error {
	q, _, err := client.Queue(ctx, name)
	if command.IsTransient(err) {
		return a.Confirm(ctx, false, "The queue's jobs could not be counted. Drop the unfinished ones in any other topic?")
	}
	if err != nil {
		return explain(err, name)
	}
	var dropped int64
	for _, p := range q.Partitions {
		if !slices.Contains(topics, p.Topic) {
			dropped += p.Backlog + p.Delayed
		}
	}
	if dropped == 0 {
		return nil
	}
	removed := slices.DeleteFunc(q.Topics, func(topic string) bool { return slices.Contains(topics, topic) })
	question := fmt.Sprintf("This drops %s. Remove %s from queue %s?",
		command.Count(dropped, "unfinished job"), strings.Join(removed, ", "), command.PrintableID(name))
	return a.Confirm(ctx, false, question)
}

// warnOfDeadLetters warns of the letters that a change leaves behind. It does not ask, because they are kept.
func (a commands) warnOfDeadLetters(ctx context.Context, client *apiclient.Client, name string, body map[string]any) {
	value, isGiven := body["deadLetterTopic"]
	if !isGiven {
		return
	}
	q, _, _ := client.Queue(ctx, name) // it may be new; the change reports any other error
	topic, isNamed := value.(string)
	if !isNamed {
		topic = topology.DefaultQueueSettings(name, q.Kafka).DeadLetterTopic
	}
	warning := preview.DeadLetterTopicChange(ctx, command.PreviewSource{Client: client}, q.Queue, topic)
	if warning != "" {
		a.Warn(warning)
	}
}

// withSettings completes c as a command that sends its flags with method, and prints the queue.
func (a commands) withSettings(method string, c *cobra.Command) *cobra.Command {
	f := c.Flags()
	for _, s := range settings {
		f.String(s.flag, "", s.usage)
	}
	f.Lookup("delays").NoOptDefVal, f.Lookup("paused").NoOptDefVal = "true", "true"
	topics := f.StringSliceP("topic", "t", nil, "`TOPIC` whose records the queue delivers (repeatable)")
	filter := f.StringArray("filter", nil, "deliver only records with this header: `NAME` or NAME=VALUE (if repeated, with all of them)")
	asJSON := f.Bool("json", false, "print JSON")
	var yes bool
	if method == http.MethodPatch {
		command.YesFlag(c, &yes)
	}
	command.CompleteFlag(c, "from", command.Words("earliest", "latest"))
	command.CompleteFlag(c, "ordering", command.Words("none", "key", "latest"))
	c.Args = cobra.ExactArgs(1)
	c.RunE = a.conn.Run(func(ctx context.Context, client *apiclient.Client, args []string) (err error) {
		body := map[string]any{}
		for _, s := range settings {
			if value := f.Lookup(s.flag).Value.String(); value != "" {
				if strings.TrimSpace(value) == "" { // the broker would read a blank rate as no limit
					return command.Usagef(c, "--%s must not be empty", s.flag)
				}
				if body[s.field], err = topology.ParseQueueSetting(s.field, value); err != nil {
					return command.Usagef(c, "--%s: %w", s.flag, err)
				}
			}
		}
		for field, list := range map[string][]string{"topics": *topics, "filter": *filter} {
			if len(list) > 0 {
				body[field] = list
			}
		}
		if method == http.MethodPatch && len(*topics) > 0 && !yes {
			if err := a.confirmTopics(ctx, client, args[0], *topics); err != nil {
				return err
			}
		}
		if _, setsOrdering := body["ordering"]; setsOrdering && method == http.MethodPatch {
			body["force"] = true // this is an operator's decision, and no declaration
		}
		a.warnOfDeadLetters(ctx, client, args[0], body)
		var raw json.RawMessage
		if len(body) == 0 && method == http.MethodPatch {
			_, raw, err = client.Queue(ctx, args[0])
		} else {
			_, err = client.Call(ctx, method, apiclient.QueuePath(args[0]), body, &raw)
		}
		var q topology.Queue
		if err = cmp.Or(explain(err, args[0]), json.Unmarshal(raw, &q)); err != nil {
			return err
		} else if *asJSON {
			return a.PrintJSON(q)
		}
		_, err = fmt.Fprint(a.Out, settingsTable(q))
		return err
	})
	return c
}

func settingsTable(q topology.Queue) *command.Table {
	t := command.Fields()
	maxPerKey := ""
	if q.MaxPerKey > 0 {
		maxPerKey = strconv.Itoa(q.MaxPerKey)
	}
	for _, row := range [][2]any{
		{"Name", command.PrintableID(q.Name)}, {"Topics", strings.Join(q.Topics, ",")}, {"From", q.From}, {"Lease", q.Lease},
		{"Max deliveries", q.MaxDeliveries}, {"Max leased", q.MaxLeased}, {"Max per key", maxPerKey}, {"Max rate", q.MaxRate},
		{"Retry delay", q.RetryDelay}, {"Retry delay max", q.RetryDelayMax},
		{"Dead letter topic", q.DeadLetterTopic}, {"Ordering", q.Ordering}, {"Delays", q.Delays},
		{"Filter", command.PrintableID(strings.Join(q.Filter, " "))}, {"Push", q.Push}, {"Paused", q.Paused},
	} {
		t.Row(fmt.Sprint(row[0]), cmp.Or(fmt.Sprint(row[1]), "none"))
	}
	return t
}

// SettingFields returns the settings that have a single value, by their fields in the API. A
// configuration file thus has the same settings as the flags.
func SettingFields() (fields []string) {
	for _, s := range settings {
		fields = append(fields, s.field)
	}
	return fields
}
