package schemas

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"net/http"
	"slices"

	"github.com/skeinmq/skein/internal/apiclient"
	"github.com/skeinmq/skein/internal/cli/command"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/metadata/registry/remote"
	"github.com/skeinmq/skein/internal/metadata/registry/subjects"
	"github.com/spf13/cobra"
)

func (a commands) schemasImportCommand() *cobra.Command {
	var (
		from         remote.Config
		passwordFile string
		keepMode     bool
	)
	c := &cobra.Command{
		Use: "import URL", Short: "Copy another schema registry, with the same ids and versions",
		Long: `Copy the schemas and configs of a Confluent-compatible registry, with the same
ids and versions. Meanwhile this registry is in import mode, and accepts no new schemas from
clients. Repeat the command to copy later changes.`,
		Example: "  broker schemas import https://registry.example:8081 --source-user KEY --source-password-file secret.txt",
		Args:    cobra.ExactArgs(1),
	}
	c.Flags().StringVar(&from.User, "source-user", "", "user `NAME` or API key at the other registry")
	c.Flags().StringVar(&passwordFile, "source-password-file", "", "`FILE` with its password, or with a bearer token if there is no user; - for stdin")
	c.Flags().BoolVar(&keepMode, "keep-import-mode", false, "stay in import mode, while the other registry still assigns ids")
	c.RunE = a.conn.Run(func(ctx context.Context, client *apiclient.Client, args []string) (err error) {
		if from.URL = args[0]; passwordFile != "" {
			if from.Password, err = a.ReadSecret(passwordFile); err != nil {
				return command.Usagef(c, "--source-password-file: %w", err)
			}
		}
		source, err := remote.New(from)
		if err != nil {
			return command.Usagef(c, "invalid URL: %w", err)
		}
		defer source.Close()
		set, err := source.Export(ctx, a.Warn)
		if err != nil {
			return fmt.Errorf("nothing was imported: %w", err)
		}
		contexts := remote.ContextsOf(slices.Collect(maps.Keys(set.Settings)))
		for _, name := range contexts {
			if err := setMode(ctx, client, name, subjects.Import); err != nil {
				return command.Explain(err, "schemas")
			}
		}
		err = a.writeRegistry(ctx, client, set)
		for _, name := range slices.Backward(contexts) {
			switch {
			case err != nil, keepMode:
			case name == "":
				err = setMode(ctx, client, name, subjects.ReadWrite)
			default:
				err = resetSetting(ctx, client, settingPath("mode", name))
			}
		}
		if err != nil {
			hint := ""
			if len(contexts) > 1 {
				hint = fmt.Sprintf(", and the same for each of the contexts %q", contexts[1:])
			}
			return fmt.Errorf("%w\nThe registry stays in import mode. Repeat the import, or end it with 'broker schemas config --mode readwrite'%s", command.Explain(err, "schemas"), hint)
		}
		a.Notef("All %d schema versions of the source are in this registry.", len(set.Versions))
		a.warnSharedIDs(ctx, client)
		return nil
	})
	return c
}

// warnSharedIDs reports the ids that name different schemas in several contexts (G5).
func (a commands) warnSharedIDs(ctx context.Context, client *apiclient.Client) {
	versions, _, err := getRegistry[[]core.SchemaVersion](ctx, client, "/schemas?deleted=true&subjectPrefix="+subjects.AnyContext)
	if err != nil {
		a.Warn(fmt.Sprintf("could not check whether contexts share ids: %v", err))
		return
	}
	first, shared := map[int32]core.SchemaVersion{}, map[int32]bool{}
	for _, v := range versions {
		if old, ok := first[v.ID]; !ok {
			first[v.ID] = v
		} else if old.GUID != v.GUID && !old.Schema.Equal(v.Schema) {
			shared[v.ID] = true
		}
	}
	if ids := slices.Sorted(maps.Keys(shared)); len(ids) > 0 {
		a.Warn(fmt.Sprintf("%d id(s), such as %d, name different schemas in several contexts. Records with them, also existing ones, "+
			"are decoded only if their topic's subject selects the context; see \"Contexts\" in the schemas guide", len(ids), ids[0]))
	}
}

// writeRegistry continues after a schema is rejected, so that one run reports all such schemas.
func (a commands) writeRegistry(ctx context.Context, client *apiclient.Client, set core.SchemaSet) error {
	rejected := 0
	tolerate := func(v core.SchemaVersion, err error) error {
		if apiclient.StatusOf(err) != http.StatusUnprocessableEntity {
			return err
		}
		rejected++
		a.Notef("Version %d of subject %q (id %d): %v", v.Version, v.Subject, v.ID, err)
		return nil
	}
	var toDelete []core.SchemaVersion
	for _, v := range referencesFirst(set.Versions) {
		var stored core.SchemaVersion
		err := callRegistry(ctx, client, http.MethodPost, versionsPath(v.Subject), v, &stored)
		if err == nil && v.Deleted && !stored.Deleted {
			toDelete = append(toDelete, v)
		}
		if err := tolerate(v, err); err != nil {
			return err
		}
	}
	for _, v := range slices.Backward(toDelete) {
		if err := tolerate(v, callRegistry(ctx, client, http.MethodDelete, fmt.Sprint(versionsPath(v.Subject), "/", v.Version), nil, nil)); err != nil {
			return err
		}
	}
	for _, subject := range slices.Sorted(maps.Keys(set.Settings)) {
		var err error
		if s := set.Settings[subject]; s.HasConfig() {
			// Empty values remove what an earlier import copied.
			err = callRegistry(ctx, client, http.MethodPut, settingPath("config", subject), map[string]any{
				"compatibility": s.Compatibility, "normalize": s.Normalize, "alias": s.Alias, "compatibilityGroup": s.CompatibilityGroup,
				"defaultMetadata": s.DefaultMetadata, "overrideMetadata": s.OverrideMetadata,
				"defaultRuleSet": s.DefaultRuleSet, "overrideRuleSet": s.OverrideRuleSet,
			}, nil)
		} else if subject != "" { // an earlier import may have copied a level that was since reset
			err = resetSetting(ctx, client, settingPath("config", subject))
		}
		if err != nil {
			return fmt.Errorf("config of subject %q: %w", subject, err)
		}
	}
	if rejected > 0 {
		return fmt.Errorf("%d of %d schema versions were rejected", rejected, len(set.Versions))
	}
	return nil
}

// referencesFirst sorts versions so that each follows those that it refers to. The highest id comes
// as early as it can, so that an interrupted import has reserved the others.
func referencesFirst(versions []core.SchemaVersion) (sorted []core.SchemaVersion) {
	pending := map[core.SchemaReference]core.SchemaVersion{}
	for _, v := range versions {
		pending[core.SchemaReference{Subject: v.Subject, Version: v.Version}] = v
	}
	var visit func(subject string, version int32)
	visit = func(subject string, version int32) {
		key := core.SchemaReference{Subject: subject, Version: version}
		if v, ok := pending[key]; ok {
			delete(pending, key)
			for _, r := range v.References {
				visit(subjects.Qualify(subjects.ContextOf(subject), r.Subject), r.Version)
			}
			sorted = append(sorted, v)
		}
	}
	for _, v := range slices.SortedStableFunc(slices.Values(versions), func(a, b core.SchemaVersion) int { return cmp.Compare(b.ID, a.ID) }) {
		visit(v.Subject, v.Version)
	}
	return sorted
}
