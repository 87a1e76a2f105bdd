package conf

import (
	"encoding/json"
	"fmt"
	"strings"
)

// rule is what the Helm chart needs to validate a setting before a broker sees it. A value is valid
// if it is one of Words, or if it has the setting's kind and meets Min, Max and Pattern.
type rule struct {
	Words   []string `json:"words,omitempty"` // in lower case, without hyphens and underscores
	Min     float64  `json:"min,omitempty"`   // in bytes or nanoseconds, if the kind has a unit
	Max     float64  `json:"max,omitempty"`
	Pattern string   `json:"pattern,omitempty"`
}

// ChartRules returns the chart's files/settings.json, with one line per setting.
func ChartRules() string {
	var lines []string
	for _, row := range table {
		text, err := json.Marshal(struct {
			Kind    Kind   `json:"kind"`
			Default string `json:"default,omitempty"`
			Allowed string `json:"allowed"`
			rule
		}{row.Kind, row.Default, strings.ReplaceAll(row.Allowed, "`", "") + row.Kind.form(), row.rule})
		if err != nil {
			panic(err) // all fields are strings and finite numbers
		}
		lines = append(lines, fmt.Sprintf("  %q: %s", row.Name, text))
	}
	return "{\n" + strings.Join(lines, ",\n") + "\n}\n"
}
