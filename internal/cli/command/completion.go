package command

import (
	"context"
	"encoding/json"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/skeinmq/skein/internal/apiclient"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
)

// completionTimeout bounds how long a shell waits for completions.
const completionTimeout = time.Second

// A Completer returns the shell completions of an argument or a flag value.
type Completer = func(c *cobra.Command, args []string, prefix string) ([]string, cobra.ShellCompDirective)

// completers returns the completions of names, by their placeholder in a usage line.
func (conn *Connection) completers() map[string]Completer {
	return map[string]Completer{
		"TOPIC":    CompleteNames(conn, (*apiclient.Client).Topics, func(t core.TopicInfo) string { return t.Name }),
		"GROUP":    CompleteNames(conn, (*apiclient.Client).Groups, func(g topology.GroupSummary) string { return g.Name }),
		"QUEUE":    CompleteNames(conn, (*apiclient.Client).Queues, func(q topology.QueueStatus) string { return q.Name }),
		"SCHEDULE": CompleteNames(conn, listSchedules, func(s topology.Schedule) string { return s.Name }),
		"USER":     CompleteNames(conn, (*apiclient.Client).Users, func(u core.UserInfo) string { return u.Name }),
		"SUBJECT":  CompleteNames(conn, listSubjects, func(name string) string { return name }),
		"FILE":     cobra.FixedCompletions(nil, cobra.ShellCompDirectiveDefault),
	}
}

// listSchedules returns only the first page, because a shell is waiting.
func listSchedules(client *apiclient.Client, ctx context.Context) ([]topology.Schedule, json.RawMessage, error) {
	page, err := client.SchedulePage(ctx, "", "", false)
	return page.Schedules, nil, err
}

func listSubjects(client *apiclient.Client, ctx context.Context) (names []string, _ json.RawMessage, err error) {
	_, err = client.Call(ctx, http.MethodGet, "/registry/subjects?subjectPrefix=:*:", nil, &names)
	return names, nil, err
}

// addCompletions completes the arguments of c by its usage line, and the flags that take a name
// by the last word of the flag, as in --dead-letter-topic.
func addCompletions(c *cobra.Command, completers map[string]Completer) {
	c.Flags().VisitAll(func(f *pflag.Flag) {
		if complete := completers[strings.ToUpper(f.Name[strings.LastIndex(f.Name, "-")+1:])]; complete != nil {
			_ = c.RegisterFlagCompletionFunc(f.Name, complete) // fails if the flag has its own
		}
	})
	positional, _, _ := strings.Cut(c.Use, " -")
	if words := strings.Fields(positional)[1:]; c.ValidArgsFunction == nil && len(words) > 0 {
		c.ValidArgsFunction = func(c *cobra.Command, args []string, prefix string) ([]string, cobra.ShellCompDirective) {
			word := words[min(len(args), len(words)-1)]
			complete := completers[strings.Trim(word, "[.]")]
			if complete == nil || len(args) >= len(words) && !strings.Contains(word, "...") {
				return nil, cobra.ShellCompDirectiveNoFileComp
			}
			return complete(c, args, prefix)
		}
	}
}

// CompleteNames completes the names of the listed items, except those already given.
func CompleteNames[T any](conn *Connection, list Lister[T], name func(T) string) Completer {
	return func(c *cobra.Command, args []string, prefix string) ([]string, cobra.ShellCompDirective) {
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

// CompleteFlag sets the completion of a flag's value. It exits if c has no such flag.
func CompleteFlag(c *cobra.Command, flag string, f Completer) {
	cobra.CheckErr(c.RegisterFlagCompletionFunc(flag, f))
}

// Words returns a Completer for a fixed list of words.
func Words(list ...string) Completer {
	return cobra.FixedCompletions(list, cobra.ShellCompDirectiveNoFileComp)
}
