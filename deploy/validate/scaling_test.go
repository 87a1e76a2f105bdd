package validate

import (
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	autoscalingv2 "k8s.io/api/autoscaling/v2"
)

func TestDrainAndRestartTimeouts(t *testing.T) {
	for text, want := range map[string][3]string{
		"{}":                 {"604800s", "600s", "604860"},
		"drainSeconds: 600":  {"600s", "600s", "660"},
		"drainSeconds: 3600": {"3600s", "3600s", "3660"},
	} {
		manifest, err := Chart(chart, "skein", "prod", values(t, text))
		flat := strings.Join(strings.Fields(string(must(t, manifest, err))), " ")
		for _, part := range []string{
			`SKEIN_DRAIN_TIMEOUT value: "` + want[0] + `"`,
			`SKEIN_SHUTDOWN_QUORUM_TIMEOUT value: "` + want[1] + `"`,
			"terminationGracePeriodSeconds: " + want[2] + " ",
		} {
			if !strings.Contains(flat, part) {
				t.Errorf("%s does not render %s", text, part)
			}
		}
	}
}

func TestAutoscaler(t *testing.T) {
	const key = "horizontalpodautoscalers/skein"
	if (release{}).upgrade(t, chart, "{}")[key] != nil {
		t.Error("the autoscaler is on by default")
	}
	// Null removes a default, as --reuse-values from an older chart does.
	r := release{}.upgrade(t, chart, "autoscaling: {enabled: true, minReplicas: null, maxReplicas: 9, produceRate: null}")
	spec := typed[autoscalingv2.HorizontalPodAutoscaler](t, r[key]).Spec
	if *spec.MinReplicas != 3 || spec.MaxReplicas != 9 {
		t.Errorf("it scales from %d to %d brokers, want 3 to 9", *spec.MinReplicas, spec.MaxReplicas)
	}
	if len(spec.Metrics) != 1 || spec.Metrics[0].Pods.Target.AverageValue.String() != "10Mi" {
		t.Errorf("metrics = %+v, want only the produce rate of 10Mi", spec.Metrics)
	}
}

func TestAutoscalerOwnsTheCount(t *testing.T) {
	const on = "autoscaling: {enabled: true}\n"
	for _, tc := range []struct {
		name, values string
		live         int
		want         float64
		wantErr      string
	}{
		{"install", "autoscaling: {enabled: true, minReplicas: 4}", absent, 4, ""},
		{"upgrade", on, 5, 5, ""},
		{"stop", on + "replicas: 0", 5, 0, ""},
		{"resume", on + "replicas: 5", 0, 5, ""},
		{"a count", on + "replicas: 6", 5, 0, "Set replicas=auto"},
		{"too few", "autoscaling: {enabled: true, minReplicas: 2}", 5, 0, "minReplicas"},
		{"crossed bounds", "autoscaling: {enabled: true, minReplicas: 7}", 5, 0, "at least autoscaling.minReplicas"},
		{"no rate", "autoscaling: {enabled: true, produceRate: 10MiB}", 5, 0, "produceRate"},
		{"a Service per broker", on + "kafka: {enabled: true, external: {enabled: true, host: 'b{ordinal}.example'}}", 5, 0, "relay=true"},
	} {
		t.Run(tc.name, func(t *testing.T) {
			manifest, err := ChartInCluster(chart, "skein", "prod", values(t, tc.values), startAPIServer(t, tc.live, 3, 0))
			if tc.wantErr != "" {
				if err == nil || !strings.Contains(err.Error(), tc.wantErr) {
					t.Errorf("error = %v, want %q", err, tc.wantErr)
				}
			} else if got := statefulSetSpec(t, manifest, err)["replicas"]; got != tc.want {
				t.Errorf("replicas = %v, want %v", got, tc.want)
			}
		})
	}
}

// A count in a values file would undo any later scaling at the next upgrade.
func TestGuidesPutNoCountInValues(t *testing.T) {
	pages, err := filepath.Glob("../../docs/*.md")
	if err != nil || len(pages) == 0 {
		t.Fatalf("found %d pages: %v", len(pages), err)
	}
	count := regexp.MustCompile(`(?m)^replicas: \d+`)
	for _, page := range pages {
		if line := count.FindString(readFile(t, page)); line != "" {
			t.Errorf("%s has %q", page, line)
		}
	}
}
