package validate

import (
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"sigs.k8s.io/yaml"
)

const alertTests = "testdata/alerts-test.yaml"

type alertRule struct {
	Alert, Expr string
	Annotations map[string]string
}

func readFile(t *testing.T, path string) string {
	t.Helper()
	b, err := os.ReadFile(path)
	return string(must(t, b, err))
}

// renderAlerts returns the chart's rules, parsed and as a Prometheus rule file.
func renderAlerts(t *testing.T, text string) ([]alertRule, []byte) {
	t.Helper()
	file, err := yaml.Marshal(release{}.upgrade(t, chart, text)["prometheusrules/skein"]["spec"])
	var spec struct{ Groups []struct{ Rules []alertRule } }
	if err := yaml.Unmarshal(must(t, file, err), &spec); err != nil || len(spec.Groups) != 1 || len(spec.Groups[0].Rules) == 0 {
		t.Fatalf("want one group of rules: %v in\n%s", err, file)
	}
	return spec.Groups[0].Rules, file
}

func TestAlertsHaveMetricsRunbooksAndTests(t *testing.T) {
	metrics, tests := readFile(t, "../../docs/reference/metrics.md"), readFile(t, alertTests)
	anchors := map[string]bool{}
	for line := range strings.Lines(strings.ToLower(readFile(t, "../../docs/troubleshooting.md"))) {
		if heading, ok := strings.CutPrefix(line, "## "); ok {
			anchors[strings.NewReplacer(" ", "-", ",", "", "\n", "").Replace(heading)] = true
		}
	}
	selectors := regexp.MustCompile(`\b(up|skein_\w+)(\{.*?\})?`)
	rules, _ := renderAlerts(t, "alerts: {enabled: true}")
	for _, r := range rules {
		if _, anchor, _ := strings.Cut(r.Annotations["runbook_url"], "/docs/troubleshooting.md#"); !anchors[anchor] {
			t.Errorf("%s: no troubleshooting entry %q", r.Alert, anchor)
		}
		if !strings.Contains(tests, `"`+r.Alert+`"`) {
			t.Errorf("%s never fires in %s", r.Alert, alertTests)
		}
		for _, m := range selectors.FindAllStringSubmatch(r.Expr, -1) {
			if m[1] != "up" && !strings.Contains(metrics, "\n| `"+m[1]+"` |") {
				t.Errorf("%s: unknown metric %s", r.Alert, m[1])
			}
			if !strings.HasPrefix(m[2], `{namespace="prod",service="skein-brokers"`) {
				t.Errorf("%s: %s is not limited to the release", r.Alert, m[0])
			}
		}
	}
}

func TestAlertValues(t *testing.T) {
	rules, _ := renderAlerts(t, `alerts: {enabled: true, disabled: [SkeinBrokerDown], selector: 'job="mq"', runbookURL: 'https://example.com/mq'}`)
	if r := rules[0]; r.Expr != `skein_peer_up{job="mq"} == 0` || r.Annotations["runbook_url"] != "https://example.com/mq#a-broker-is-down" {
		t.Errorf("first rule = %+v", r)
	}
	if _, err := Chart(chart, "skein", "prod", templateValues(t, "alerts: {enabled: true, disabled: [Typo]}")); err == nil || !strings.Contains(err.Error(), "Typo") {
		t.Errorf("disabling an unknown alert: error = %v", err)
	}
}

func TestDisabledLagAlertDoesNotReturnUnderAnotherName(t *testing.T) {
	_, file := renderAlerts(t, "alerts: {enabled: true, disabled: [SkeinConsumerGroupFailing]}")
	if strings.Contains(string(file), "skein_lag_status") {
		t.Errorf("an alert still reports the lag status:\n%s", file)
	}
}

func TestAlertsPassPromtool(t *testing.T) {
	if _, err := exec.LookPath("promtool"); err != nil {
		t.Skip(err)
	}
	_, file := renderAlerts(t, "alerts: {enabled: true}")
	rendered := filepath.Join(t.TempDir(), "rules.yaml")
	if err := os.WriteFile(rendered, file, 0o644); err != nil {
		t.Fatal(err)
	}
	for _, args := range [][]string{{"check", "rules", rendered}, {"test", "rules", alertTests}} {
		if out, err := exec.CommandContext(t.Context(), "promtool", args...).CombinedOutput(); err != nil {
			t.Errorf("promtool %v: %v\n%s", args, err, out)
		}
	}
}
