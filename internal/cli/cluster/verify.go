package cluster

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/skeinmq/skein/internal/apiclient"
	"github.com/skeinmq/skein/internal/base/units"
	"github.com/skeinmq/skein/internal/cli/command"
	"github.com/skeinmq/skein/internal/metadata/upkeep"
)

// errFindings fails "cluster verify" if it found a problem.
var errFindings = errors.New("cluster verification failed")

func (a commands) clusterVerifyCommand() *cobra.Command {
	var (
		asJSON bool
		quick  bool
		rate   int64
		wait   time.Duration
	)
	c := &cobra.Command{
		Use: "verify", Short: "Verify the ring, generations and replica consistency",
		Long: `Verify that the brokers agree, that the ranges cover the ring and have a quorum,
and that all replicas hold identical copies of every retained record. Brokers
checksum their logs at no more than --rate; no records are transferred. Each
problem is printed with a remedy, and the exit code is 1 if there are any.`,
		Example: `  broker cluster verify
  broker cluster verify --quick
  broker cluster verify --rate 200MiB --json`,
		Args: cobra.NoArgs,
	}
	c.RunE = a.conn.Run(func(ctx context.Context, client *apiclient.Client, _ []string) error {
		if rate < 1<<10 {
			return command.Usagef(c, "invalid --rate %s: must be at least 1KiB", command.FormatBytes(rate))
		}
		opt := upkeep.Options{Rate: rate, Patience: wait}
		if quick {
			opt.Rate = 0
		}
		if a.Terminal(a.Err) {
			opt.Progress = func(done, all int) {
				a.Status(fmt.Sprintf("%s comparing log %d of %d", progressBar(int64(done), int64(all)), done+1, all))
			}
		}
		report, err := upkeep.Verify(ctx, client, opt)
		a.Status("")
		if err != nil {
			return command.Explain(err, "cluster")
		}
		err = a.PrintResult(asJSON, report, describeReport(&report, quick))
		if err == nil && len(report.Findings) > 0 {
			return errFindings
		}
		return err
	})
	c.Flags().BoolVar(&asJSON, "json", false, "print JSON")
	c.Flags().BoolVar(&quick, "quick", false, "do not read records; rely on the brokers to report those that they lack")
	c.Flags().Var(command.BytesFlag(&rate, 64<<20), "rate", "total read rate of all brokers, in bytes per second")
	c.Flags().Var(command.DurationFlag(&wait, 5*time.Second), "wait", "how long to retry transient failures, such as a leader change")
	return c
}

func describeReport(r *upkeep.Report, quick bool) string {
	out := new(strings.Builder)
	for _, f := range r.Findings {
		fmt.Fprintf(out, "%s: %s\n    %s\n", f.Where, f.What, f.Do)
	}
	for _, note := range r.Notes {
		fmt.Fprintf(out, "Note: %s.\n", note)
	}
	if len(r.Findings)+len(r.Notes) > 0 {
		fmt.Fprintln(out)
	}
	fmt.Fprintf(out, "Checked: %s, %s", units.Count(r.Brokers, "broker"), units.Count(r.Ranges, "range"))
	if !quick {
		fmt.Fprintf(out, ", %s of %s on all replicas (%s read)",
			units.Count(r.Records, "record"), units.Count(r.Logs, "log"), command.FormatBytes(r.Bytes))
	}
	problems := "No problems"
	if len(r.Findings) > 0 {
		problems = units.Count(len(r.Findings), "problem")
	}
	return out.String() + ". " + problems + " found.\n"
}
