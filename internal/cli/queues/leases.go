package queues

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/skeinmq/skein/internal/apiclient"
	"github.com/skeinmq/skein/internal/cli/command"
	"github.com/spf13/cobra"
)

// topicFlag adds --topic, which a worker must give, to c.
func (a commands) topicFlag(c *cobra.Command, topics *[]string) {
	c.Flags().StringArrayVarP(topics, "topic", "t", nil, "`TOPIC` to receive from (required); repeat it for priorities, highest first")
	c.PreRunE = func(c *cobra.Command, _ []string) error {
		if len(*topics) == 0 {
			return command.Usagef(c, "--topic is required")
		}
		if slices.Contains(*topics, "") {
			return command.Usagef(c, "--topic must not be empty")
		}
		return nil
	}
}

func (a commands) receiveCommand() *cobra.Command {
	c := &cobra.Command{
		Use: "receive QUEUE --topic TOPIC", Short: "Lease records and print them as JSON lines",
		Long: `Lease records and print them as JSON lines. Pass each "receipt" to ack or nack
before the lease ends. Prints nothing if no record is ready.`,
		Example: "  broker queues receive resize --topic jobs --wait 20s --lease 5m",
		Args:    cobra.ExactArgs(1),
	}
	var topics []string
	var wait, lease time.Duration
	a.topicFlag(c, &topics)
	num := c.Flags().IntP("num", "n", 1, "lease up to `N` records")
	decode := c.Flags().Bool("decode", false, "print keys and values that have a schema as JSON")
	c.Flags().Var(command.DurationFlag(&wait, 0), "wait", "how long to wait for the first record")
	c.Flags().Var(command.DurationFlag(&lease, 0), "lease", "duration of the leases (default: the queue's)")
	c.RunE = a.conn.Run(func(ctx context.Context, client *apiclient.Client, args []string) error {
		query := url.Values{"topic": topics, "maxRecords": {strconv.Itoa(*num)}, "decode": {strconv.FormatBool(*decode)}}
		if c.Flags().Changed("lease") {
			query.Set("lease", lease.String())
		}
		records, err := client.Receive(ctx, args[0], query, wait)
		if err != nil {
			return explain(err, args[0])
		}
		var out bytes.Buffer
		for _, r := range records {
			_ = json.Compact(&out, r) // it was just decoded
			out.WriteByte('\n')
		}
		_, err = out.WriteTo(a.Out)
		return err
	})
	return c
}

func (a commands) ackCommand() *cobra.Command {
	return a.withReceipts(func() map[string]any { return map[string]any{} }, &cobra.Command{
		Use: "ack QUEUE RECEIPT...", Short: "Acknowledge leased records",
		Example: `  broker queues ack resize "$receipt"`,
	})
}

func (a commands) nackCommand() *cobra.Command {
	c := &cobra.Command{
		Use: "nack QUEUE RECEIPT...", Short: "Retry or dead-letter leased records",
		Example: `  broker queues nack resize "$receipt" --delay 1m --reason 'disk full'`,
	}
	var delay time.Duration
	c.Flags().Var(command.DurationFlag(&delay, 0), "delay", "wait before the next delivery (default: the queue's backoff)")
	reason := c.Flags().String("reason", "", "`TEXT` that says why the records failed")
	dead := c.Flags().Bool("dead", false, "dead-letter the records at once")
	return a.withReceipts(func() map[string]any {
		body := map[string]any{"reason": *reason, "dead": *dead}
		if c.Flags().Changed("delay") {
			body["delay"] = delay.String()
		}
		return body
	}, c)
}

// withReceipts completes c as a command that posts its receipts and options to the route with its name.
func (a commands) withReceipts(options func() map[string]any, c *cobra.Command) *cobra.Command {
	c.Args = cobra.MinimumNArgs(1)
	c.RunE = a.conn.Run(func(ctx context.Context, client *apiclient.Client, args []string) error {
		if len(args) == 1 {
			return command.Usagef(c, "missing argument RECEIPT")
		}
		body := options()
		body["receipts"] = args[1:]
		var result struct{ Lost []string }
		_, err := client.Call(ctx, http.MethodPost, apiclient.QueuePath(args[0])+"/"+c.Name(), body, &result)
		if len(result.Lost) > 0 {
			return fmt.Errorf("the other records were settled, but these leases were lost: %s", strings.Join(result.Lost, " "))
		}
		return explain(err, args[0])
	})
	return c
}
