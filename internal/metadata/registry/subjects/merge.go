package subjects

import (
	"cmp"
	"encoding/json"
	"maps"
	"slices"

	"github.com/skeinmq/skein/internal/core"
)

// MergeContract returns s with its contract laid over the defaults of o, and the overrides of o over
// that. Tags, properties and rules replace those of the same name. Merging the result again does not
// change it, so a schema that a client read from the registry matches its own version.
func MergeContract(s core.Schema, o core.SubjectOptions) (core.Schema, error) {
	// All layers are canonical or absent, so decoding and encoding cannot go wrong.
	if o.DefaultMetadata != "" || o.OverrideMetadata != "" {
		m := metadata{Tags: map[string][]string{}, Properties: map[string]string{}}
		for _, text := range [][]byte{[]byte(o.DefaultMetadata), s.Metadata, []byte(o.OverrideMetadata)} {
			var layer metadata
			_ = json.Unmarshal(text, &layer)
			maps.Copy(m.Tags, layer.Tags)
			maps.Copy(m.Properties, layer.Properties)
			m.Sensitive = append(m.Sensitive, layer.Sensitive...)
		}
		slices.Sort(m.Sensitive)
		m.Sensitive = slices.Compact(m.Sensitive)
		s.Metadata, _ = json.Marshal(m)
	}
	if o.DefaultRuleSet != "" || o.OverrideRuleSet != "" {
		var r ruleSet
		for _, text := range [][]byte{[]byte(o.DefaultRuleSet), s.RuleSet, []byte(o.OverrideRuleSet)} {
			var layer ruleSet
			_ = json.Unmarshal(text, &layer)
			r = ruleSet{
				MigrationRules: mergeRules(r.MigrationRules, layer.MigrationRules),
				DomainRules:    mergeRules(r.DomainRules, layer.DomainRules),
				EncodingRules:  mergeRules(r.EncodingRules, layer.EncodingRules),
				EnableAt:       cmp.Or(layer.EnableAt, r.EnableAt),
			}
		}
		s.RuleSet, _ = json.Marshal(r)
	}
	return CanonicalContract(s)
}

func mergeRules(lower, upper []rule) []rule {
	replaced := map[string]bool{}
	for _, r := range upper {
		replaced[r.Name] = true
	}
	return append(slices.DeleteFunc(lower, func(r rule) bool { return replaced[r.Name] }), upper...)
}

// Property returns a metadata property of s, or "".
func Property(s core.Schema, name string) string {
	var m metadata
	_ = json.Unmarshal(s.Metadata, &m) // it is canonical, or absent
	return m.Properties[name]
}
