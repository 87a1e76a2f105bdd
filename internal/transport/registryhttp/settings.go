package registryhttp

import (
	"cmp"
	"encoding/json"
	"errors"
	"slices"
	"strings"

	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/metadata/registry/subjects"
)

// config is the response with compatibility settings. Requests spell the level differently.
type config struct {
	Level     string `json:"compatibilityLevel"`
	Normalize *bool  `json:"normalize,omitempty"`
	core.SubjectOptions
}

type mode struct {
	Mode string `json:"mode"`
}

func (r *request) requireConfig(own core.SubjectSettings) error {
	if r.subject != "" && !own.HasConfig() {
		return core.SubjectHasNoConfig.Errorf("Subject '%.512s' does not have subject-level compatibility configured", r.subject)
	}
	return nil
}

func (r *request) requireMode(own core.SubjectSettings) error {
	if r.subject != "" && own.Mode == "" {
		return core.SubjectHasNoMode.Errorf("Subject '%.512s' does not have subject-level mode configured", r.subject)
	}
	return nil
}

func (a api) config(r *request) (any, error) {
	own, effective, err := a.Settings(r.ctx, r.caller, r.subject)
	if err == nil && !r.defaultToGlobal {
		err, effective.SubjectOptions = r.requireConfig(own), own.SubjectOptions
	}
	if effective.Alias != "" && subjects.ContextOf(r.subject) != "" {
		effective.Alias = subjects.Explicit(effective.Alias)
	}
	return config{effective.Compatibility, effective.Normalize, effective.SubjectOptions}, err
}

// configFields are the members of a request that changes a config.
var configFields = []string{
	"compatibility", "compatibilityLevel", "normalize", "alias", "compatibilityGroup",
	"defaultMetadata", "overrideMetadata", "defaultRuleSet", "overrideRuleSet",
	"validateFields", "validateNewSchemas", // without effect
}

// setConfig keeps the settings that the request omits or sets to null.
func (a api) setConfig(r *request) (any, error) {
	var fields map[string]json.RawMessage
	if err := r.decode(&fields); err != nil {
		return nil, err
	}
	for name, text := range fields {
		var value any
		if known := slices.Contains(configFields, name); !known && (json.Unmarshal(text, &value) != nil || !isBlank(value)) {
			return nil, core.InvalidCompatibility.Errorf("Unsupported setting %.40q: must be one of %s", name, strings.Join(configFields, ", "))
		} else if !known || string(text) == "null" || string(text) == `""` && (name == "compatibility" || name == "compatibilityLevel") {
			delete(fields, name)
		}
	}
	if len(fields) == 0 {
		return nil, core.InvalidCompatibility.Errorf("Invalid compatibility level: the body must set one of %s", strings.Join(configFields, ", "))
	}
	var change struct {
		Level         string `json:"compatibility,omitempty"`
		OtherSpelling string `json:"compatibilityLevel,omitempty"`
		Normalize     *bool  `json:"normalize,omitempty"`
		core.SubjectOptions
	}
	body, _ := json.Marshal(fields) // decoded JSON always encodes
	if wrong, ok := errors.AsType[*json.UnmarshalTypeError](json.Unmarshal(body, &change)); ok {
		return nil, core.InvalidCompatibility.Errorf("Invalid setting %s: unexpected %s", strings.TrimPrefix(wrong.Field, "SubjectOptions."), wrong.Value)
	}
	change.Level, change.OtherSpelling = strings.ToUpper(cmp.Or(change.Level, change.OtherSpelling)), ""
	_, err := a.Configure(r.ctx, r.caller, r.subject, false, func(s *core.SubjectSettings) error {
		s.Compatibility, s.Normalize = cmp.Or(change.Level, s.Compatibility), cmp.Or(change.Normalize, s.Normalize)
		if change.Level == "DEFAULT" { // Skein's extension: DELETE would also remove the other settings
			s.Compatibility = ""
		}
		err := json.Unmarshal(body, &s.SubjectOptions)
		if change.Alias != "" { // a name without a subject stays, and is rejected
			s.Alias = cmp.Or(subjects.Qualify(subjects.ContextOf(r.subject), change.Alias), change.Alias)
		}
		return err
	})
	return change, err
}

// isBlank reports whether a decoded JSON value is null, empty, or an object of such values. Clients
// send those for features that they do not use.
func isBlank(value any) bool {
	switch value := value.(type) {
	case map[string]any:
		for _, member := range value {
			if !isBlank(member) {
				return false
			}
		}
		return true
	case []any:
		return len(value) == 0
	}
	return value == nil || value == "" || value == false
}

func (a api) resetConfig(r *request) (any, error) {
	before, err := a.Configure(r.ctx, r.caller, r.subject, false, func(s *core.SubjectSettings) error {
		if r.requireConfig(*s) != nil {
			return core.SubjectNotFound.Errorf("Subject '%.512s' not found.", r.subject)
		}
		*s = core.SubjectSettings{Mode: s.Mode}
		return nil
	})
	return config{before.Compatibility, before.Normalize, before.SubjectOptions}, err
}

func (a api) mode(r *request) (any, error) {
	own, effective, err := a.Settings(r.ctx, r.caller, r.subject)
	if err == nil && !r.defaultToGlobal {
		err = r.requireMode(own)
	}
	return mode{effective.Mode}, err
}

func (a api) setMode(r *request) (any, error) {
	var change mode
	if err := r.decode(&change); err != nil {
		return nil, err
	}
	if change.Mode = strings.ToUpper(change.Mode); change.Mode == "" {
		return nil, core.InvalidMode.Errorf("Invalid mode: the body must set mode")
	}
	_, err := a.Configure(r.ctx, r.caller, r.subject, r.force, func(s *core.SubjectSettings) error {
		s.Mode = change.Mode
		return nil
	})
	return change, err
}

func (a api) resetMode(r *request) (any, error) {
	before, err := a.Configure(r.ctx, r.caller, r.subject, false, func(s *core.SubjectSettings) error {
		if r.requireMode(*s) != nil {
			return core.SubjectNotFound.Errorf("Subject '%.512s' not found.", r.subject)
		}
		s.Mode = ""
		return nil
	})
	return mode{before.Mode}, err
}
