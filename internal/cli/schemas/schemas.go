// Package schemas implements "broker schemas" on the broker's Confluent-compatible registry API.
package schemas

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/skeinmq/skein/internal/apiclient"
	"github.com/skeinmq/skein/internal/cli/command"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/metadata/registry/subjects"
)

type commands struct {
	*command.Env
	conn *command.Connection
}

// Command returns "broker schemas".
func Command(env *command.Env, conn *command.Connection) *cobra.Command {
	a := commands{env, conn}
	latest := func(client *apiclient.Client, ctx context.Context) ([]core.SchemaVersion, json.RawMessage, error) {
		return getRegistry[[]core.SchemaVersion](ctx, client, "/schemas?latestOnly=true&subjectPrefix=:*:")
	}
	return command.Group("schemas", "Manage the schema registry",
		`A subject is a sequence of schema versions. The values of the topic "orders" use the subject
"orders-value", and its keys "orders-key".`,
		command.List(a.conn, "schemas", latest, versionTable), a.schemasGetCommand(), a.schemasVersionsCommand(), a.schemasRegisterCommand(),
		a.schemasDeleteCommand(), a.schemasConfigCommand(), a.schemasImportCommand())
}

func callRegistry(ctx context.Context, client *apiclient.Client, method, path string, in, out any) error {
	_, err := client.Call(ctx, method, "/registry"+path, in, out)
	return err
}

func getRegistry[T any](ctx context.Context, client *apiclient.Client, path string) (v T, raw json.RawMessage, err error) {
	if err = callRegistry(ctx, client, http.MethodGet, path, nil, &raw); err == nil {
		err = json.Unmarshal(raw, &v)
	}
	return v, raw, err
}

func versionsPath(subject string) string { return "/subjects/" + url.PathEscape(subject) + "/versions" }

// settingPath is the path of "config" or "mode" for a subject, or for the registry if that is "".
func settingPath(setting, subject string) string {
	return strings.TrimSuffix("/"+setting+"/"+url.PathEscape(subject), "/")
}

func versionTable(versions []core.SchemaVersion) *command.Table {
	t := command.NewTable("SUBJECT", "VERSION", "ID", "TYPE")
	for _, v := range versions {
		number := command.Decimal(v.Version)
		if v.Deleted {
			number += " (deleted)"
		}
		t.Row(v.Subject, number, command.Decimal(v.ID), v.Type)
	}
	return t
}

func (a commands) schemasGetCommand() *cobra.Command {
	var (
		version string
		id      int32
		asJSON  bool
	)
	c := &cobra.Command{
		Use: "get [SUBJECT]", Short: "Print a schema",
		Example: "  broker schemas get orders-value\n  broker schemas get --id 7",
		Args:    cobra.MaximumNArgs(1),
	}
	c.Flags().StringVar(&version, "version", "latest", "version `NUMBER` of the subject")
	c.Flags().Int32Var(&id, "id", 0, "schema `ID`; a subject or :.CONTEXT: then only selects the context")
	c.Flags().BoolVar(&asJSON, "json", false, "print JSON, with the type and references")
	c.MarkFlagsMutuallyExclusive("version", "id")
	c.RunE = a.conn.Run(func(ctx context.Context, client *apiclient.Client, args []string) error {
		var path string
		switch {
		case c.Flags().Changed("id"):
			scope := append(args, subjects.AnyContext)[0]
			path = fmt.Sprint("/schemas/ids/", id, "?subject=", url.QueryEscape(scope))
		case len(args) == 1:
			path = versionsPath(args[0]) + "/" + url.PathEscape(version)
		default:
			return command.Usagef(c, "name a subject or --id")
		}
		v, raw, err := getRegistry[core.Schema](ctx, client, path)
		if err != nil {
			return command.Explain(err, "schemas")
		}
		return a.PrintResult(asJSON, raw, strings.TrimSuffix(v.Text, "\n")+"\n")
	})
	return c
}

func (a commands) schemasVersionsCommand() *cobra.Command {
	var asJSON bool
	c := &cobra.Command{
		Use: "versions SUBJECT", Short: "List the versions of a subject, including deleted ones",
		Example: "  broker schemas versions orders-value",
		Args:    cobra.ExactArgs(1),
		RunE: a.conn.Run(func(ctx context.Context, client *apiclient.Client, args []string) error {
			numbers, _, err := getRegistry[[]int32](ctx, client, versionsPath(args[0])+"?deleted=true")
			versions := make([]core.SchemaVersion, len(numbers))
			for i := 0; err == nil && i < len(numbers); i++ {
				versions[i], _, err = getRegistry[core.SchemaVersion](ctx, client, fmt.Sprintf("%s/%d?deleted=true", versionsPath(args[0]), numbers[i]))
			}
			if err != nil {
				return command.Explain(err, "schemas")
			}
			return a.PrintResult(asJSON, versions, versionTable(versions).String())
		}),
	}
	c.Flags().BoolVar(&asJSON, "json", false, "print JSON, with the schemas")
	return c
}

func (a commands) schemasRegisterCommand() *cobra.Command {
	var (
		format         string
		references     []string
		dryRun, asJSON bool
	)
	c := &cobra.Command{
		Use: "register SUBJECT FILE", Aliases: []string{"create"}, Short: "Add a schema to a subject, if it is compatible",
		Long: `Add a schema to a subject, if it is compatible. FILE holds the schema itself, or a
registry's JSON with a "schema" field, as "broker schemas get --json" prints it.`,
		Example: `  broker schemas register orders-value order.avsc
  broker schemas register orders-value order.proto --reference money.proto=money:1 --dry-run`,
		Args: cobra.ExactArgs(2),
	}
	c.Flags().StringVar(&format, "type", "", "avro, protobuf or json; by default from the extension .avsc, .proto or .json")
	c.Flags().StringArrayVar(&references, "reference", nil, "a schema that this one imports, as `NAME=SUBJECT:VERSION`, with a number or latest (repeatable)")
	c.Flags().BoolVar(&dryRun, "dry-run", false, "only check the schema and its compatibility")
	command.CompleteFlag(c, "type", command.Words("avro", "protobuf", "json"))
	c.Flags().BoolVar(&asJSON, "json", false, "print JSON")
	c.RunE = a.conn.Run(func(ctx context.Context, client *apiclient.Client, args []string) error {
		source, err := a.readSchema(args[1], format, references)
		if err != nil {
			return command.Usage(c, err)
		}
		if dryRun {
			return a.checkSchema(ctx, client, args[0], source, asJSON)
		}
		var stored core.SchemaVersion
		if err := callRegistry(ctx, client, http.MethodPost, versionsPath(args[0]), source, &stored); err != nil {
			return command.Explain(err, "schemas")
		}
		return a.PrintResult(asJSON, stored, versionTable([]core.SchemaVersion{stored}).String())
	})
	return c
}

func (a commands) checkSchema(ctx context.Context, client *apiclient.Client, subject string, source core.Schema, asJSON bool) error {
	var verdict struct {
		Compatible bool     `json:"is_compatible"`
		Messages   []string `json:"messages"`
	}
	if err := callRegistry(ctx, client, http.MethodPost, "/compatibility"+versionsPath(subject), source, &verdict); err != nil {
		return command.Explain(err, "schemas")
	}
	if asJSON {
		if err := a.PrintJSON(verdict); err != nil {
			return err
		}
	}
	if !verdict.Compatible {
		return fmt.Errorf("the schema is incompatible with subject %s:\n  %s", subject, strings.Join(verdict.Messages, "\n  "))
	}
	var versions []int32
	if err := callRegistry(ctx, client, http.MethodGet, versionsPath(subject), nil, &versions); apiclient.StatusOf(err) == http.StatusNotFound {
		a.Notef("The schema is valid, and would create subject %s, which does not exist. Nothing was registered.", subject)
		return nil
	}
	a.Notef("The schema is compatible with subject %s. Nothing was registered.", subject)
	return nil
}

// deletionWording adapts the registry's messages, which are Confluent's, to the command's flags.
var deletionWording = strings.NewReplacer(
	"Set permanent=true", "Add --permanent",
	"before being permanently deleted", "before being permanently deleted. Run the command without --permanent first",
)

func (a commands) schemasDeleteCommand() *cobra.Command {
	var (
		version        string
		permanent, yes bool
	)
	c := &cobra.Command{
		Use: "delete SUBJECT", Aliases: []string{"rm"}, Short: "Delete a subject or one of its versions",
		Long: `Delete a subject or one of its versions. Its records can still be decoded, until a second
deletion with --permanent.`,
		Example: "  broker schemas delete orders-value --version 3",
		Args:    cobra.ExactArgs(1),
	}
	c.Flags().StringVar(&version, "version", "", "delete only this version `NUMBER`")
	c.Flags().BoolVar(&permanent, "permanent", false, "remove what was deleted before, and free its space")
	command.YesFlag(c, &yes)
	c.RunE = a.conn.Run(func(ctx context.Context, client *apiclient.Client, args []string) error {
		path, what := "/subjects/"+url.PathEscape(args[0]), "subject "+args[0]
		if c.Flags().Changed("version") {
			path, what = versionsPath(args[0])+"/"+url.PathEscape(version), "version "+version+" of "+what
		}
		if permanent {
			if err := a.Confirm(ctx, yes, "Delete "+what+" permanently? Records that use it may become unreadable."); err != nil {
				return err
			}
			path += "?permanent=true"
		}
		if err := callRegistry(ctx, client, http.MethodDelete, path, nil, nil); err != nil {
			if rejected, ok := errors.AsType[*apiclient.Error](err); ok {
				rejected.Detail = deletionWording.Replace(rejected.Detail)
			}
			return command.Explain(err, "schemas")
		}
		a.Notef("Deleted %s.", what)
		return nil
	})
	return c
}

func (a commands) schemasConfigCommand() *cobra.Command {
	var (
		compatibility, mode string
		asJSON              bool
	)
	c := &cobra.Command{
		Use: "config [SUBJECT]", Short: "Show or change the compatibility level and mode of a subject, or the defaults",
		Example: "  broker schemas config orders-value --compatibility full_transitive\n  broker schemas config :.staging: --mode readonly\n  broker schemas config --mode readonly",
		Args:    cobra.MaximumNArgs(1),
	}
	c.Flags().StringVar(&compatibility, "compatibility", "", "`LEVEL`: backward, forward or full, optionally with _transitive; none; or default")
	c.Flags().StringVar(&mode, "mode", "", "`MODE`: readwrite, readonly, readonly_override, import or default")
	c.Flags().BoolVar(&asJSON, "json", false, "print JSON")
	c.MarkFlagsMutuallyExclusive("compatibility", "mode")
	command.CompleteFlag(c, "compatibility", command.Words("backward", "backward_transitive", "forward", "forward_transitive", "full", "full_transitive", "none", "default"))
	command.CompleteFlag(c, "mode", command.Words("readwrite", "readonly", "readonly_override", "import", "default"))
	c.RunE = a.conn.Run(func(ctx context.Context, client *apiclient.Client, args []string) (err error) {
		subject := strings.Join(args, "")
		if len(args) == 1 && subject == "" {
			return command.Usage(c, errors.New("the subject must not be empty"))
		}
		switch {
		case compatibility != "":
			err = callRegistry(ctx, client, http.MethodPut, settingPath("config", subject), map[string]string{"compatibility": compatibility}, nil)
		case mode == "default" && subject != "":
			err = resetSetting(ctx, client, settingPath("mode", subject))
		case mode != "":
			err = setMode(ctx, client, subject, strings.Replace(mode, "default", "readwrite", 1))
		}
		var current struct {
			CompatibilityLevel string `json:"compatibilityLevel"`
			Mode               string `json:"mode"`
			Alias              string `json:"alias,omitempty"`
		}
		for _, setting := range []string{"config", "mode"} {
			if err == nil {
				err = callRegistry(ctx, client, http.MethodGet, settingPath(setting, subject)+"?defaultToGlobal=true", nil, &current)
			}
		}
		if err != nil {
			return command.Explain(err, "schemas")
		}
		if subject != "" && !strings.HasSuffix(subject, ":") && // not a context
			apiclient.StatusOf(callRegistry(ctx, client, http.MethodGet, versionsPath(subject), nil, nil)) == http.StatusNotFound {
			a.Warn("subject " + subject + " has no versions; see 'broker schemas list'")
		}
		rows := [][2]string{{"Subject", subject}, {"Alias of", current.Alias}, {"Compatibility", current.CompatibilityLevel}, {"Mode", current.Mode}}
		rows = slices.DeleteFunc(rows, func(row [2]string) bool { return row[1] == "" })
		return a.PrintResult(asJSON, current, command.Fields(rows...).String())
	})
	return c
}

func setMode(ctx context.Context, client *apiclient.Client, subject, mode string) error {
	return callRegistry(ctx, client, http.MethodPut, settingPath("mode", subject)+"?force=true", map[string]string{"mode": mode}, nil)
}

func resetSetting(ctx context.Context, client *apiclient.Client, path string) error {
	if err := callRegistry(ctx, client, http.MethodDelete, path, nil, nil); apiclient.StatusOf(err) != http.StatusNotFound {
		return err
	}
	return nil
}
