// Package link implements "broker link", which checks, follows and ends the mirroring of another
// cluster. Only "link check" connects to the source.
package link

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/skeinmq/skein/internal/apiclient"
	"github.com/skeinmq/skein/internal/base/wait"
	"github.com/skeinmq/skein/internal/cli/command"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/links/report"
	"github.com/skeinmq/skein/internal/links/source"
	"github.com/spf13/cobra"
)

type commands struct {
	*command.Env
	conn      *command.Connection
	converter source.Converter
}

// Command returns "broker link".
func Command(env *command.Env, conn *command.Connection, converter source.Converter) *cobra.Command {
	a := commands{env, conn, converter}
	c := command.Group("link", "Mirror another cluster, and move to this one",
		`A link mirrors topics of a Kafka or Skein cluster with the same offsets, together
with their configs, schemas, committed offsets and ACLs. Brokers read their links
from the file in SKEIN_LINKS_FILE.`,
		a.linkCheckCommand(), a.linkStatusCommand(), a.linkSyncCommand(), a.linkPromoteCommand(), a.linkFailoverCommand())
	c.Aliases = []string{"links"}
	return c
}

func linkPath(name, action string) string { return "/v1/links/" + url.PathEscape(name) + "/" + action }

// fetchLinks returns the named links, or all.
func fetchLinks(ctx context.Context, client *apiclient.Client, names []string) (links []report.Link, err error) {
	if _, err := client.Call(ctx, http.MethodGet, "/v1/links", nil, &links); err != nil {
		return nil, command.Explain(err, "links")
	}
	for _, name := range names {
		if !slices.ContainsFunc(links, func(l report.Link) bool { return l.Name == name }) {
			return nil, fmt.Errorf("link %q is not in the broker's links file (SKEIN_LINKS_FILE)", name)
		}
	}
	return slices.DeleteFunc(links, func(l report.Link) bool { return len(names) > 0 && !slices.Contains(names, l.Name) }), nil
}

func (a commands) linkStatusCommand() *cobra.Command {
	var asJSON bool
	c := &cobra.Command{
		Use: "status [LINK]", Short: "Show the progress and problems of links",
		Long: `Show each mirror topic with its state and lag, which counts the offsets that the
source has and this cluster lacks. A lag with ">=" is a lower bound, because a
partition has no current report from the source.`,
		Example: `  broker link status
  broker link status legacy --json`,
		Args: cobra.MaximumNArgs(1),
		RunE: a.conn.Run(func(ctx context.Context, client *apiclient.Client, args []string) error {
			links, err := fetchLinks(ctx, client, args)
			if err != nil {
				return err
			}
			if len(links) == 0 && !asJSON {
				a.Notef("No links. Define them in the file that SKEIN_LINKS_FILE names.")
			}
			var text strings.Builder
			for _, l := range links {
				describeLink(&text, l, a.Now())
			}
			return a.PrintResult(asJSON, links, text.String())
		}),
	}
	c.Flags().BoolVar(&asJSON, "json", false, "print JSON, with every partition")
	return c
}

func describeLink(text *strings.Builder, l report.Link, now time.Time) {
	fmt.Fprintf(text, "Link %s from %s\n", l.Name, strings.Join(l.Servers, ","))
	t, problems := command.NewTable("TOPIC", "STATE", ">PARTITIONS", ">LAG"), l.Sync.Problems
	for _, topic := range l.Topics {
		if topic.State == topology.ImportDone {
			t.Row(topic.Name, "promoted", "-", "-")
			continue
		}
		offsets, known := topic.Lag()
		state, lag := string(topic.State), command.Decimal(offsets)
		if !known {
			lag = ">=" + lag
		}
		if p := topic.Problem(); p != nil {
			if problems = append(problems, fmt.Sprintf("%s/%d: %s", topic.Name, p.Partition, p.Problem)); p.Failed {
				state = "failed"
			}
		}
		for _, p := range topic.Partitions {
			if p.Skipped > 0 {
				problems = append(problems, fmt.Sprintf("%s/%d: the source deleted %d offsets before they were mirrored", topic.Name, p.Partition, p.Skipped))
			}
		}
		t.Row(topic.Name, state, command.Decimal(len(topic.Partitions)), lag)
	}
	if len(l.Topics) > 0 {
		_ = t.Write(text) // a Builder never fails
	}
	age := func(what string, at time.Time) {
		if !at.IsZero() {
			fmt.Fprintf(text, "%s copied %s ago.\n", what, command.FormatDuration(max(0, now.Sub(at)).Truncate(time.Second)))
		}
	}
	age("Metadata", l.Sync.Time)
	age("Schemas", l.Sync.Schemas)
	age("Queues and schedules", l.Sync.Jobs)
	copied, progressProblems := queueProgress(l.Topics)
	age("Progress of queues", copied)
	problems = append(problems, progressProblems...)
	describeGroups(text, l.Sync)
	describeRetired(text, l.Retired)
	section(text, "Problems", problems)
	section(text, "Not carried over", l.Sync.Notes)
}

// queueProgress returns the time of the oldest copy, which is zero if one is unknown, and the first
// problem of each topic.
func queueProgress(topics []report.Topic) (oldest time.Time, problems []string) {
	var times []time.Time
	for _, t := range topics {
		first := ""
		for _, p := range t.Partitions {
			if p.Queues == nil {
				continue
			}
			times = append(times, p.Queues.Time)
			problem := p.Queues.Problem
			if problem == "" && p.Queues.Time.IsZero() {
				problem = unknownProgress
			}
			if first == "" && problem != "" {
				first = fmt.Sprintf("%s/%d: %s", t.Name, p.Partition, problem)
				problems = append(problems, first)
			}
		}
	}
	if len(times) > 0 {
		oldest = slices.MinFunc(times, time.Time.Compare)
	}
	return oldest, problems
}

const unknownProgress = "the age of its queues' progress is unknown"

func describeGroups(text *strings.Builder, s report.Sync) {
	section(text, "Groups at the source's offsets", s.Groups)
	describeUncopiedGroups(text, s)
}

func describeUncopiedGroups(text *strings.Builder, s report.Sync) {
	section(text, "Groups that wait for the mirror to catch up", s.Behind)
	section(text, "Groups with higher offsets here than at the source, which are left alone", s.Ahead)
	section(text, "Groups in use here, which are left alone", s.Active)
}

func describeRetired(text *strings.Builder, topics []report.Retired) {
	var lines []string
	for _, t := range topics {
		fate := fmt.Sprintf("kept as %s until %s", t.Name, t.KeptUntil.Format(time.RFC3339))
		if t.Name == t.FormerName {
			fate = "being set aside"
		} else if t.KeptUntil.IsZero() {
			fate = fmt.Sprintf("kept as %s until you delete it", t.Name)
		}
		lines = append(lines, fmt.Sprintf("%s, since %s: %s", t.FormerName, t.Time.UTC().Format(time.RFC3339), fate))
	}
	section(text, "Deleted at the source", lines)
}

func section(text *strings.Builder, title string, lines []string) {
	if len(lines) > 0 {
		fmt.Fprintf(text, "%s:\n  %s\n", title, strings.Join(lines, "\n  "))
	}
}

// repeat calls attempt until it returns no reason to wait or limit has passed. It prints each new
// reason, and treats a transient error as one.
func (a commands) repeat(ctx context.Context, limit time.Duration, attempt func() (reason string, _ error)) error {
	for deadline, last := a.Now().Add(limit), ""; ; {
		reason, err := attempt()
		_, unreachable := errors.AsType[*apiclient.ConnError](err)
		if outcome := apiclient.OutcomeOf(err); outcome == apiclient.Unknown || outcome == apiclient.NotWritten && (!unreachable || last != "") {
			reason, err = command.FirstLine(err), nil
		}
		switch {
		case err != nil || reason == "":
			return err
		case !a.Now().Before(deadline):
			return fmt.Errorf("gave up after %s (--wait): %s", command.FormatDuration(limit), reason)
		case reason != last:
			a.Notef("Waiting: %s", reason)
		}
		if last = reason; !wait.Sleep(ctx, 500*time.Millisecond) {
			return command.ErrInterrupted
		}
	}
}

func (a commands) linkSyncCommand() *cobra.Command {
	var limit time.Duration
	c := &cobra.Command{
		Use: "sync LINK [GROUP...]", Short: "Copy committed offsets and other metadata now",
		Long: `Copy the link's topics, configs, ACLs and committed offsets, and wait until the
given groups, or all, are at the offsets that they have at the source. Run it
between stopping a group there and starting it here.

A group that has members in this cluster is left alone, and no offset is lowered.
Unless the link's "groups" includes it, so is one that has consumed a mirror here,
or was moved here with a seek.`,
		Example: `  broker link sync legacy billing`,
		Args:    cobra.MinimumNArgs(1),
		RunE: a.conn.Run(func(ctx context.Context, client *apiclient.Client, args []string) error {
			var s report.Sync
			groups, wasCurrent := args[1:], map[string]bool{}
			err := a.repeat(ctx, limit, func() (string, error) {
				s = report.Sync{}
				if _, err := client.Call(ctx, http.MethodPost, linkPath(args[0], "sync"), struct{}{}, &s); err != nil {
					return "", err
				}
				for _, g := range s.Groups { // one that still runs at the source may be ahead again
					wasCurrent[g] = true
				}
				for _, g := range s.Behind {
					if slices.Contains(groups, g) || len(groups) == 0 && !wasCurrent[g] {
						return fmt.Sprintf("group %s is ahead of the mirror", g), nil
					}
				}
				return "", nil
			})
			if err != nil {
				return command.Explain(err, "link "+args[0])
			}
			var text strings.Builder
			describeGroups(&text, s)
			section(&text, "Problems", s.Problems)
			if _, err := fmt.Fprint(a.Out, text.String()); err != nil {
				return err
			}
			for _, g := range groups {
				if slices.Contains(s.Ahead, g) {
					return fmt.Errorf("group %q has higher offsets here than at the source, and a link lowers none; to take the source's, delete the group here and sync again", g)
				} else if !slices.Contains(s.Groups, g) {
					return fmt.Errorf("group %q was not copied: it must match the link's groups, have offsets on a mirror topic, and not be in use here; a group of Skein's HTTP API also needs the link's http-servers; see \"broker link status\"", g)
				}
			}
			if len(groups) == 0 && len(s.Problems) > 0 {
				return errors.New("some metadata was not copied")
			}
			return nil
		}),
	}
	command.WaitFlag(c, &limit)
	return c
}
