package conf

import (
	"os"
	"testing"
)

func TestChartRules(t *testing.T) {
	const path = "../../deploy/helm/skein/files/settings.json"
	if *update {
		if err := os.WriteFile(path, []byte(ChartRules()), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	if text, err := os.ReadFile(path); err != nil || string(text) != ChartRules() {
		t.Errorf("%s is outdated (%v); run: go test ./internal/conf -update", path, err)
	}
	for _, row := range table {
		if len(row.rule.Words) == 0 && row.rule.Max == 0 && row.Kind != Text && row.Kind != List {
			t.Errorf("the chart would accept no value for %s", row.Name)
		}
		for _, word := range row.rule.Words {
			if err := row.set(new(Settings), word); err != nil {
				t.Errorf("the chart accepts %s=%s, but the broker does not: %v", row.Name, word, err)
			}
		}
	}
}
