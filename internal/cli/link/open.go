package link

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/skeinmq/skein/internal/apiclient"
	"github.com/skeinmq/skein/internal/cli/command"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/links/report"
	"github.com/spf13/cobra"
)

// announce prints a link's problems and what it does not carry over, and returns the named topics of the link, or all.
// Each of more adds to the text.
func (a commands) announce(ctx context.Context, client *apiclient.Client, name string, topics []string, more ...func(*strings.Builder, report.Link)) ([]report.Topic, error) {
	links, err := fetchLinks(ctx, client, []string{name})
	if err != nil {
		return nil, err
	}
	for _, topic := range topics {
		if !slices.ContainsFunc(links[0].Topics, func(t report.Topic) bool { return t.Name == topic }) {
			return nil, fmt.Errorf("topic %q is not a mirror of link %s", topic, name)
		}
	}
	var text strings.Builder
	describeUncopiedGroups(&text, links[0].Sync)
	section(&text, "Problems", links[0].Sync.Problems)
	section(&text, "Not carried over", links[0].Sync.Notes)
	for _, describe := range more {
		describe(&text, links[0])
	}
	_, err = fmt.Fprint(a.Out, text.String())
	return slices.DeleteFunc(links[0].Topics, func(t report.Topic) bool { return len(topics) > 0 && !slices.Contains(topics, t.Name) }), err
}

// openTopics repeats a promotion or a failover until every topic is open, and prints each once it is.
func (a commands) openTopics(ctx context.Context, client *apiclient.Client, path string, request any, limit time.Duration, describe func(report.Outcome) string) error {
	printed := map[string]bool{}
	return a.repeat(ctx, limit, func() (reason string, failed error) {
		var outcomes []report.Outcome
		if _, err := client.Call(ctx, http.MethodPost, path, request, &outcomes); err != nil {
			return "", err
		}
		for _, o := range outcomes {
			switch {
			case o.Failed:
				failed = errors.New(report.OfTopic(o.Topic, "%s", o.Problem))
			case o.Problem != "" && reason == "":
				reason = report.OfTopic(o.Topic, "%s", o.Problem)
			case o.Problem == "" && !printed[o.Topic]:
				printed[o.Topic] = true
				if _, err := fmt.Fprint(a.Out, describe(o)); err != nil {
					return "", err
				}
			}
		}
		return reason, failed
	})
}

func (a commands) linkPromoteCommand() *cobra.Command {
	var limit, quiet time.Duration
	var dryRun bool
	c := &cobra.Command{
		Use: "promote LINK [TOPIC...]", Short: "Turn mirrors into ordinary topics, without losing a record",
		Long: `End the mirroring of the given topics, or of all, and store their writes here.
This cannot be undone. Move the producers and consumers to this cluster first.
An excluded mirror whose topic the source has deleted needs a failover instead.

The command waits until a topic has caught up, and the source has neither an open
transaction nor a producer of its own. It then pauses writes until the last
forwarded ones have come back, for at most 4 seconds at a time. Clients retry.`,
		Example: `  broker link promote legacy --dry-run
  broker link promote legacy
  broker link promote legacy orders payments`,
		Args: cobra.MinimumNArgs(1),
		RunE: a.conn.Run(func(ctx context.Context, client *apiclient.Client, args []string) error {
			request := report.Promote{Topics: args[1:], Quiet: new(topology.Duration(quiet)), DryRun: dryRun}
			if dryRun {
				return command.Explain(a.previewPromotion(ctx, client, args[0], request), "link "+args[0])
			}
			_, _ = a.announce(ctx, client, args[0], nil) // the promotion retries, and reports what fails
			err := a.openTopics(ctx, client, linkPath(args[0], "promote"), request, limit, func(o report.Outcome) string {
				if o.PausedMS == 0 && len(o.Partitions) == 0 {
					return fmt.Sprintf("%s is promoted.\n", o.Topic)
				}
				return fmt.Sprintf("%s is promoted. Writes paused for %d ms.\n%s", o.Topic, o.PausedMS, describeMargins(o))
			})
			if err == nil && len(request.Topics) == 0 {
				if err := checkAllMirrored(ctx, client, args[0]); err != nil {
					return fmt.Errorf("the mirrors are promoted, but %w", err)
				}
			}
			return command.Explain(err, "link "+args[0])
		}),
	}
	command.WaitFlag(c, &limit)
	c.Flags().Var(command.DurationFlag(&quiet, report.DefaultQuiet), "quiet-period", "how long the source must have had no writes of its own")
	c.Flags().BoolVar(&dryRun, "dry-run", false, "only show whether each topic is ready, and fail if one is not")
	return c
}

// describeMargins states the offsets that the promotion of a recovered mirror has skipped.
func describeMargins(o report.Outcome) string {
	var text strings.Builder
	for _, p := range o.Partitions {
		fmt.Fprintf(&text, "  %s/%d: skips from offset %d to %d, because of a forced recovery\n", o.Topic, p.Partition, p.Margin.From, p.Margin.To)
	}
	return text.String()
}

func (a commands) previewPromotion(ctx context.Context, client *apiclient.Client, name string, request report.Promote) error {
	var outcomes []report.Outcome
	if _, err := client.Call(ctx, http.MethodPost, linkPath(name, "promote"), request, &outcomes); err != nil {
		return err
	}
	topics, err := a.announce(ctx, client, name, nil)
	if err != nil {
		return err
	}
	var text strings.Builder
	var notReady error
	for _, o := range outcomes {
		if o.Problem != "" {
			fmt.Fprintf(&text, "%s is not ready: %s\n", o.Topic, o.Problem)
			notReady = errors.New("not every topic could be promoted now")
		} else if slices.ContainsFunc(topics, func(t report.Topic) bool { return t.Name == o.Topic && t.State == topology.ImportDone }) {
			fmt.Fprintf(&text, "%s is open to clients already.\n", o.Topic)
		} else {
			fmt.Fprintf(&text, "%s would be promoted.\n", o.Topic)
		}
	}
	if _, err := fmt.Fprint(a.Out, text.String()); err != nil || len(request.Topics) > 0 {
		return errors.Join(notReady, err)
	}
	return errors.Join(notReady, checkAllMirrored(ctx, client, name))
}

// checkAllMirrored fails if the link selects topics for which it could not create a mirror. A promotion
// of all topics does not cover them, and its success would suggest that the source can be shut down.
func checkAllMirrored(ctx context.Context, client *apiclient.Client, name string) error {
	links, err := fetchLinks(ctx, client, []string{name})
	if err != nil {
		return fmt.Errorf("the link's other topics are unknown: %w", err)
	}
	var missing []string
	for _, problem := range links[0].Sync.TopicProblems {
		if !slices.ContainsFunc(links[0].Topics, func(t report.Topic) bool { return t.Name == problem.Topic }) {
			missing = append(missing, problem.Text)
		}
	}
	if len(missing) == 0 {
		return nil
	}
	return fmt.Errorf("link %s has not copied these topics; resolve each problem and promote again, or exclude the topic in the links file:\n  %s",
		name, strings.Join(missing, "\n  "))
}

func (a commands) linkFailoverCommand() *cobra.Command {
	var limit time.Duration
	var margin int64
	var yes, dryRun bool
	c := &cobra.Command{
		Use: "failover LINK [TOPIC...]", Short: "Turn mirrors into ordinary topics without the source",
		Long: `Open the given mirror topics, or all, to clients when the source is lost. Records
that were not mirrored are lost, and a transaction may survive in part. This
cannot be undone. Without --yes, the command only shows what would be lost.

Each partition skips the offsets that the source was known to have, and --margin
more, so that no offset is used for two different records.`,
		Example: `  broker link failover primary --dry-run
  broker link failover primary --yes`,
		Args: cobra.MinimumNArgs(1),
		RunE: a.conn.Run(func(ctx context.Context, client *apiclient.Client, args []string) error {
			if margin < 1 {
				return fmt.Errorf("invalid --margin %d: must be greater than 0", margin)
			}
			if dryRun {
				return a.previewFailover(ctx, client, args[0], args[1:])
			} else if !yes {
				return cmp.Or(a.previewFailover(ctx, client, args[0], args[1:]), errors.New("nothing was changed; repeat the command with --yes to fail over"))
			}
			mirrors, unknown := a.announce(ctx, client, args[0], nil, describeStandby) // the failover retries, and reports what fails
			hasNoMirrors := unknown == nil && len(mirrors) == 0
			request := report.Failover{Topics: args[1:], Margin: topology.Offset(margin)}
			err := a.openTopics(ctx, client, linkPath(args[0], "failover"), request, limit, func(o report.Outcome) string {
				return fmt.Sprintf("%s is open to clients.\n%s", o.Topic, describeLoss(o.Topic, o.Partitions))
			})
			if err == nil && hasNoMirrors {
				_, err = fmt.Fprintln(a.Out, "The link has no mirrors. Clients can now use the names of its deleted topics.")
			}
			return command.Explain(err, "link "+args[0])
		}),
	}
	command.WaitFlag(c, &limit)
	c.Flags().Int64Var(&margin, "margin", 1_000_000, "`OFFSETS` to skip; more than a partition can have received since the last contact")
	c.Flags().BoolVarP(&yes, "yes", "y", false, "fail over, instead of showing what would be lost")
	c.Flags().BoolVar(&dryRun, "dry-run", false, "only show what would be lost, even with --yes, and succeed")
	return c
}

func (a commands) previewFailover(ctx context.Context, client *apiclient.Client, name string, topics []string) error {
	mirrors, err := a.announce(ctx, client, name, topics, describeStandby)
	for _, t := range mirrors {
		if err == nil && t.State != topology.ImportDone {
			_, err = fmt.Fprintf(a.Out, "%s would be opened to clients.\n%s", t.Name, describeLoss(t.Name, t.Partitions))
		}
	}
	return err
}

// describeStandby states what a failover loses besides records.
func describeStandby(text *strings.Builder, l report.Link) {
	describeRetired(text, l.Retired)
	if l.Sync.Time.IsZero() {
		text.WriteString("The age of the copied groups is unknown, and so is what the link has left out.\n")
	} else {
		fmt.Fprintf(text, "Copied groups resume as of %s.\n", l.Sync.Time.UTC().Format(time.RFC3339))
	}
	copied := slices.MinFunc([]time.Time{l.Sync.Time, l.Sync.Jobs}, time.Time.Compare)
	switch {
	case !slices.ContainsFunc(l.Topics, func(t report.Topic) bool { return t.Standby }):
	case copied.IsZero():
		text.WriteString("The age of the copied topics, queues and schedules is unknown; the source may have created, changed or deleted any.\n")
	default:
		fmt.Fprintf(text, "Topics, queues and schedules are as of %s; what the source created, changed or deleted later is lost.\n",
			copied.UTC().Format(time.RFC3339))
		if len(l.Sync.TopicProblems) > 0 {
			text.WriteString("The topics under Problems may be older, or missing with all their records, queues and schedules.\n")
		}
	}
}

func describeLoss(topic string, partitions []report.Partition) string {
	var text strings.Builder
	for _, p := range partitions {
		fmt.Fprintf(&text, "  %s/%d: ", topic, p.Partition)
		if p.Problem != report.NoLeader {
			fmt.Fprintf(&text, "mirrored up to offset %d; ", p.End)
		}
		text.WriteString(describeProgress(p.Queues))
		if p.SourceEnd == nil || p.HasStopped() {
			text.WriteString("the source's end is unknown; whatever was not mirrored is lost\n")
			continue
		}
		fmt.Fprintf(&text, "loses %d known offsets, and what the source stored after %s\n", p.Lag(), p.Contact.UTC().Format(time.RFC3339))
	}
	return text.String()
}

// describeProgress returns a clause of describeLoss. p is nil for a partition without copied queues.
func describeProgress(p *report.Progress) string {
	switch {
	case p == nil:
		return ""
	case p.Time.IsZero():
		return unknownProgress + "; "
	}
	return fmt.Sprintf("queues resume as of %s; ", p.Time.UTC().Format(time.RFC3339))
}
