package link

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/skeinmq/skein/internal/base/units"
	"github.com/skeinmq/skein/internal/cli/command"
	"github.com/skeinmq/skein/internal/links/source"
	"github.com/spf13/cobra"
)

func (a commands) linkCheckCommand() *cobra.Command {
	var file string
	var asJSON, failOnLockout bool
	c := &cobra.Command{
		Use: "check [LINK]", Short: "Report what a link would copy, and what it would not",
		Long: `Read a links file and the source of each link, and report the topics with their
sizes, the configs and ACLs that would not carry over, and the users who need a
password. The command connects to the source itself, and fetches from every
partition. It needs no Skein broker, changes nothing, and fails on a problem.

If --broker or a context names the standby, the command also reports the
principals that the standby would lock out, for lack of a user, token or ACL.`,
		Example: `  broker link check --file links.yaml
  broker link check --file links.yaml --context standby --fail-on-lockout`,
		Args: cobra.MaximumNArgs(1),
		RunE: func(c *cobra.Command, args []string) error {
			if file = cmp.Or(file, a.Getenv("SKEIN_LINKS_FILE")); file == "" {
				return command.Usagef(c, "name the links file with --file or SKEIN_LINKS_FILE")
			}
			links, err := source.Load(file)
			if err != nil {
				return err
			}
			if links = slices.DeleteFunc(links, func(l source.Link) bool { return len(args) > 0 && l.Name != args[0] }); len(links) == 0 {
				return fmt.Errorf("%s has no link %s", file, strings.Join(args, ""))
			}
			standby, noStandby := a.readStandby(c)
			var checks []*source.Check
			var text strings.Builder
			for _, l := range links {
				check, err := a.checkLink(c.Context(), l, standby, noStandby)
				if err != nil {
					return fmt.Errorf("link %s: %w", l.Name, err)
				}
				checks = append(checks, check)
				describeCheck(&text, check)
			}
			err = a.PrintResult(asJSON, checks, text.String())
			if err == nil && slices.ContainsFunc(checks, func(c *source.Check) bool { return len(c.Problems) > 0 }) {
				err = errors.New("a link has problems")
			}
			if err == nil && failOnLockout {
				err = requireLogins(checks)
			}
			return err
		},
	}
	c.Flags().StringVarP(&file, "file", "f", "", "the links `FILE` (env SKEIN_LINKS_FILE)")
	c.Flags().BoolVar(&failOnLockout, "fail-on-lockout", false, "also fail if the standby would lock out a principal, or if that is unknown")
	c.Flags().BoolVar(&asJSON, "json", false, "print JSON")
	return c
}

func (a commands) checkLink(ctx context.Context, l source.Link, standby *source.Accounts, noStandby error) (*source.Check, error) {
	src, err := source.Open(l, a.converter)
	if err != nil {
		return nil, err
	}
	defer src.Close()
	ctx, cancel := context.WithTimeout(ctx, 4*a.conn.Timeout) // it takes several requests
	defer cancel()
	check, err := src.Check(ctx)
	if err != nil {
		return nil, err
	}
	check.Logins = src.CheckLogins(ctx, check, standby, noStandby)
	return check, nil
}

func describeCheck(text *strings.Builder, c *source.Check) {
	fmt.Fprintf(text, "Link %s would copy %s, the offsets of %s and %s.\n",
		c.Link, units.Count(len(c.Topics), "topic"), units.Count(c.Groups, "group"), units.Count(c.ACLs, "ACL"))
	if c.Subjects != nil {
		fmt.Fprintf(text, "It would copy the schemas of %s, with their ids.\n", units.Count(*c.Subjects, "subject"))
	}
	if c.Queues != nil {
		fmt.Fprintf(text, "It would copy %s, including progress, and %s.\n",
			units.Count(*c.Queues, "queue"), units.Count(*c.Schedules, "schedule"))
	}
	t, total, bound := command.NewTable("TOPIC", ">PARTITIONS", ">OFFSETS", ">SIZE"), int64(0), ""
	for _, topic := range c.Topics {
		offsets, size := "?", "?"
		if topic.Offsets != nil {
			offsets = command.Decimal(*topic.Offsets)
		}
		if topic.Bytes != nil {
			size, total = command.FormatBytes(*topic.Bytes), total+*topic.Bytes
		} else {
			bound = "at least "
		}
		t.Row(topic.Name, command.Decimal(topic.Partitions), offsets, size)
	}
	if len(c.Topics) > 0 {
		_ = t.Write(text) // a Builder never fails
		fmt.Fprintf(text, "Disk needed: %s%s for each replica, %s for three. Records in the source's remote storage come on top.\n",
			bound, command.FormatBytes(total), command.FormatBytes(3*total))
	}
	section(text, "Users who need a password here, because a source reveals none", c.Users)
	describeLogins(text, c.Logins)
	section(text, "Not carried over", c.Notes)
	section(text, "Problems", c.Problems)
}
