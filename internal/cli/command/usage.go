package command

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/signal"
	"strconv"
	"strings"
	"syscall"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
)

// helpWidth is the column at which flag descriptions wrap.
const helpWidth = 110

// usageError is an invalid command line. The command has done nothing.
type usageError struct {
	command string // "broker produce"
	err     error
}

func (e *usageError) Error() string {
	return fmt.Sprintf("%v\nSee '%s --help'.", e.err, e.command)
}

func (e *usageError) Unwrap() error { return e.err }

// Usage marks err as a mistake in the command line of c. The message then points to c's help, and
// the exit code is 2.
func Usage(c *cobra.Command, err error) error { return &usageError{command: c.CommandPath(), err: err} }

func Usagef(c *cobra.Command, format string, args ...any) error {
	return Usage(c, fmt.Errorf(format, args...))
}

// Finish installs the shared argument checks, error messages and usage template on root and all its
// subcommands. Call it once the tree is complete.
func Finish(root *cobra.Command) {
	root.SilenceErrors, root.SilenceUsage = true, true
	root.SetFlagErrorFunc(func(c *cobra.Command, err error) error { return Usage(c, withEquivalent(c, flagError(err))) })
	root.SetUsageTemplate(strings.NewReplacer(
		".FlagUsages", ".FlagUsagesWrapped "+strconv.Itoa(helpWidth),
		"{{if .Runnable}}", "{{if not .HasAvailableSubCommands}}", // a Group runs only to show its help
	).Replace(root.UsageTemplate()))
	walk(root, finishArgs)
}

func finishArgs(c *cobra.Command) {
	checkFlags(c.Flags())
	checkFlags(c.PersistentFlags())
	if check := c.Args; check != nil {
		c.Args = func(c *cobra.Command, args []string) error {
			if err := checkSplitValues(c, args); err != nil {
				return err
			}
			if check(c, args) != nil {
				return Usage(c, argsError(c, args))
			}
			return checkMissingDashes(c, args)
		}
	}
}

// flagError rewrites pflag's error for an invalid value, so that it does not name strconv
// functions.
func flagError(err error) error {
	wrong, ok := errors.AsType[*pflag.InvalidValueError](err)
	if !ok {
		return err
	}
	cause := errors.Unwrap(wrong)
	if number, ok := errors.AsType[*strconv.NumError](cause); ok { // of an item in a list
		cause = fmt.Errorf("%q is not a valid number", number.Num)
	}
	return fmt.Errorf("--%s: %w", wrong.GetFlag().Name, cause)
}

// argsError describes missing or extra arguments, using the usage line of c.
func argsError(c *cobra.Command, args []string) error {
	_, takes, _ := strings.Cut(c.Use, " ")
	switch {
	case takes == "" || strings.HasPrefix(takes, "-"):
		return fmt.Errorf("unexpected argument %q: '%s' takes only flags", args[0], c.CommandPath())
	case len(args) == 0:
		return fmt.Errorf("missing argument %s; usage: %s %s", strings.Trim(strings.Fields(takes)[0], "."), c.CommandPath(), takes)
	case len(args) < requiredArgs(takes):
		return fmt.Errorf("too few arguments; usage: %s %s", c.CommandPath(), takes)
	}
	return fmt.Errorf("unexpected argument %q; usage: %s %s", args[len(args)-1], c.CommandPath(), takes)
}

// requiredArgs counts the placeholders of a usage line up to its first optional part or flag.
func requiredArgs(takes string) int {
	if end := strings.IndexAny(takes, "[(|-"); end >= 0 {
		takes = takes[:end]
	}
	return len(strings.Fields(takes))
}

// endWithPipe makes c treat a closed stdout as success, as when piped into head. It catches SIGPIPE
// so that the write fails instead of killing the process, and a consumer can still leave its group.
func endWithPipe(c *cobra.Command) {
	if run := c.RunE; run != nil {
		c.RunE = func(c *cobra.Command, args []string) error {
			broken := make(chan os.Signal, 1)
			signal.Notify(broken, syscall.SIGPIPE)
			defer signal.Stop(broken)
			err := run(c, args)
			// A PathError excludes EPIPE on a network connection.
			if output, ok := errors.AsType[*fs.PathError](err); ok && errors.Is(output, syscall.EPIPE) {
				return nil
			}
			return err
		}
	}
}
