package schedules

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/skeinmq/skein/internal/apiclient"
	"github.com/skeinmq/skein/internal/cli/command"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/spf13/cobra"
)

func (a commands) runCommand() *cobra.Command {
	var asJSON bool
	c := &cobra.Command{
		Use: "run SCHEDULE", Short: "Write a schedule's record now",
		Long: `Write a schedule's record now, even if it is paused or its last job is unfinished.
Its next run stays as it is.`,
		Example: "  broker schedules run nightly",
		Args:    cobra.ExactArgs(1),
		RunE: a.conn.Run(func(ctx context.Context, client *apiclient.Client, args []string) error {
			result, err := client.RunSchedule(ctx, args[0])
			if err != nil {
				return explain(err, args[0])
			}
			outcome := "wrote job " + result.JobID
			if result.JobID == "" {
				outcome = "will write its job as soon as it can; see 'broker schedules describe'"
			}
			return a.PrintResult(asJSON, result, fmt.Sprintf("Schedule %s %s\n", command.PrintableID(args[0]), outcome))
		}),
	}
	c.Flags().BoolVar(&asJSON, "json", false, "print the result as JSON")
	return c
}

// recentJobs returns the states of a schedule's jobs, the latest first, and any problem that they show.
func recentJobs(s topology.Schedule) string {
	if s.Outcomes == nil {
		return "-"
	}
	if s.StandbyOf != "" {
		return "at the source"
	}
	var words []string
	for _, run := range s.Outcomes.Runs {
		words = append(words, cmp.Or(string(run.State()), "written"))
	}
	problem := s.Outcomes.Problem(s.LastSkipped)
	if problem != "" {
		words = append(words, "("+string(problem)+")")
	}
	return cmp.Or(strings.Join(words, " "), "-")
}

// runFields returns the lines of "describe" that only some schedules have.
func runFields(s topology.Schedule) (fields [][2]string) {
	if s.TimeZoneData != "" {
		fields = append(fields, [2]string{"Zone data", s.TimeZoneData})
	}
	if s.SkipIfUnfinished {
		fields = append(fields, [2]string{"Skips", "while its job is unfinished; last skipped: " + command.FormatTime(s.LastSkipped)})
	}
	if s.Outcomes == nil {
		return fields
	}
	fields = append(fields, [2]string{"Recent jobs", recentJobs(s)})
	for _, run := range s.Outcomes.Runs {
		line := command.FormatTime(run.Time) + "  " + run.JobID
		for _, queue := range slices.Sorted(maps.Keys(run.States)) {
			line += fmt.Sprintf("  %s in %s", run.States[queue], command.PrintableID(queue))
		}
		if run.Manual {
			line += "  (manual)"
		}
		fields = append(fields, [2]string{"", line})
	}
	return fields
}
