package subjects

// DataContract holds the extensions of a schema that Confluent's registry has and this one lacks.
// They can make serializers validate or encrypt fields, so they must not be dropped silently.
type DataContract struct {
	Metadata any `json:"metadata,omitempty"`
	RuleSet  any `json:"ruleSet,omitempty"`
}

// HasContract reports whether d has any value.
func (d DataContract) HasContract() bool { return !IsBlank(d.Metadata) || !IsBlank(d.RuleSet) }

// IsBlank reports whether a decoded JSON value is null, empty, or an object of such values. Clients
// send those for features that they do not use.
func IsBlank(value any) bool {
	switch value := value.(type) {
	case map[string]any:
		for _, member := range value {
			if !IsBlank(member) {
				return false
			}
		}
		return true
	case []any:
		return len(value) == 0
	}
	return value == nil || value == "" || value == false
}
