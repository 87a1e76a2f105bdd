package command

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"strings"
	"time"

	"github.com/skeinmq/skein/internal/apiclient"
	"github.com/spf13/cobra"
)

// Connection holds the flags that say how to reach a cluster, and creates clients from them. Flags
// are parsed into it, so it serves one run of one command.
type Connection struct {
	Brokers     string                // comma-separated addresses; set by Client
	Credentials apiclient.Credentials // set by Client
	Timeout     time.Duration         // of each request

	env         *Env
	flags       settings
	contextFlag string
}

// NewConnection returns a Connection that takes its defaults from env and prints warnings there.
func NewConnection(env *Env) *Connection { return &Connection{env: env} }

// Attach gives a top-level command and its subcommands the connection flags, the shared flag
// checks, completions, and a quiet exit when stdout is closed.
func (conn *Connection) Attach(top *cobra.Command) {
	completers := conn.completers()
	walk(top, endWithPipe)
	walk(top, func(c *cobra.Command) { addCompletions(c, completers) })
	top.PersistentPreRunE = func(c *cobra.Command, _ []string) error {
		if watch, _ := c.Flags().GetBool("watch"); !watch {
			conn.env.WarnUnused(c, "interval", "without --watch")
		}
		return rejectEmptyFlags(c)
	}
	f := top.PersistentFlags()
	conn.flags.register(f)
	f.StringVar(&conn.contextFlag, "context", "", "`NAME` of the context to connect with (env SKEIN_CONTEXT)")
	f.Var(DurationFlag(&conn.Timeout, 15*time.Second), "timeout", "timeout for each request")
	walk(top, acceptSynonyms)
}

// Client creates an API client from the flags, the environment and the selected context.
func (conn *Connection) Client(c *cobra.Command) (*apiclient.Client, error) {
	if err := conn.connect(c); err != nil {
		return nil, err
	}
	client, err := apiclient.New(apiclient.Config{Brokers: conn.Brokers, Credentials: conn.Credentials, Timeout: conn.Timeout, Warn: conn.env.Warn})
	if err != nil {
		return nil, Usagef(c, "--broker: %w", err)
	}
	return client, nil
}

// Run returns the RunE of a command that needs a client. Creating that reads credentials, but sends no request.
func (conn *Connection) Run(run func(ctx context.Context, client *apiclient.Client, args []string) error) func(*cobra.Command, []string) error {
	return func(c *cobra.Command, args []string) error {
		client, err := conn.Client(c)
		if err != nil {
			return err
		}
		return run(c.Context(), client, args)
	}
}

// connect sets Brokers and Credentials on its first call.
func (conn *Connection) connect(c *cobra.Command) error {
	if conn.Brokers != "" {
		return nil
	}
	n, err := conn.selectSettings()
	if err == nil {
		err = conn.inlineSecrets(&n)
	}
	if err == nil {
		conn.Brokers, conn.Credentials, err = n.load()
	}
	if err != nil {
		return Usage(c, err)
	}
	if p := conn.Credentials.Password; p != strings.TrimSpace(p) {
		conn.env.Warn("the password starts or ends with white space, which counts as part of it")
	}
	return nil
}

// NamesBroker reports whether a flag, the environment or a context selects a cluster. It also does if
// that selection is invalid, which Client then reports.
func (conn *Connection) NamesBroker() bool {
	n, err := conn.selectSettings()
	return err != nil || n.Broker != ""
}

func (conn *Connection) UsesTLS() bool {
	return strings.Contains(strings.ToLower(conn.Brokers), "https://")
}

// selectSettings applies the precedence rules. Without --context, an explicit address disables
// contexts, so that stored credentials never go to another cluster.
func (conn *Connection) selectSettings() (settings, error) {
	n := conn.flags
	if conn.contextFlag == "" {
		if n = n.over(settingsFromEnv(conn.env.Getenv)); n.Broker != "" {
			return n, nil
		}
	}
	file, err := conn.readContexts()
	name := cmp.Or(conn.contextFlag, conn.env.Getenv("SKEIN_CONTEXT"), file.Current)
	if err != nil || name == "" {
		return n, err
	}
	return n.over(file.Contexts[name]), file.require(name)
}

// inlineSecrets replaces secret files that can be read only once, stdin and pipes, by their text.
func (conn *Connection) inlineSecrets(n *settings) (err error) {
	for _, s := range []struct{ file, text *string }{{&n.PasswordFile, &n.Password}, {&n.TokenFile, &n.Token}} {
		if info, statErr := os.Stat(*s.file); *s.file == "-" || statErr == nil && !info.Mode().IsRegular() {
			if *s.text, err = conn.env.ReadSecret(*s.file); err != nil {
				return err
			}
			*s.file = ""
		}
	}
	return nil
}

// Servers returns Brokers as a list.
func (conn *Connection) Servers() []string {
	return strings.FieldsFunc(conn.Brokers, func(r rune) bool { return r == ',' })
}

// GivenFlags returns the connection flags of this command line, each after a space, for a command
// that the user is asked to run next.
func (conn *Connection) GivenFlags() (text string) {
	n := conn.flags
	for _, flag := range [][2]string{
		{"context", conn.contextFlag}, {"broker", n.Broker}, {"ca-file", n.CAFile}, {"cert-file", n.CertFile},
		{"key-file", n.KeyFile}, {"user", n.User}, {"password-file", n.PasswordFile}, {"token-file", n.TokenFile},
	} {
		if flag[1] != "" {
			text += fmt.Sprintf(" --%s %s", flag[0], flag[1])
		}
	}
	return text
}
