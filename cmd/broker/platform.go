package main

import (
	"fmt"

	"github.com/spf13/cobra"
)

// requireUnix disables a command that runs a broker if goos is Windows. Storage depends on syncing
// directories and on renaming and deleting open files.
func requireUnix(goos string, cmd *cobra.Command) *cobra.Command {
	if goos == "windows" {
		cmd.Short += " (not supported on Windows)"
		cmd.RunE = func(cmd *cobra.Command, _ []string) error {
			return fmt.Errorf("%s is not supported on Windows: run the broker in WSL 2 or Docker; the client commands work here", cmd.Name())
		}
	}
	return cmd
}
