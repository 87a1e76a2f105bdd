package groups

import (
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/skeinmq/skein/internal/apiclient"
	"github.com/skeinmq/skein/internal/base/units"
	"github.com/skeinmq/skein/internal/cli/command"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/preview"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/spf13/cobra"
)

const seekTargets = `TARGET is one of:

  earliest    the oldest retained record
  latest      the end of the log, skipping all existing records
  N           offset N
  +N, -N      N records after or before the current offset of each partition
  TIME        the first record at or after that time: RFC 3339, a date
              (2026-03-01), @ and epoch milliseconds, or a duration ago (2h)

A time is compared with when records were appended. With --time record it is
compared with their timestamps, as by kafka-consumer-groups.sh.

A target outside the log is clamped, with a warning. An offset outside the log
is rejected instead if it looks like a timestamp or --partition is given.`

func (a commands) groupsSeekCommand() *cobra.Command {
	c := &cobra.Command{
		Use: "seek GROUP --topic TOPIC --to TARGET", Short: "Reset the committed offsets of a group",
		Long: `Reset a group's committed offsets on a topic.

` + seekTargets + `

A seek to a past time is a replay, and drops nothing. It leaves a partition alone
if the group has not reached that time there. To skip those unread records, seek
to latest first, or use --to-datetime. Any other seek also discards the pending
retries. If a seek skips records or retries, the command counts them and
asks first.

The command fails while the group has live members. With --force, they continue
from the new offsets on their next poll. Kafka groups cannot be forced.

For a work queue, see 'broker queues seek'.`,
		Example: `  broker groups seek billing --topic orders --to earliest
  broker groups seek billing --topic orders --to 2026-03-01T08:00:00Z
  broker groups seek billing --topic orders --to 2h --dry-run
  broker groups seek billing --topic orders --partition 3 --to 1200
  broker groups seek billing --topic orders --partition 3 --to +1`,
	}
	return a.seekCommand(c, kindGroup)
}

// seekCommand completes c as the seek of a group or a queue.
func (a commands) seekCommand(c *cobra.Command, kind string) *cobra.Command {
	var topics []string
	var partition int
	var to, datetime string
	var clock command.ClockFlag
	var force, dryRun, yes, asJSON bool
	c.Args = cobra.ExactArgs(1)
	c.RunE = a.conn.Run(func(ctx context.Context, client *apiclient.Client, args []string) error {
		if datetime != "" {
			t, err := units.ParseTime(datetime, time.UTC)
			if err != nil {
				return command.Usagef(c, "--to-datetime: %w", err)
			}
			if to != "" {
				return command.Usagef(c, "--to-datetime cannot be used with --to")
			}
			to, clock.Record = t.Format(time.RFC3339Nano), clock.Record || !clock.Given
		}
		request, err := a.seekRequest(strings.TrimSpace(to))
		if err != nil {
			return command.Usage(c, err)
		}
		if request.To == topology.SeekTime {
			request.Clock = clock.Wire()
		} else {
			a.WarnUnused(c, "time", "unless --to is a time")
		}
		if len(topics) == 0 && kind == kindGroup {
			return command.Usagef(c, "--topic is required")
		}
		if c.Flags().Changed("partition") {
			if partition < 0 || partition > math.MaxInt32 {
				return command.Usagef(c, "invalid --partition %d: out of range", partition)
			}
			request.Partition = new(topology.Partition(partition))
		}
		request.Force, request.DryRun = force, dryRun
		if kind == kindQueue {
			topics, err = topicsToSeek(c, client, args[0], topics)
			if err != nil {
				return err
			}
		}
		s := seeker{Env: a.Env, client: client, kind: kind, name: args[0], request: request, maySkip: datetime != "" && kind == kindGroup}
		if request.Offset != nil && request.Offset.LooksLikeTime() {
			if err := a.checkAmbiguousOffset(ctx, client, topics, int64(*request.Offset)); err != nil {
				return err
			}
		}
		changes, err := s.run(ctx, command.Distinct(topics), yes)
		if err == nil || len(changes) > 0 {
			err = errors.Join(err, a.printChanges(changes, asJSON))
		}
		if err == nil && dryRun {
			a.Notef("Dry run: no offsets were changed.")
		}
		return err
	})
	f := c.Flags()
	f.StringArrayVarP(&topics, "topic", "t", nil, "topic to seek on; may be repeated")
	f.IntVarP(&partition, "partition", "p", 0, "seek only this partition (default: all)")
	f.StringVar(&to, "to", "", "`TARGET`: earliest, latest, an offset, +N, -N or a time")
	f.StringVar(&datetime, "to-datetime", "", "seek to a `TIME` as Kafka's tools do: by record timestamps, in UTC unless it has a zone, and for a group also forward")
	clock.Register(c, "--to")
	f.BoolVar(&dryRun, "dry-run", false, "show the new offsets without changing anything")
	f.BoolVar(&force, "force", false, "seek even if the group has live members")
	f.BoolVar(&asJSON, "json", false, "print JSON")
	command.YesFlag(c, &yes)
	command.CompleteFlag(c, "to", command.Words("earliest", "latest"))
	return c
}

// seekRequest parses --to.
func (a commands) seekRequest(to string) (topology.SeekRequest, error) {
	if to == "" {
		return topology.SeekRequest{}, errors.New("--to is required: earliest, latest, an offset, +N, -N or a time")
	}
	if end, err := units.ParseEnum(to, topology.SeekEarliest, topology.SeekLatest); err == nil {
		return topology.SeekRequest{To: end}, nil
	}
	if n, err := strconv.ParseInt(to, 10, 64); err == nil {
		if to[0] == '+' || to[0] == '-' {
			return topology.SeekRequest{To: topology.SeekShift, Shift: &n}, nil
		}
		return topology.SeekRequest{To: topology.SeekOffset, Offset: new(topology.Offset(n))}, nil
	}
	t, warning, err := preview.SeekTime(to, time.Local, a.Now())
	if err != nil {
		return topology.SeekRequest{}, fmt.Errorf("invalid --to %q: must be earliest, latest, an offset, +N, -N or a time (2026-03-01T08:00:00Z, @1772352000000, 15m)", to)
	}
	if warning != "" {
		a.Warn(warning)
	}
	return topology.SeekRequest{To: topology.SeekTime, Time: t.UTC().Format(time.RFC3339Nano)}, nil
}

// checkAmbiguousOffset accepts a number that looks like a time only if every topic has that offset.
func (a commands) checkAmbiguousOffset(ctx context.Context, client *apiclient.Client, topics []string, n int64) error {
	const hint = "write a time as @MILLISECONDS or 2026-03-01"
	for _, name := range topics {
		topic, _, err := client.Topic(ctx, name)
		if err != nil {
			return command.Explain(err, "topic "+name)
		}
		if !slices.ContainsFunc(topic.Logs, func(l core.PartitionInfo) bool { return int64(l.Start) <= n && n <= int64(l.HighWatermark) }) {
			return fmt.Errorf("--to %d looks like a timestamp or date, and topic %s has no such offset; %s", n, name, hint)
		}
	}
	a.Notef("Using %d as an offset; %s.", n, hint)
	return nil
}

func (a commands) printChanges(changes []topology.PositionChange, asJSON bool) error {
	t := command.NewTable("TOPIC", ">PARTITION", ">FROM", ">TO")
	for _, p := range changes {
		t.Row(p.Topic, strconv.Itoa(int(p.Partition)), command.Optional(p.From), strconv.FormatInt(int64(p.To), 10))
	}
	return a.PrintResult(asJSON, changes, t.String())
}
