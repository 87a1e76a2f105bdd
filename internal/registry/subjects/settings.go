package subjects

import (
	"cmp"
	"slices"
	"strings"

	"github.com/skeinmq/skein/internal/core"
)

// Modes of a subject or of the registry.
const (
	ReadWrite = "READWRITE"
	ReadOnly  = "READONLY"
	// ReadOnlyOverride on the registry also applies to subjects that have a mode of their own.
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

// Settings returns the settings that a subject has, and those in effect for it. The subject "" has
// the defaults.
func (s *State) Settings(subject string) (own, effective core.SubjectSettings) {
	own, defaults := s.settings[subject], s.settings[""]
	effective = core.SubjectSettings{
		Compatibility: cmp.Or(own.Compatibility, defaults.Compatibility, "BACKWARD"),
		Normalize:     cmp.Or(own.Normalize, defaults.Normalize),
		Mode:          cmp.Or(own.Mode, defaults.Mode, ReadWrite),
	}
	if defaults.Mode == ReadOnlyOverride {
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
	case subject != "":
		return CheckName(subject)
	}
	return nil
}

// Configure returns the change that replaces the settings of a subject. Unless force is set, import
// mode can start only where there are no schemas.
func (s *State) Configure(subject string, to core.SubjectSettings, force bool) (Change, error) {
	if err := checkSettings(subject, to); err != nil {
		return Change{}, err
	}
	old, effective := s.Settings(subject)
	if to.Compatibility != old.Compatibility || to.Normalize != old.Normalize {
		if err := s.checkWritable(subject); err != nil {
			return Change{}, err
		}
	}
	if to.Mode == Import && effective.Mode != Import && !force {
		for v := range s.all() {
			if !v.Deleted && (subject == "" || subject == v.Subject) {
				return Change{}, core.OperationNotPermitted.Errorf("Cannot import since found existing subjects; add force=true to keep them and import anyway")
			}
		}
	}
	if hasValues(old) {
		to.Owner = old.Owner
	} else if !hasValues(to) {
		return Change{}, nil
	} else if err := s.admit(to.Owner, settingsBytes(subject, to)); err != nil {
		return Change{}, err
	}
	return Change{SchemaSet: core.SchemaSet{Settings: map[string]core.SubjectSettings{subject: to}}}, nil
}
