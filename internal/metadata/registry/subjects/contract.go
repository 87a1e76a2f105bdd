package subjects

import (
	"encoding/json"
	"errors"
	"fmt"
	"slices"

	"github.com/skeinmq/skein/internal/base/requestjson"
	"github.com/skeinmq/skein/internal/core"
)

// A data contract is the metadata and the rules of a schema. Serializers run the rules; the registry
// only stores them. Unknown fields are rejected, because a dropped rule could be an encryption.

// maxContractBytes limits the metadata, and the rule set, as JSON.
const maxContractBytes = 256 << 10

type metadata struct {
	Tags       map[string][]string `json:"tags,omitempty"`
	Properties map[string]string   `json:"properties,omitempty"`
	Sensitive  []string            `json:"sensitive,omitempty"`
}

type ruleSet struct {
	MigrationRules []rule `json:"migrationRules,omitempty"`
	DomainRules    []rule `json:"domainRules,omitempty"`
	EncodingRules  []rule `json:"encodingRules,omitempty"`
	EnableAt       string `json:"enableAt,omitempty"`
}

type rule struct {
	Name      string            `json:"name"`
	Doc       string            `json:"doc,omitempty"`
	Kind      string            `json:"kind,omitempty"`
	Mode      string            `json:"mode,omitempty"`
	Type      string            `json:"type"`
	Tags      []string          `json:"tags,omitempty"`
	Params    map[string]string `json:"params,omitempty"`
	Expr      string            `json:"expr,omitempty"`
	OnSuccess string            `json:"onSuccess,omitempty"`
	OnFailure string            `json:"onFailure,omitempty"`
	Disabled  bool              `json:"disabled,omitempty"`
}

// recode decodes raw into v, and returns its canonical encoding, which is nil if v is empty.
func recode(name string, raw json.RawMessage, v any) (json.RawMessage, error) {
	if len(raw) == 0 {
		return nil, nil
	}
	tooLarge := core.SchemaTooLarge.Errorf("The %s exceeds %d KiB as JSON", name, maxContractBytes>>10)
	if len(raw) > maxContractBytes {
		return nil, tooLarge
	}
	switch err := requestjson.Unmarshal(raw, v, requestjson.RejectUnknown); {
	case errors.Is(err, requestjson.ErrDuplicate):
		return nil, core.Invalid("%s: %w", name, err)
	case err != nil:
		return nil, core.InvalidSchema.Errorf("Invalid %s: %.200v", name, err)
	}
	switch encoded, _ := json.Marshal(v); { // strings, lists and maps always encode
	case len(encoded) > maxContractBytes:
		return nil, tooLarge
	case string(encoded) != "{}":
		return encoded, nil
	}
	return nil, nil
}

// CanonicalContract validates the metadata and the rules of s, and returns s with their stored
// encoding. That is part of identities, so it must not change.
func CanonicalContract(s core.Schema) (_ core.Schema, err error) {
	var rules ruleSet
	if s.Metadata, err = recode("metadata", s.Metadata, new(metadata)); err != nil {
		return s, err
	}
	if s.RuleSet, err = recode("ruleSet", s.RuleSet, &rules); err != nil {
		return s, err
	}
	// Clients cannot load a schema that has another kind or mode.
	kinds, modes := []string{"", "CONDITION", "TRANSFORM"}, []string{"", "UPGRADE", "DOWNGRADE", "UPDOWN", "WRITE", "READ", "WRITEREAD"}
	for _, r := range slices.Concat(rules.MigrationRules, rules.DomainRules, rules.EncodingRules) {
		if r.Name == "" || r.Type == "" || !slices.Contains(kinds, r.Kind) || !slices.Contains(modes, r.Mode) {
			return s, core.InvalidSchema.Errorf("Invalid ruleSet: rule %.100q needs a name, a type, a kind of %v and a mode of %v", r.Name, kinds[1:], modes[1:])
		}
	}
	return s, nil
}

// CheckNoWriteRules fails if a serializer would run a rule before it writes a record of s.
func CheckNoWriteRules(s core.Schema) error {
	const remedy = "the broker runs no rules, so write these records with a Kafka serializer"
	var rules ruleSet
	if _, err := recode("ruleSet", s.RuleSet, &rules); err != nil { // from an external registry
		return fmt.Errorf("the schema has an unsupported rule set (%v); %s", err, remedy)
	}
	for _, r := range slices.Concat(rules.DomainRules, rules.EncodingRules) {
		if !r.Disabled && r.Mode != "READ" {
			return fmt.Errorf("the schema has the %.40s rule %.100q; %s", r.Type, r.Name, remedy)
		}
	}
	return nil
}

// HasProperties reports whether the metadata of s has all the given properties.
func HasProperties(s core.Schema, want map[string]string) bool {
	var m metadata
	_ = json.Unmarshal(s.Metadata, &m) // it is canonical, or absent
	for key, value := range want {
		if got, ok := m.Properties[key]; !ok || got != value {
			return false
		}
	}
	return true
}
