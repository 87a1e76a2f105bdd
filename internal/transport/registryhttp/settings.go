package registryhttp

import (
	"cmp"
	"strings"

	"github.com/skeinmq/skein/internal/core"
)

// config is the response with compatibility settings. Requests spell the level differently.
type config struct {
	Level     string `json:"compatibilityLevel"`
	Normalize *bool  `json:"normalize,omitempty"`
}

type mode struct {
	Mode string `json:"mode"`
}

func (r *request) requireConfig(own core.SubjectSettings) error {
	if r.subject != "" && own.Compatibility == "" && own.Normalize == nil {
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
		err = r.requireConfig(own)
	}
	return config{effective.Compatibility, effective.Normalize}, err
}

func (a api) setConfig(r *request) (any, error) {
	var fields map[string]any
	if err := r.decode(&fields); err != nil {
		return nil, err
	}
	var change struct {
		Level     string `json:"compatibility,omitempty"`
		Normalize *bool  `json:"normalize,omitempty"`
	}
	for name, value := range fields {
		text, isText := value.(string)
		switch on, isFlag := value.(bool); {
		case isText && (name == "compatibility" || name == "compatibilityLevel"):
			change.Level = cmp.Or(strings.ToUpper(text), change.Level)
		case isFlag && name == "normalize":
			change.Normalize = &on
		case !isBlank(value):
			return nil, core.InvalidCompatibility.Errorf("Unsupported setting %.40q: only compatibility (a string) and normalize (true or false) can be set", name)
		}
	}
	if change.Level == "" && change.Normalize == nil {
		return nil, core.InvalidCompatibility.Errorf("Invalid compatibility level: the body must set compatibility or normalize")
	}
	_, err := a.Configure(r.ctx, r.caller, r.subject, false, func(s *core.SubjectSettings) error {
		s.Compatibility, s.Normalize = cmp.Or(change.Level, s.Compatibility), cmp.Or(change.Normalize, s.Normalize)
		return nil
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
		s.Compatibility, s.Normalize = "", nil
		return nil
	})
	return config{before.Compatibility, before.Normalize}, err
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
