package groups

import (
	"context"
	"encoding/json"
	"fmt"
	"strconv"
	"time"

	"github.com/spf13/cobra"

	"github.com/skeinmq/skein/internal/apiclient"
	"github.com/skeinmq/skein/internal/base/units"
	"github.com/skeinmq/skein/internal/cli/command"
	"github.com/skeinmq/skein/internal/core/topology"
)

func (a commands) groupsConfigCommand() *cobra.Command {
	var maxDeliveries, retryDelay, retryDelayMax, topic, countTimeouts string
	var asJSON bool
	c := &cobra.Command{
		Use: "config GROUP", Short: "Show or change a group's retry and dead-letter settings",
		Long: `Show or change how a group handles nacked records: the delivery limit, the retry
backoff and the dead-letter topic. The value "default" resets a setting.

The libraries' consume functions do not nack. They retry a failing record in
place, with the limit and the backoff that the program sets.

With --count-timeouts, a session timeout or consumer crash also counts as a failed
delivery. The unacknowledged records are redelivered in smaller batches until the
one that causes the failure is isolated, and only that one is dead-lettered.`,
		Example: `  broker groups config billing
  broker groups config billing --max-deliveries 3 --retry-delay 10s --retry-delay-max 10m
  broker groups config billing --max-deliveries 0     # retry forever
  broker groups config billing --count-timeouts
  broker groups config billing --dead-letter-topic default`,
		Args: cobra.ExactArgs(1),
	}
	c.RunE = a.conn.Run(func(ctx context.Context, client *apiclient.Client, args []string) error {
		patch := map[string]any{}
		if v := maxDeliveries; v == "default" {
			patch["maxDeliveries"] = nil
		} else if v != "" {
			n, err := strconv.Atoi(v)
			if err != nil || n < 0 {
				return command.Usagef(c, "invalid --max-deliveries %q: must be a positive integer, 0 (unlimited) or default", v)
			}
			patch["maxDeliveries"] = n
		}
		for name, v := range map[string]string{"retryDelay": retryDelay, "retryDelayMax": retryDelayMax} {
			if v == "default" {
				patch[name] = nil
			} else if v != "" {
				d, err := units.ParseDuration(v)
				if err == nil && d < 0 {
					err = fmt.Errorf("invalid duration %q: must not be negative", v)
				}
				if err != nil {
					return command.Usage(c, fmt.Errorf("%s: %w", map[string]string{"retryDelay": "--retry-delay", "retryDelayMax": "--retry-delay-max"}[name], err))
				}
				patch[name] = topology.Duration(d)
			}
		}
		if topic == "default" {
			patch["deadLetterTopic"] = nil
		} else if topic != "" {
			patch["deadLetterTopic"] = topic
		}
		if countTimeouts == "default" {
			patch["countTimeouts"] = nil
		} else if countTimeouts != "" {
			on, err := units.ParseBool(countTimeouts)
			if err != nil {
				return command.Usage(c, fmt.Errorf("--count-timeouts: %w", err))
			}
			patch["countTimeouts"] = on
		}
		var raw json.RawMessage
		var err error
		if len(patch) > 0 {
			raw, err = client.PatchGroup(ctx, args[0], patch)
		} else {
			_, raw, err = client.GroupSettings(ctx, args[0])
		}
		if err != nil {
			return command.Explain(err, "group "+args[0])
		}
		if limit, _ := patch["maxDeliveries"].(int); limit > 0 {
			a.Notef("Note: this limit counts nacks. A library's consume retries in place instead; limit that with its max attempts option.")
		}
		if asJSON {
			return a.PrintJSON(raw)
		}
		return a.printSettings(raw)
	})
	f := c.Flags()
	f.StringVar(&maxDeliveries, "max-deliveries", "", "dead-letter a record after `N` failed deliveries; 0 is unlimited")
	f.StringVar(&retryDelay, "retry-delay", "", "`DURATION` before the first redelivery; doubles after each nack")
	f.StringVar(&retryDelayMax, "retry-delay-max", "", "maximum `DURATION` between redeliveries")
	f.StringVar(&topic, "dead-letter-topic", "", "`TOPIC` that receives dead letters")
	f.StringVar(&countTimeouts, "count-timeouts", "", "count timeouts and crashes as failed deliveries; `VALUE` is true, false or default")
	f.Lookup("count-timeouts").NoOptDefVal = "true"
	f.BoolVar(&asJSON, "json", false, "print JSON")
	return c
}

func (a commands) printSettings(raw json.RawMessage) error {
	var s topology.GroupSettings
	if err := json.Unmarshal(raw, &s); err != nil {
		return fmt.Errorf("decode group settings: %w", err)
	}
	limit := strconv.Itoa(s.MaxDeliveries)
	if s.MaxDeliveries == 0 {
		limit = "0 (unlimited)"
	}
	return command.WriteFields(a.Out, [2]string{"Max deliveries", limit}, [2]string{"Retry delay", command.FormatDuration(time.Duration(s.RetryDelay))},
		[2]string{"Retry delay max", command.FormatDuration(time.Duration(s.RetryDelayMax))}, [2]string{"Dead letter topic", s.DeadLetterTopic},
		[2]string{"Count timeouts", strconv.FormatBool(s.CountTimeouts)})
}
