package subjects

import (
	"cmp"
	"errors"
	"slices"
	"strings"

	"github.com/skeinmq/skein/internal/core"
)

// Modes of a subject or of the registry.
const (
	ReadWrite = "READWRITE"
	ReadOnly  = "READONLY"
	// ReadOnlyOverride on a context also applies to subjects that have a mode of their own. On the
	// default context, it applies to all contexts.
	ReadOnlyOverride = "READONLY_OVERRIDE"
	// Import accepts only schemas with ids, and does not check their compatibility.
	Import = "IMPORT"
)

var (
	modes  = []string{ReadWrite, ReadOnly, ReadOnlyOverride, Import}
	levels = []string{"NONE", "BACKWARD", "BACKWARD_TRANSITIVE", "FORWARD", "FORWARD_TRANSITIVE", "FULL", "FULL_TRANSITIVE"}
)

// Rules returns what a compatibility level requires of a new schema: that it can read earlier data,
// that earlier schemas can read its data, and whether that includes versions before the latest.
func Rules(level string) (backward, forward, transitive bool) {
	level, transitive = strings.CutSuffix(level, "_TRANSITIVE")
	return level == "BACKWARD" || level == "FULL", level == "FORWARD" || level == "FULL", transitive
}

func hasValues(s core.SubjectSettings) bool { return s != core.SubjectSettings{Owner: s.Owner} }

// Settings returns the settings that a subject or a context has, and those in effect for it. A subject
// inherits from its context, and that from GlobalContext.
func (s *State) Settings(subject string) (own, effective core.SubjectSettings) {
	own, context, global := s.settings.get(subject), s.settings.get(ContextOf(subject)), s.settings.get(GlobalContext)
	effective = core.SubjectSettings{
		Compatibility: cmp.Or(own.Compatibility, context.Compatibility, global.Compatibility, "BACKWARD"),
		Normalize:     cmp.Or(own.Normalize, context.Normalize, global.Normalize),
		Mode:          cmp.Or(own.Mode, context.Mode, global.Mode, ReadWrite),
		SubjectOptions: core.SubjectOptions{
			Alias:              own.Alias,
			CompatibilityGroup: cmp.Or(own.CompatibilityGroup, context.CompatibilityGroup, global.CompatibilityGroup),
			DefaultMetadata:    cmp.Or(own.DefaultMetadata, context.DefaultMetadata, global.DefaultMetadata),
			OverrideMetadata:   cmp.Or(own.OverrideMetadata, context.OverrideMetadata, global.OverrideMetadata),
			DefaultRuleSet:     cmp.Or(own.DefaultRuleSet, context.DefaultRuleSet, global.DefaultRuleSet),
			OverrideRuleSet:    cmp.Or(own.OverrideRuleSet, context.OverrideRuleSet, global.OverrideRuleSet),
		},
	}
	if slices.Contains([]string{context.Mode, global.Mode, s.settings.get("").Mode}, ReadOnlyOverride) {
		effective.Mode = ReadOnlyOverride
	}
	return own, effective
}

func (s *State) checkWritable(subject string) error {
	if _, settings := s.Settings(subject); settings.Mode != ReadOnly && settings.Mode != ReadOnlyOverride {
		return nil
	}
	if subject == "" {
		return core.OperationNotPermitted.Errorf("The registry is in read-only mode")
	}
	return core.OperationNotPermitted.Errorf("Subject %s is in read-only mode", subject)
}

func checkSettings(subject string, s core.SubjectSettings) error {
	switch {
	case s.Compatibility != "" && !slices.Contains(levels, s.Compatibility):
		return core.InvalidCompatibility.Errorf("Invalid compatibility level %.40q: must be one of %s", s.Compatibility, strings.Join(levels, ", "))
	case s.Mode != "" && !slices.Contains(modes, s.Mode):
		return core.InvalidMode.Errorf("Invalid mode %.40q: must be one of %s", s.Mode, strings.Join(modes, ", "))
	case len(s.CompatibilityGroup) > maxGroupBytes:
		return core.InvalidCompatibility.Errorf("Invalid compatibilityGroup: exceeds %d bytes", maxGroupBytes)
	case s.Alias != "" && IsContext(subject):
		return core.InvalidSubject.Errorf("Invalid alias: only a subject can have one")
	case s.Alias != "":
		return cmp.Or(CheckName(subject), CheckName(s.Alias))
	case subject == "", subject == GlobalContext:
		return nil
	case IsContext(subject):
		return CheckName(subject + "x") // it must be able to have a subject
	}
	return CheckName(subject)
}

// canonicalSettings validates s, and returns it with the stored encoding of its contracts.
func canonicalSettings(subject string, s core.SubjectSettings) (core.SubjectSettings, error) {
	canonical := func(kind string, metadata, rules *core.JSONObject) error {
		c, err := CanonicalContract(core.Schema{Metadata: []byte(*metadata), RuleSet: []byte(*rules)})
		if e, ok := errors.AsType[*core.SchemaError](err); ok {
			return e.Code.Errorf("%s (in %sMetadata or %[2]sRuleSet)", e.Message, kind)
		}
		*metadata, *rules = core.JSONObject(c.Metadata), core.JSONObject(c.RuleSet)
		return err
	}
	err := cmp.Or(checkSettings(subject, s),
		canonical("default", &s.DefaultMetadata, &s.DefaultRuleSet), canonical("override", &s.OverrideMetadata, &s.OverrideRuleSet))
	return s, err
}

// Target returns the subject that an alias stands for, and any other subject as it is.
func (s *State) Target(subject string) string { return cmp.Or(s.settings.get(subject).Alias, subject) }

// Aliases returns the aliases of each subject that has some, in no particular order.
func (s *State) Aliases() map[string][]string {
	aliases := map[string][]string{}
	for subject, settings := range s.settings.all() {
		if settings.Alias != "" {
			aliases[settings.Alias] = append(aliases[settings.Alias], subject)
		}
	}
	return aliases
}

// checkAliases rejects chains and loops of aliases, and an alias that would hide versions. Its errors
// name no subject, because the caller may not be allowed to see it.
func (s *State) checkAliases() error {
	for subject, settings := range s.settings.all() {
		if settings.Alias == "" {
			continue
		}
		if s.settings.get(settings.Alias).Alias != "" {
			return core.OperationNotPermitted.Errorf("An alias cannot stand for itself or for another alias")
		}
		if _, err := s.Version(subject, core.LatestVersion, false); err == nil {
			return core.OperationNotPermitted.Errorf("A subject that has versions cannot be an alias; delete them first")
		}
	}
	return nil
}

// Configure returns the change that replaces the settings of a subject. Unless force is set, import
// mode can start only where there are no schemas.
func (s *State) Configure(subject string, to core.SubjectSettings, force bool) (Change, error) {
	to, err := canonicalSettings(subject, to)
	if err != nil {
		return Change{}, err
	}
	old, effective := s.Settings(subject)
	if to.Compatibility != old.Compatibility || to.Normalize != old.Normalize || to.SubjectOptions != old.SubjectOptions {
		if err := s.checkWritable(subject); err != nil {
			return Change{}, err
		}
	}
	if to.Mode == Import && effective.Mode != Import && !force {
		versions := slices.Values(s.subjects.get(subject))
		if IsContext(subject) {
			versions = s.All()
		}
		for v := range versions {
			if !v.Deleted && (subject == GlobalContext || subject == ContextOf(v.Subject) || subject == v.Subject) {
				return Change{}, core.OperationNotPermitted.Errorf("Cannot import since found existing subjects; add force=true to keep them and import anyway")
			}
		}
	}
	if !hasValues(old) && !hasValues(to) {
		return Change{}, nil
	}
	// The principal that enlarges the settings is charged for all of them.
	kept := to
	kept.Owner = old.Owner
	if hasValues(old) && settingsBytes(subject, kept) <= settingsBytes(subject, old) {
		to = kept
	} else {
		n := settingsBytes(subject, to)
		if hasValues(old) && old.Owner == to.Owner {
			n -= settingsBytes(subject, old)
		}
		if err := s.admit(to.Owner, n); err != nil {
			return Change{}, err
		}
	}
	c := Change{SchemaSet: core.SchemaSet{Settings: map[string]core.SubjectSettings{subject: to}}}
	if to.Alias != old.Alias {
		next := s.clone()
		next.apply(c)
		if err := next.checkAliases(); err != nil {
			return Change{}, err
		}
	}
	return c, nil
}
