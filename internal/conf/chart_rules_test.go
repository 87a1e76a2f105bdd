package conf

import (
	"encoding/json"
	"fmt"
	"strings"
)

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
