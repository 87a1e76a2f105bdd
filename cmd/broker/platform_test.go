package main

import (
	"strings"
	"testing"

	"github.com/spf13/cobra"
)

func TestServingIsRejectedOnWindows(t *testing.T) {
	for _, cmd := range []*cobra.Command{devCommand(), serveCommand()} {
		err := requireUnix("windows", cmd).RunE(cmd, nil)
		if want := cmd.Name() + " is not supported on Windows"; err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("error = %v, want %q", err, want)
		}
	}
}
