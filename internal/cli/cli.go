package cli

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"os/signal"
	"sync"
	"syscall"
	"time"

	"github.com/mattn/go-isatty"
	"github.com/skeinmq/skein/internal/links/source"
	"github.com/skeinmq/skein/internal/transport/apiclient"
	"github.com/spf13/cobra"
)

// Options are what the commands take from their surroundings. The zero value is that of a process.
type Options struct {
	In       io.Reader           // default os.Stdin
	Out, Err io.Writer           // default os.Stdout, os.Stderr
	Getenv   func(string) string // default os.Getenv
	Now      func() time.Time    // default time.Now
	Terminal func(any) bool      // tells whether In, Out or Err is a terminal

	// LinkConverter is required by "broker link check". It is the broker's own.
	LinkConverter source.Converter
}

// Commands are the client commands, for a root that Finish makes ready. Each prints its results to o.Out and returns its error
// unprinted: the caller writes it to stderr and exits with ExitCode. A signal is the end of the context that they run with.
func Commands(o Options) []*cobra.Command {
	a := &app{Options: o.withDefaults()}
	commands := []*cobra.Command{
		a.produceCommand(), a.consumeCommand(), a.transactCommand(), a.topicsCommand(), a.groupsCommand(), a.transactionsCommand(), a.schemasCommand(), a.clusterCommand(), a.linkCommand(), a.restoreCommand(), a.backupsCommand(), a.benchCommand(),
		a.usersCommand(), a.tokensCommand(), a.aclsCommand(), a.quotasCommand(), a.accountsCommand(), a.whoamiCommand(), a.contextsCommand(),
	}
	for _, c := range commands {
		a.share(c)
	}
	return commands
}

func (o Options) withDefaults() Options {
	if o.In == nil {
		o.In = os.Stdin
	}
	if o.Out == nil {
		o.Out = os.Stdout
	}
	if o.Err == nil {
		o.Err = os.Stderr
	}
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

// app holds what all commands share. Flags are parsed into it, so one app runs one command.
type app struct {
	Options
	connectionFlags connection
	contextFlag     string
	broker          string                // set by connect
	credentials     apiclient.Credentials // set by connect

	timeout  time.Duration
	patience time.Duration // how long what fails is tried again; 0 is for ever
	warned   sync.Map      // keys of the warnings already printed
	errMu    sync.Mutex    // guards writes to Err, and:
	passing  bool          // the last line on it is one of status
}

// share adds what all client commands have: flags, and a quiet end when nobody reads their output any more.
func (a *app) share(top *cobra.Command) {
	endWithPipe(top)
	top.PersistentPreRunE = func(c *cobra.Command, _ []string) error {
		if watch, _ := c.Flags().GetBool("watch"); !watch {
			a.warnUnused(c, "interval", "without --watch")
		}
		return rejectEmptyFlags(c)
	}
	f := top.PersistentFlags()
	a.connectionFlags.register(f)
	f.StringVar(&a.contextFlag, "context", "", "`NAME` of the context to connect with (env SKEIN_CONTEXT)")
	f.Var(newDurationFlag(&a.timeout, 15*time.Second), "timeout", "timeout for each request")
	acceptSynonyms(top)
}

// endWithPipe makes a write to a closed pipe fail instead of ending the process, so that a member can leave its group, and takes
// that failure for the end: head and its like have what they want.
func endWithPipe(c *cobra.Command) {
	if run := c.RunE; run != nil {
		c.RunE = func(c *cobra.Command, args []string) error {
			broken := make(chan os.Signal, 1)
			signal.Notify(broken, syscall.SIGPIPE)
			defer signal.Stop(broken)
			err := run(c, args)
			var output *fs.PathError // a connection that breaks is none
			if errors.As(err, &output) && errors.Is(output, syscall.EPIPE) {
				return nil
			}
			return err
		}
	}
	for _, sub := range c.Commands() {
		endWithPipe(sub)
	}
}

// client creates an API client from the flags, the environment and the selected context.
func (a *app) client(c *cobra.Command) (*apiclient.Client, error) {
	if err := a.connect(c); err != nil {
		return nil, err
	}
	client, err := apiclient.New(apiclient.Config{Brokers: a.broker, Credentials: a.credentials, Timeout: a.timeout, Warn: a.warn})
	if err != nil {
		return nil, usagef(c, "--broker: %w", err)
	}
	return client, nil
}

// ask makes the RunE of a command that needs no more than its arguments and a client.
func (a *app) ask(run func(ctx context.Context, client *apiclient.Client, args []string) error) func(*cobra.Command, []string) error {
	return func(c *cobra.Command, args []string) error {
		client, err := a.client(c)
		if err != nil {
			return err
		}
		return run(c.Context(), client, args)
	}
}

// note writes a line for people to stderr.
func (a *app) note(format string, args ...any) {
	a.errMu.Lock()
	defer a.errMu.Unlock()
	a.clear()
	fmt.Fprintf(a.Err, format+"\n", args...)
}

// warn prints a warning to stderr, unless the same text has been printed before.
func (a *app) warn(text string) { a.warnOnce(text, text) }

// warnOnce prints only the first warning with a given key.
func (a *app) warnOnce(key, text string) {
	if _, repeated := a.warned.LoadOrStore(key, true); !repeated {
		a.note("Warning: %s", text)
	}
}

// open opens an input file; "-" is stdin.
func (a *app) open(name string) (io.ReadCloser, error) {
	if name == "-" {
		return io.NopCloser(a.In), nil
	}
	return os.Open(name)
}

// inputName is the name of an input file in messages.
func inputName(name string) string {
	if name == "-" {
		return "stdin"
	}
	return name
}

// status shows a line on a terminal that the next one takes the place of; "" takes it away.
func (a *app) status(line string) {
	a.errMu.Lock()
	defer a.errMu.Unlock()
	a.clear()
	if line != "" {
		fmt.Fprint(a.Err, line)
		a.passing = true
	}
}

func (a *app) clear() {
	if a.passing {
		fmt.Fprint(a.Err, "\r\x1b[K")
		a.passing = false
	}
}

// describeEach prints the result of get for each name, as JSON or as text separated by empty lines.
// kind is a noun such as "topic".
func describeEach[T any](a *app, kind string, names []string, asJSON bool, get func(name string) (T, json.RawMessage, error), text func(T) error) error {
	for i, name := range names {
		v, raw, err := get(name)
		switch {
		case err != nil:
			return explain(err, kind+" "+name)
		case asJSON:
			err = a.printJSON(raw)
		default:
			if i > 0 {
				fmt.Fprintln(a.Out)
			}
			err = text(v)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// printJSON writes v, indented, as one document.
func (a *app) printJSON(v any) error {
	b, err := json.Marshal(v)
	if err != nil {
		return fmt.Errorf("encode the result: %w", err)
	}
	var out bytes.Buffer
	if err := json.Indent(&out, b, "", "  "); err != nil {
		return fmt.Errorf("encode the result: %w", err)
	}
	out.WriteByte('\n')
	_, err = a.Out.Write(out.Bytes())
	return err
}

// listCommand returns "broker GROUP list", which prints a table or the broker's JSON.
func listCommand[T any](a *app, group string, list func(*apiclient.Client, context.Context) ([]T, json.RawMessage, error), format func([]T) *table) *cobra.Command {
	var asJSON bool
	c := &cobra.Command{
		Use: "list", Aliases: []string{"ls"}, Short: "List " + group,
		Example: "  broker " + group + " list --json",
		Args:    cobra.NoArgs,
		RunE: a.ask(func(ctx context.Context, client *apiclient.Client, _ []string) error {
			items, raw, err := list(client, ctx)
			if err != nil {
				return explain(err, group)
			}
			if asJSON {
				return a.printJSON(raw)
			}
			return format(items).write(a.Out)
		}),
	}
	c.Flags().BoolVar(&asJSON, "json", false, "print JSON")
	return c
}
