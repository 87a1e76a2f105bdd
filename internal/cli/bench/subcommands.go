package bench

import (
	"fmt"

	"github.com/skeinmq/skein/internal/base/units"
	"github.com/skeinmq/skein/internal/cli/command"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/spf13/cobra"
)

func (a commands) benchProduceCommand() *cobra.Command {
	f := &benchFlags{}
	c := &cobra.Command{
		Use: "produce", Short: "Measure produce throughput and latency",
		Long: `Send records and measure throughput and acknowledgement latency. Without --rate,
only --in-flight limits sending. With --rate, records are sent on a schedule and
latency is measured from the scheduled time.

The default protocol is the Go client library, which sends batches directly to
the leaders and is the only one that retries. "binary" is the protocol of the
PolarStreams clients, "http" sends one record per request, and "ndjson" sends
--batch records per request.

Each key uses one connection, so 'bench consume --check' can verify its order.`,
		Example: `  broker bench produce --records 1000000 --size 1KiB --keys 100000
  broker bench produce --protocol binary --keys 100000
  broker bench produce --protocol http --size 100 --duration 10s
  broker bench produce --protocol ndjson --batch 100
  broker bench produce --rate 500 --duration 30s --json`,
		Args: cobra.NoArgs,
		RunE: func(c *cobra.Command, _ []string) error {
			config, err := f.produceConfig(c)
			if err != nil {
				return command.Usage(c, err)
			}
			if err := topology.CheckTopicName(f.topic, false); err != nil {
				return command.Usage(c, err)
			}
			ctx := c.Context()
			if config.Addrs, err = a.prepare(ctx, c, f); err != nil {
				return err
			}
			config.Credentials = a.produceCredentials()
			p, err := NewProducer(config)
			if err != nil {
				return command.Usage(c, err)
			}
			var rate command.Progress
			return a.measure(ctx, f, load{run: p.Run, report: p.Report, progress: func(s float64) string {
				return fmt.Sprintf("%.0f s  %s, %s errors", s, rate.Text("acknowledged", p.Acked()), command.Thousands(p.Failed()))
			}})
		},
	}
	f.registerCommon(c)
	f.registerProduce(c, Library, 100_000, 0)
	return c
}

func (a commands) benchConsumeCommand() *cobra.Command {
	f := &benchFlags{}
	c := &cobra.Command{
		Use: "consume", Short: "Measure consumer group throughput and verify records",
		Long: `Consume a topic as a group and measure throughput from the first record to the
last. The command stops at the end of the topic, or after --records records, and
fails if fewer arrive. By default, members use the Go client library and fetch
from each leader. With --format binary or records they poll a single broker.

--check verifies that each record arrives exactly once and in order per key.`,
		Example: `  broker bench consume --members 3
  broker bench produce -n 1000000 --keys 100000 --run r1 && broker bench consume --members 3 -n 1000000 --run r1 --check`,
		Args: cobra.NoArgs,
		RunE: func(c *cobra.Command, _ []string) error {
			config, err := a.consumeConfig(c, f)
			defer closeAll(config.Clients)
			if err != nil {
				return command.Usage(c, err)
			}
			from, err := units.ParseEnum(f.from, units.Earliest, units.Latest)
			if err != nil {
				return command.Usagef(c, "invalid --from %q: must be earliest or latest", f.from)
			}
			config.Records, config.Latest = f.records, from == units.Latest
			if f.run != "" && !f.check {
				return command.Usagef(c, "--run requires --check")
			}
			if f.check {
				config.Checker = NewChecker(f.run)
			}
			consumer, err := NewConsumer(config)
			if err != nil {
				return command.Usage(c, err)
			}
			ctx := c.Context()
			if err := consumer.Join(ctx); err != nil {
				return command.Explain(err, "group "+f.group)
			}
			var rate command.Progress
			err = a.measure(ctx, f, load{run: consumer.Run, report: consumer.Report, progress: func(s float64) string {
				return fmt.Sprintf("%.0f s  %s", s, rate.Text("received", consumer.Records()))
			}})
			if err == nil && f.records > 0 && consumer.Records() < f.records && ctx.Err() == nil {
				return fmt.Errorf("received only %d of %d records", consumer.Records(), f.records)
			}
			return err
		},
	}
	f.registerCommon(c)
	f.registerConsume(c, Library, 1)
	fs := c.Flags()
	fs.Int64VarP(&f.records, "records", "n", 0, "stop after this many records (default: at the end of the topic)")
	fs.StringVar(&f.from, "from", "earliest", "where a new group starts: earliest or latest")
	fs.BoolVar(&f.check, "check", false, "verify that each record arrives exactly once and in order per key")
	fs.StringVar(&f.run, "run", "", "check only records of this run")
	return c
}

func (a commands) benchEndToEndCommand() *cobra.Command {
	f := &benchFlags{}
	c := &cobra.Command{
		Use: "end-to-end", Aliases: []string{"e2e"}, Short: "Measure end-to-end latency",
		Long: `Send records at a fixed rate and consume them as a group with long polls. Measure
the latency from each record's scheduled time to its acknowledgement and to its
delivery, and verify that each acknowledged record arrives exactly once.

By default each record is one binary-protocol request and members poll a single
broker. Use --protocol client --format client to measure the Go client library.`,
		Example: `  broker bench end-to-end --rate 500 --duration 10s
  broker bench end-to-end --protocol client --format client
  broker bench end-to-end --protocol http --rate 200 --records 2000 --size 100 --keys 50`,
		Args: cobra.NoArgs,
		RunE: func(c *cobra.Command, _ []string) error {
			if f.rate <= 0 {
				return command.Usagef(c, "--rate must be greater than 0")
			}
			produce, err := f.produceConfig(c)
			if err != nil {
				return command.Usage(c, err)
			}
			consume, err := a.consumeConfig(c, f)
			defer closeAll(consume.Clients)
			if err != nil {
				return command.Usage(c, err)
			}
			ctx := c.Context()
			if produce.Addrs, err = a.prepare(ctx, c, f); err != nil {
				return err
			}
			produce.Credentials = a.produceCredentials()
			e, err := NewEndToEnd(produce, consume)
			if err != nil {
				return command.Usage(c, err)
			}
			var sent, received command.Progress
			return a.measure(ctx, f, load{run: e.Run, report: e.Report, progress: func(s float64) string {
				return fmt.Sprintf("%.0f s  %s, %s, %s errors", s, sent.Text("acknowledged", e.Acked()), received.Text("received", e.Received()), command.Thousands(e.Failed()))
			}})
		},
	}
	f.registerCommon(c)
	f.registerProduce(c, Binary, 5_000, 500)
	f.registerConsume(c, PollBinary, 1)
	return c
}
