package command

import (
	"context"
	"slices"
	"strings"
	"time"

	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/transport/apiclient"
	"github.com/spf13/cobra"
)

// completionTimeout bounds how long a shell waits for completions.
const completionTimeout = time.Second

// A Completer returns the shell completions of an argument or a flag value.
type Completer = func(c *cobra.Command, args []string, prefix string) ([]string, cobra.ShellCompDirective)

// CompleteTopics completes topic names, for at most limit arguments; 0 is unlimited.
func (conn *Connection) CompleteTopics(limit int) Completer {
	return CompleteNames(conn, limit, (*apiclient.Client).Topics, func(t core.TopicInfo) string { return t.Name })
}

// CompleteGroups is like CompleteTopics, for group names.
func (conn *Connection) CompleteGroups(limit int) Completer {
	return CompleteNames(conn, limit, (*apiclient.Client).Groups, func(g topology.GroupSummary) string { return g.Name })
}

// CompleteNames completes the names of the listed items, except those already given.
func CompleteNames[T any](conn *Connection, limit int, list Lister[T], name func(T) string) Completer {
	return func(c *cobra.Command, args []string, prefix string) ([]string, cobra.ShellCompDirective) {
		if limit > 0 && len(args) >= limit {
			return nil, cobra.ShellCompDirectiveNoFileComp
		}
		client, err := conn.Client(c)
		if err != nil {
			return nil, cobra.ShellCompDirectiveNoFileComp
		}
		defer client.Close()
		ctx, cancel := context.WithTimeout(context.Background(), completionTimeout)
		defer cancel()
		items, _, _ := list(client, ctx) // after an error there is nothing to offer
		var names []string
		for _, item := range items {
			if n := name(item); strings.HasPrefix(n, prefix) && !slices.Contains(args, n) {
				names = append(names, n)
			}
		}
		return names, cobra.ShellCompDirectiveNoFileComp
	}
}

// CompleteFlag sets the completion of a flag's value. It panics if c has no such flag.
func CompleteFlag(c *cobra.Command, flag string, f Completer) {
	if err := c.RegisterFlagCompletionFunc(flag, f); err != nil {
		panic("cli: completion of a flag that " + c.Name() + " does not have: " + err.Error())
	}
}

// Words returns a Completer for a fixed list of words.
func Words(list ...string) Completer {
	return cobra.FixedCompletions(list, cobra.ShellCompDirectiveNoFileComp)
}
