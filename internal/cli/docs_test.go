//go:build integration

package cli

import (
	"os"
	"strings"
	"testing"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
)

// docs/reference/cli.md names the common flags. The commands and their other flags are documented by --help.
func TestCommonFlagsAreListed(t *testing.T) {
	text, err := os.ReadFile("../../docs/reference/cli.md")
	if err != nil {
		t.Fatal(err)
	}
	page := string(text)
	for _, c := range root(Options{}).Commands() {
		if c.HasSubCommands() {
			continue
		}
		c.PersistentFlags().VisitAll(func(f *pflag.Flag) {
			if !strings.Contains(page, "`--"+f.Name+"`") {
				t.Errorf("docs/reference/cli.md does not name --%s of %s", f.Name, c.CommandPath())
			}
		})
	}
}

// Every command says what it does, and those that do something show an example.
func TestEveryCommandHasHelp(t *testing.T) {
	var walk func(c *cobra.Command)
	walk = func(c *cobra.Command) {
		if c.Short == "" || (!c.HasSubCommands() && c.Example == "") {
			t.Errorf("%s has no short help or no example", c.CommandPath())
		}
		for line := range strings.Lines(c.Long + "\n" + c.Example + "\n" + c.Flags().FlagUsages()) {
			if len(line) > 200 {
				t.Errorf("help of %s has a line of %d characters: %.60s...", c.CommandPath(), len(line), line)
			}
		}
		for _, sub := range c.Commands() {
			walk(sub)
		}
	}
	for _, c := range root(Options{}).Commands() {
		walk(c)
	}
}
