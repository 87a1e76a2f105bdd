// Package schedules implements "broker schedules".
package schedules

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/skeinmq/skein/internal/apiclient"
	"github.com/skeinmq/skein/internal/cli/command"
	"github.com/skeinmq/skein/internal/core/recordjson"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/spf13/cobra"
)

type commands struct {
	*command.Env
	conn *command.Connection
}

// Command returns "broker schedules".
func Command(env *command.Env, conn *command.Connection) *cobra.Command {
	a := commands{env, conn}
	c := command.Group("schedules", "Write records at set times",
		`Write records at set times. Each tick of a schedule writes exactly one record
to its topic, from which a queue's workers take it as a job.`,
		a.listCommand(), a.describeCommand(), a.setCommand(), a.runCommand(),
		a.pauseCommand("pause", "Stop the ticks of schedules", true),
		a.pauseCommand("resume", "Continue paused schedules with their next tick", false),
		a.deleteCommand())
	c.Aliases = []string{"schedule"}
	return c
}

func explain(err error, name string) error {
	return command.Explain(err, "schedule "+command.PrintableID(name))
}

func timing(s topology.Schedule) string {
	if s.Cron == "" {
		return "every " + s.Every.String()
	}
	return fmt.Sprintf("%s (%s)", s.Cron, s.TimeZone)
}

func state(s topology.Schedule) string {
	switch {
	case s.Paused:
		return "paused"
	case s.StandbyOf != "":
		return "standby of link " + s.StandbyOf
	case s.Error != "":
		return fmt.Sprintf("failing since %s: %s", command.FormatTime(s.FailingSince), command.PrintableID(s.Error))
	}
	return "active"
}

func (a commands) listCommand() *cobra.Command {
	var topic string
	var withOutcomes bool
	list := func(client *apiclient.Client, ctx context.Context) ([]topology.Schedule, json.RawMessage, error) {
		all, err := client.Schedules(ctx, topic, withOutcomes)
		if err != nil {
			return nil, nil, err
		}
		raw, err := json.Marshal(topology.ScheduleList{Schedules: all})
		return all, raw, err
	}
	c := command.List(a.conn, "schedules", list, func(all []topology.Schedule) *command.Table {
		t := command.NewTable("NAME", "TOPIC", "WHEN", "LAST RUN", "NEXT RUN", "STATE", "RECENT JOBS")
		for _, s := range all {
			t.Row(command.PrintableID(s.Name), s.Topic, timing(s), command.FormatTime(s.LastRun), command.FormatTime(s.NextRun), state(s), recentJobs(s))
		}
		return t
	})
	c.Flags().StringVarP(&topic, "topic", "t", "", "list only the schedules of this topic")
	c.Flags().BoolVar(&withOutcomes, "outcomes", true, "look up the recent jobs, the latest first; --outcomes=false is faster")
	return c
}

func (a commands) describeCommand() *cobra.Command {
	c := &cobra.Command{
		Use: "describe SCHEDULE...", Aliases: []string{"get"}, Short: "Show a schedule with its last and next runs",
		Example: "  broker schedules describe nightly --json | jq .nextRun",
	}
	var readers func() string // for the schedule that was fetched last
	fetch := func(client *apiclient.Client, ctx context.Context, name string) (topology.Schedule, json.RawMessage, error) {
		s, raw, err := client.Schedule(ctx, name)
		readers = func() string { return describeReaders(ctx, client, s.Topic) }
		return s, raw, err
	}
	return command.Describe(a.conn, c, "schedule", fetch, func(s topology.Schedule) error {
		fields := [][2]string{
			{"Name", command.PrintableID(s.Name)},
			{"Topic", s.Topic},
			{"Queues", readers()},
			{"When", timing(s)},
			{"State", state(s)},
			{"Next run", command.FormatTime(s.NextRun)},
			{"Last run", command.FormatTime(s.LastRun)},
			{"Last job", cmp.Or(s.LastJobID, "-")},
			{"Creator", command.PrintableID(cmp.Or(s.Creator, "-"))},
		}
		fields = append(fields, runFields(s)...)
		if s.Redacted {
			return command.WriteFields(a.Out, append(fields, [2]string{"Record", "hidden, because you may not read the topic"})...)
		}
		return command.WriteFields(a.Out, append(fields,
			[2]string{"Key", printableJSON(s.Key)}, [2]string{"Value", printableJSON(s.Value)}, [2]string{"Headers", printableJSON(s.Headers)})...)
	})
}

// describeReaders names the queues that run a schedule's jobs. A schedule with a mistyped topic
// looks healthy otherwise, because setting it has created that topic.
func describeReaders(ctx context.Context, client *apiclient.Client, topic string) string {
	queues, _, err := client.Queues(ctx)
	if err != nil {
		return "unknown: " + command.FirstLine(err)
	}
	var names []string
	for _, q := range queues {
		if !slices.Contains(q.Topics, topic) {
			continue
		}
		name := command.PrintableID(q.Name)
		if q.Paused {
			name += " (paused)"
		}
		names = append(names, name)
	}
	return cmp.Or(strings.Join(names, ", "), "none that you may see reads this topic")
}

// printableJSON escapes the characters that JSON allows in a string, but a terminal would interpret or hide.
func printableJSON(text json.RawMessage) string {
	var out strings.Builder
	for _, r := range string(text) {
		if 0x7f <= r && r <= 0xffff && !strconv.IsPrint(r) {
			fmt.Fprintf(&out, `\u%04x`, r)
		} else {
			out.WriteRune(r)
		}
	}
	return out.String()
}

type setFlags struct {
	schedule   apiclient.NewSchedule
	schemas    apiclient.SchemaChoice
	key, value string
	headers    []string
	paused     bool
	asJSON     bool
}

// definition completes f.schedule with the flags that need conversion.
func (f *setFlags) definition(c *cobra.Command) (apiclient.NewSchedule, error) {
	s := f.schedule
	if s.Topic == "" || !c.Flags().Changed("value") {
		return s, command.Usagef(c, "--topic and --value are required")
	}
	if (s.Every == "") == (s.Cron == "") {
		return s, command.Usagef(c, "pass either --every or --cron")
	}
	s.Value = recordjson.AppendBase64(nil, []byte(f.value)) // the exact bytes, as produce stores them
	if f.key != "" {
		s.Key = recordjson.AppendBytes(nil, []byte(f.key))
	}
	pairs := [][2]json.RawMessage{}
	for _, header := range f.headers {
		name, value, ok := strings.Cut(header, "=")
		if !ok {
			return s, command.Usagef(c, "invalid --header %q: must be NAME=VALUE", header)
		}
		pairs = append(pairs, [2]json.RawMessage{recordjson.AppendBytes(nil, []byte(name)), recordjson.AppendBytes(nil, []byte(value))})
	}
	s.Headers, _ = json.Marshal(pairs) // they are valid JSON
	if c.Flags().Changed("paused") {
		s.Paused = &f.paused
	}
	return s, nil
}

func (a commands) setCommand() *cobra.Command {
	var f setFlags
	c := &cobra.Command{
		Use: "set SCHEDULE", Aliases: []string{"create"}, Short: "Create or replace a schedule",
		Long: `Create or replace a schedule. Repeating the command changes nothing, and a paused
schedule stays paused unless you pass --paused=false.`,
		Example: `  broker schedules set cleanup --topic jobs --value '{"task":"cleanup"}' --every 15m
  broker schedules set nightly --topic reports --value '{}' --cron '0 3 * * *' --time-zone Europe/Berlin`,
		Args: cobra.ExactArgs(1),
	}
	c.RunE = a.conn.Run(func(ctx context.Context, client *apiclient.Client, args []string) error {
		definition, err := f.definition(c)
		if err != nil {
			return err
		}
		s, created, err := client.PutSchedule(ctx, args[0], definition, f.schemas)
		if err != nil {
			return explain(err, args[0])
		}
		verb := "set"
		if created {
			verb = "created"
		}
		return a.PrintResult(f.asJSON, s, summary(s, verb))
	})
	flags := c.Flags()
	flags.StringVarP(&f.schedule.Topic, "topic", "t", "", "topic to write to")
	flags.StringVar(&f.value, "value", "", "value of each record")
	flags.StringVarP(&f.key, "key", "k", "", "key of each record")
	flags.StringArrayVarP(&f.headers, "header", "H", nil, "add a `NAME=VALUE` header to each record (repeatable)")
	flags.StringVar(&f.schedule.Every, "every", "", "`INTERVAL` of at least 1s, such as 30s, 5m or 1d")
	flags.StringVar(&f.schedule.Cron, "cron", "", "cron `EXPRESSION` with five fields, or a shorthand such as @daily")
	flags.StringVar(&f.schedule.TimeZone, "time-zone", "", "IANA `ZONE` of --cron, such as Europe/Berlin (default: UTC)")
	flags.BoolVar(&f.schedule.SkipIfUnfinished, "skip-if-unfinished", false, "leave out a tick while the previous job has not finished")
	flags.BoolVar(&f.paused, "paused", false, "also pause it, or with --paused=false resume it")
	flags.StringVar(&f.schemas.Schema, "schema", "", "validate and encode the JSON value with a schema of the subject TOPIC-value: latest or an `ID`")
	flags.StringVar(&f.schemas.KeySchema, "key-schema", "", "the same for the key and the subject TOPIC-key: latest or an `ID`")
	flags.StringVar(&f.schemas.ProtoMessage, "proto-message", "", "`NAME` of the value's Protobuf message (default: the schema's first)")
	flags.StringVar(&f.schemas.KeyProtoMessage, "key-proto-message", "", "`NAME` of the key's Protobuf message (default: the schema's first)")
	flags.BoolVar(&f.asJSON, "json", false, "print the schedule as JSON")
	return c
}

// summary returns the line that confirms a change.
func summary(s topology.Schedule, verb string) string {
	line := fmt.Sprintf("Schedule %s %s.", command.PrintableID(s.Name), verb)
	switch {
	case s.Paused && verb == "paused":
	case s.Paused:
		line += " It is paused."
	case s.Error != "":
		line += " It is " + state(s)
	default:
		line += " Next run: " + command.FormatTime(s.NextRun)
	}
	return line + "\n"
}

func (a commands) pauseCommand(verb, short string, paused bool) *cobra.Command {
	return &cobra.Command{
		Use: verb + " SCHEDULE...", Short: short,
		Example: "  broker schedules " + verb + " nightly",
		Args:    cobra.MinimumNArgs(1),
		RunE: a.conn.Run(func(ctx context.Context, client *apiclient.Client, names []string) error {
			return command.CheckEach(command.Distinct(names), func(name string) error {
				s, err := client.PauseSchedule(ctx, name, paused)
				if err == nil {
					fmt.Fprint(a.Out, summary(s, verb+"d"))
				}
				return explain(err, name)
			})
		}),
	}
}

func (a commands) deleteCommand() *cobra.Command {
	var yes bool
	c := &cobra.Command{
		Use: "delete SCHEDULE...", Aliases: []string{"rm"}, Short: "Delete schedules",
		Long: `Delete schedules. The records that they have written stay. An application that
sets its schedules when it starts creates them again; a pause would last.
It asks first.`,
		Example: "  broker schedules delete nightly --yes",
		Args:    cobra.MinimumNArgs(1),
		RunE: a.conn.Run(func(ctx context.Context, client *apiclient.Client, names []string) error {
			check := func(name string) (string, error) {
				_, _, err := client.Schedule(ctx, name)
				return "", explain(err, name)
			}
			return a.DeleteEach(ctx, names, yes, "and stop all future runs", check, func(name string) error {
				err := client.DeleteSchedule(ctx, name)
				if err == nil {
					fmt.Fprintf(a.Out, "Schedule %s deleted.\n", command.PrintableID(name))
				}
				return explain(err, name)
			})
		}),
	}
	command.YesFlag(c, &yes)
	return c
}
