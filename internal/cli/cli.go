package cli

import (
	"cmp"
	"io"
	"os"
	"slices"
	"time"

	"github.com/mattn/go-isatty"
	"github.com/skeinmq/skein/internal/cli/accounts"
	"github.com/skeinmq/skein/internal/cli/apply"
	"github.com/skeinmq/skein/internal/cli/backups"
	"github.com/skeinmq/skein/internal/cli/bench"
	"github.com/skeinmq/skein/internal/cli/cluster"
	"github.com/skeinmq/skein/internal/cli/command"
	"github.com/skeinmq/skein/internal/cli/groups"
	"github.com/skeinmq/skein/internal/cli/jobs"
	"github.com/skeinmq/skein/internal/cli/link"
	"github.com/skeinmq/skein/internal/cli/queues"
	"github.com/skeinmq/skein/internal/cli/records"
	"github.com/skeinmq/skein/internal/cli/schedules"
	"github.com/skeinmq/skein/internal/cli/schemas"
	"github.com/skeinmq/skein/internal/cli/topics"
	"github.com/skeinmq/skein/internal/cli/transactions"
	"github.com/skeinmq/skein/internal/links/source"
	"github.com/spf13/cobra"
)

// Options replace parts of the process, for tests. The zero value uses the real ones.
type Options struct {
	In       io.Reader           // default os.Stdin
	Out, Err io.Writer           // default os.Stdout, os.Stderr
	Getenv   func(string) string // default os.Getenv
	Now      func() time.Time    // default time.Now
	Terminal func(any) bool      // reports whether In, Out or Err is a terminal

	// LinkConverter translates a link source's metadata as the broker would. "broker link check"
	// requires it.
	LinkConverter source.Converter
}

// Commands returns the client commands, for a root that is then passed to [command.Finish]. A command
// returns its error unprinted: the caller prints it and exits with [command.ExitCode]. To deliver a
// signal, cancel the command's context.
func Commands(o Options) []*cobra.Command {
	o = o.withDefaults()
	env := &command.Env{In: o.In, Out: o.Out, Err: o.Err, Getenv: o.Getenv, Now: o.Now, Terminal: o.Terminal}
	conn := command.NewConnection(env)
	all := slices.Concat(records.Commands(env, conn), backups.Commands(env, conn), accounts.Commands(env, conn), []*cobra.Command{
		topics.Command(env, conn), groups.Command(env, conn), queues.Command(env, conn, groups.QueueCommands(env, conn)),
		jobs.Command(env, conn), transactions.Command(env, conn), schemas.Command(env, conn),
		cluster.Command(env, conn), schedules.Command(env, conn), link.Command(env, conn, o.LinkConverter), bench.Command(env, conn), conn.ContextsCommand(),
		apply.Command(env, conn),
	})
	for _, c := range all {
		conn.Attach(c)
	}
	return all
}

func (o Options) withDefaults() Options {
	o.In, o.Out, o.Err = cmp.Or[io.Reader](o.In, os.Stdin), cmp.Or[io.Writer](o.Out, os.Stdout), cmp.Or[io.Writer](o.Err, os.Stderr)
	if o.Getenv == nil {
		o.Getenv = os.Getenv
	}
	if o.Now == nil {
		o.Now = time.Now
	}
	if o.Terminal == nil {
		o.Terminal = isTerminal
	}
	return o
}

func isTerminal(v any) bool {
	f, ok := v.(*os.File)
	return ok && isatty.IsTerminal(f.Fd())
}
