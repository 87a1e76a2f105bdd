package command

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"strings"

	"github.com/skeinmq/skein/internal/apiclient"
	"github.com/spf13/cobra"
)

// A Lister is a method of the API client that returns a list, and the same as the broker's JSON.
type Lister[T any] = func(*apiclient.Client, context.Context) ([]T, json.RawMessage, error)

// List returns "broker GROUP list", which prints a table or the broker's JSON.
func List[T any](conn *Connection, group string, list Lister[T], format func([]T) *Table) *cobra.Command {
	var asJSON bool
	c := &cobra.Command{
		Use: "list", Aliases: []string{"ls"}, Short: "List " + group,
		Example: "  broker " + group + " list --json",
		Args:    cobra.NoArgs,
		RunE: conn.Run(func(ctx context.Context, client *apiclient.Client, _ []string) error {
			items, raw, err := list(client, ctx)
			if err != nil {
				return Explain(err, group)
			}
			return conn.env.PrintResult(asJSON, raw, format(items).String())
		}),
	}
	c.Flags().BoolVar(&asJSON, "json", false, "print JSON")
	return c
}

// Describe completes c as a command that prints the result of get for each of its arguments: as JSON,
// or as text separated by empty lines. kind is a noun such as "topic".
func Describe[T any](conn *Connection, c *cobra.Command, kind string,
	get func(*apiclient.Client, context.Context, string) (T, json.RawMessage, error), text func(T) error,
) *cobra.Command {
	asJSON := c.Flags().Bool("json", false, "print JSON")
	c.Args = cobra.MinimumNArgs(1)
	c.RunE = conn.Run(func(ctx context.Context, client *apiclient.Client, names []string) error {
		for i, name := range names {
			v, raw, err := get(client, ctx, name)
			switch {
			case err != nil:
				return Explain(err, kind+" "+name)
			case *asJSON:
				err = conn.env.PrintJSON(raw)
			default:
				if i > 0 {
					fmt.Fprintln(conn.env.Out)
				}
				err = text(v)
			}
			if err != nil {
				return err
			}
		}
		return nil
	})
	return c
}

// ErrAlreadyDeleted is returned by the check of DeleteEach to pass over a name.
var ErrAlreadyDeleted = errors.New("already deleted")

// DeleteEach deletes the named things after a confirmation whose question ends with loss. check returns
// what one of them holds, such as "3 records", or else "". If there are several, it deletes none unless all
// pass check. It continues after a failure of remove.
func (env *Env) DeleteEach(ctx context.Context, names []string, yes bool, loss string, check func(name string) (string, error), remove func(name string) error) (failed error) {
	names = Distinct(names)
	if len(names) > 1 || !yes {
		labels, err := checkDeletions(names, check)
		if err != nil || len(labels) == 0 {
			return err
		}
		if err := env.Confirm(ctx, yes, "Delete "+strings.Join(labels, ", ")+" "+loss+"?"); err != nil {
			return err
		}
	}
	for _, name := range names {
		failed = errors.Join(failed, remove(name))
	}
	return failed
}

// checkDeletions returns the names that exist, each with what it holds.
func checkDeletions(names []string, check func(name string) (string, error)) (labels []string, _ error) {
	err := CheckEach(names, func(name string) error {
		contents, err := check(name)
		switch {
		case errors.Is(err, ErrAlreadyDeleted):
			return nil
		case len(names) == 1 && IsTransient(err): // a deletion needs less of the cluster than a description
			contents = "its contents could not be counted"
		case err != nil:
			return err
		}
		label := PrintableID(name)
		if contents != "" {
			label += " (" + contents + ")"
		}
		labels = append(labels, label)
		return nil
	})
	return labels, err
}

// IsTransient reports whether a broker has responded that it cannot serve a request now.
func IsTransient(err error) bool {
	status := apiclient.StatusOf(err)
	return status == http.StatusMisdirectedRequest || status >= http.StatusInternalServerError
}

// Group returns a command that only holds subcommands. Without arguments it prints its help, and it
// rejects an unknown subcommand.
func Group(use, short, long string, subs ...*cobra.Command) *cobra.Command {
	c := &cobra.Command{
		Use: use, Short: short, Long: long,
		RunE: func(c *cobra.Command, args []string) error {
			if len(args) == 0 {
				return c.Help()
			}
			return Usage(c, unknownCommand(c, args[0]))
		},
		Args:                       cobra.ArbitraryArgs,
		SuggestionsMinimumDistance: 2,
	}
	c.AddCommand(subs...)
	return c
}

// walk calls visit for c and all commands below it, parents first.
func walk(c *cobra.Command, visit func(*cobra.Command)) {
	visit(c)
	for _, sub := range c.Commands() {
		walk(sub, visit)
	}
}
