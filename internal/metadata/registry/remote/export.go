package remote

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/metadata/registry/subjects"
	"github.com/skeinmq/skein/internal/metadata/schema"
)

// ContextsOf returns the default context, and then the others that can have these subjects.
func ContextsOf(names []string) []string {
	contexts := []string{""}
	for _, name := range names {
		if subjects.CheckName(name) == nil {
			contexts = append(contexts, subjects.ContextOf(name))
		}
	}
	slices.Sort(contexts)
	return slices.Compact(contexts)
}

// Export reads all versions and configs, and calls warn for what it skips. It uses only requests that all
// Confluent-compatible registries serve.
func (c *Client) Export(ctx context.Context, warn func(string)) (set core.SchemaSet, _ error) {
	names, err := c.Subjects(ctx, true)
	if err != nil {
		return set, err
	}
	set.Settings = map[string]core.SubjectSettings{}
	contexts := ContextsOf(names)
	for _, name := range contexts {
		if set.Settings[name], err = c.Settings(ctx, name); err != nil {
			return set, err
		}
		aliases, err := c.Aliases(ctx, name)
		if err != nil {
			warn(fmt.Sprintf("aliases were skipped, because the registry did not list them: %v", err))
		}
		names = append(names, aliases...)
	}
	if len(contexts) > 1 {
		if set.Settings[subjects.GlobalContext], err = c.Settings(ctx, subjects.GlobalContext); err != nil {
			warn(fmt.Sprintf("the config of %s was skipped: %v", subjects.GlobalContext, err))
			delete(set.Settings, subjects.GlobalContext)
		}
	}
	for _, subject := range slices.Compact(slices.Sorted(slices.Values(names))) {
		if err := subjects.CheckName(subject); err != nil {
			warn(fmt.Sprintf("a subject was skipped: %v", err))
			continue
		}
		if set.Settings[subject], err = c.Settings(ctx, subject); err != nil {
			return set, err
		}
		if set.Settings[subject].Alias != "" { // its versions would be those of the target
			continue
		}
		if err := c.addVersions(ctx, &set, subject); err != nil {
			return set, err
		}
	}
	return set, nil
}

// ExportSchema reads the subjects that have a schema, and those that they refer to. It fails with
// topology.ErrNotFound if there are none.
func (c *Client) ExportSchema(ctx context.Context, ref schema.Ref) (set core.SchemaSet, err error) {
	if ref.ID == 0 {
		if ref.ID, _, err = c.SchemaByGUID(ctx, ref.GUID.String()); err != nil {
			return set, err
		}
	}
	queue, err := get[[]core.SchemaReference](ctx, c, fmt.Sprintf("/schemas/ids/%d/versions?deleted=true", ref.ID))
	for done := map[string]bool{}; err == nil && len(queue) > 0; queue = queue[1:] {
		subject, n := queue[0].Subject, len(set.Versions)
		if done[subject] {
			continue
		}
		done[subject], err = true, c.addVersions(ctx, &set, subject)
		for _, v := range set.Versions[n:] {
			for _, r := range v.References {
				queue = append(queue, core.SchemaReference{Subject: subjects.Qualify(subjects.ContextOf(subject), r.Subject)})
			}
		}
	}
	if err == nil && len(set.Versions) == 0 {
		err = core.SchemaNotFound.Errorf("Schema %s not found", ref)
	}
	return set, err
}

// addVersions omits what is deleted permanently while it reads.
func (c *Client) addVersions(ctx context.Context, set *core.SchemaSet, subject string) error {
	failed := func(err error) bool { return err != nil && !errors.Is(err, topology.ErrNotFound) }
	all, err := c.Numbers(ctx, subject, true)
	if failed(err) {
		return err
	}
	// In this order, a version that is registered between the two requests does not look deleted.
	live, err := c.Numbers(ctx, subject, false)
	if failed(err) {
		return err
	}
	for _, number := range all {
		if v, err := c.Version(ctx, subject, number); failed(err) {
			return err
		} else if err == nil {
			set.Versions = append(set.Versions, core.SchemaVersion{Subject: subject, Version: number, ID: v.ID, Schema: v.Schema, Deleted: !slices.Contains(live, number)})
		}
	}
	return nil
}
