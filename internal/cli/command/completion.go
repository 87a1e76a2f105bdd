package command

import (
	"context"
	"strings"
	"time"

	"github.com/skeinmq/skein/internal/transport/apiclient"
	"github.com/spf13/cobra"
)

// completionTimeout bounds how long a shell waits for completions.
const completionTimeout = time.Second

type Completer = func(c *cobra.Command, args []string, prefix string) ([]string, cobra.ShellCompDirective)

// CompleteTopics completes names of topics, at most limit of them (0: no limit).
func (conn *Connection) CompleteTopics(limit int) Completer {
	return conn.CompleteNames(limit, func(ctx context.Context, client *apiclient.Client) ([]string, error) {
		topics, _, err := client.Topics(ctx)
		names := make([]string, len(topics))
		for i, t := range topics {
			names[i] = t.Name
		}
		return names, err
	})
}

// CompleteGroups completes names of groups.
func (conn *Connection) CompleteGroups(limit int) Completer {
	return conn.CompleteNames(limit, func(ctx context.Context, client *apiclient.Client) ([]string, error) {
		groups, _, err := client.Groups(ctx)
		names := make([]string, len(groups))
		for i, g := range groups {
			names[i] = g.Name
		}
		return names, err
	})
}

func (conn *Connection) CompleteNames(limit int, list func(context.Context, *apiclient.Client) ([]string, error)) Completer {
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
		names, err := list(ctx, client)
		if err != nil {
			return nil, cobra.ShellCompDirectiveNoFileComp
		}
		return without(names, args, prefix), cobra.ShellCompDirectiveNoFileComp
	}
}

// without are the names that begin with prefix and are not given yet.
func without(names, given []string, prefix string) []string {
	skip := make(map[string]bool, len(given))
	for _, name := range given {
		skip[name] = true
	}
	var out []string
	for _, name := range names {
		if strings.HasPrefix(name, prefix) && !skip[name] {
			out = append(out, name)
		}
	}
	return out
}

// CompleteFlag sets the completion of a flag's value. It panics if c has no such flag.
func CompleteFlag(c *cobra.Command, flag string, f Completer) {
	if err := c.RegisterFlagCompletionFunc(flag, f); err != nil {
		panic("cli: completion of a flag that " + c.Name() + " does not have: " + err.Error())
	}
}

// Words returns a Completer for a fixed list of words.
func Words(list ...string) Completer {
	return func(*cobra.Command, []string, string) ([]string, cobra.ShellCompDirective) {
		return list, cobra.ShellCompDirectiveNoFileComp
	}
}
