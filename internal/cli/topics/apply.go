package topics

import (
	"context"
	"errors"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/skeinmq/skein/internal/apiclient"
	"github.com/skeinmq/skein/internal/cli/command"
)

func (a commands) topicsApplyCommand() *cobra.Command {
	var files []string
	var dryRun, asJSON, yes bool
	c := &cobra.Command{
		Use: "apply -f FILE", Short: "Create and update topics from a YAML or JSON file",
		Long: `Create the topics in a YAML or JSON file and update the settings of those that
exist. Topics and settings that the file omits are unchanged; "default" or null
restores the broker's default, and a key without a value is an error. A YAML file
may hold several documents separated by "---".

A partition count is a minimum. A smaller topic gains partitions, which moves keys
between them, and a larger one gets a warning.

Every topic is checked before the first is changed. The command asks before it
lowers a setting that deletes records. Without a terminal or --yes, such a setting
keeps its value, with a warning. 'broker apply' reads the same files, and also
sets up queues, schedules, users, ACLs and quotas.

  topics:
    - name: orders
      partitions: 12
      config:
        retention: 30d         # or retentionMs: 2592000000
        retentionBytes: 10GiB
        maxRecordBytes: 1MiB
        segmentBytes: 128MiB
        segmentAge: 24h        # or segmentMs
    - name: audit
      config: {retention: none}`,
		Example: `  broker topics apply -f topics.yaml --dry-run
  broker topics apply -f topics.yaml
  cat topics.yaml | broker topics apply -f -`,
		Args: cobra.NoArgs,
		RunE: func(c *cobra.Command, _ []string) error {
			if len(files) == 0 {
				return command.Usagef(c, "--file is required; use - for stdin")
			}
			wanted, err := readTopicsFiles(a.Env, files)
			if err != nil {
				return err
			}
			client, err := a.conn.Client(c)
			if err != nil {
				return err
			}
			unattended := !dryRun && !yes && !a.CanAsk()
			changes, err := planTopics(c.Context(), client, wanted, unattended)
			if err != nil {
				return err
			}
			for _, change := range changes {
				change.WarnOfDifferences(a.Warn)
			}
			if dryRun {
				return a.printPlan(changes, asJSON)
			}
			if err := ConfirmLoss(c.Context(), a.Env, changes, yes); err != nil {
				return err
			}
			return a.applyTopics(c.Context(), client, changes, asJSON)
		},
	}
	c.Flags().StringArrayVarP(&files, "file", "f", nil, "YAML or JSON `FILE`; - is stdin (repeatable)")
	c.Flags().BoolVar(&dryRun, "dry-run", false, "show the changes and how many records they would delete, without applying them")
	c.Flags().BoolVar(&asJSON, "json", false, "print the changes as JSON")
	LowerFlag(c, &yes)
	return c
}

// LowerFlag adds --yes to a command that applies files.
func LowerFlag(c *cobra.Command, yes *bool) {
	c.Flags().BoolVarP(yes, "yes", "y", false, "lower the settings that delete records, without asking")
}

// applyTopics makes the planned changes.
func (a commands) applyTopics(ctx context.Context, client *apiclient.Client, changes []Change, asJSON bool) error {
	applied := []Change{}
	var failed error
	for _, change := range changes {
		err := change.Apply(ctx, client)
		if err != nil {
			failed = errors.Join(failed, command.Explain(err, "topic "+change.Name))
			continue
		}
		applied = append(applied, change)
		if !asJSON {
			fmt.Fprintln(a.Out, change.Text(false))
		}
	}
	if asJSON {
		return errors.Join(failed, a.PrintJSON(applied))
	}
	return failed
}
