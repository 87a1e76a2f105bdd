package validate

import (
	"cmp"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	appsv1 "k8s.io/api/apps/v1"
	autoscalingv2 "k8s.io/api/autoscaling/v2"
	corev1 "k8s.io/api/core/v1"
)

func TestDrainAndRestartTimeouts(t *testing.T) {
	for text, want := range map[string][3]string{
		"{}":                 {"604800s", "600s", "604860"},
		"drainSeconds: 600":  {"600s", "600s", "660"},
		"drainSeconds: 3600": {"3600s", "3600s", "3660"},
	} {
		manifest, err := Chart(chart, "skein", "prod", templateValues(t, text))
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

// The kubelet would otherwise give a frozen broker the grace period of a drain before it restarts it.
func TestFailedProbeDoesNotWaitForADrain(t *testing.T) {
	for text, want := range map[string]int64{"{}": 660, "drainSeconds: 30": 90, "drainSeconds: 3600": 3660} {
		r := release{}.upgrade(t, chart, text)
		pod := typed[appsv1.StatefulSet](t, r["statefulsets/skein"]).Spec.Template.Spec
		broker := pod.Containers[0]
		for name, probe := range map[string]*corev1.Probe{"startup": broker.StartupProbe, "liveness": broker.LivenessProbe} {
			grace := cmp.Or(probe.TerminationGracePeriodSeconds, pod.TerminationGracePeriodSeconds)
			if *grace != want {
				t.Errorf("%s: a failed %s probe kills the broker after %d s, want %d", text, name, *grace, want)
			}
		}
	}
}

func TestAutoscalerMaximumCanBeLowered(t *testing.T) {
	r := release{}.upgrade(t, chart, "autoscaling: {enabled: true, minReplicas: 9, maxReplicas: 9}")
	r = r.upgrade(t, chart, "autoscaling: {enabled: true, maxReplicas: 6}")
	spec := typed[autoscalingv2.HorizontalPodAutoscaler](t, r["horizontalpodautoscalers/skein"]).Spec
	if spec.MaxReplicas != 6 {
		t.Errorf("maxReplicas = %d, want 6", spec.MaxReplicas)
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
		{"more brokers than the maximum", on, 9, 0, "would shrink the cluster from 9"},
		{"as many as the maximum", on, 6, 6, ""},
		{"too few", "autoscaling: {enabled: true, minReplicas: 2}", 5, 0, "minReplicas"},
		{"crossed bounds", "autoscaling: {enabled: true, minReplicas: 7}", 5, 0, "at least autoscaling.minReplicas"},
		{"no rate", "autoscaling: {enabled: true, produceRate: 10MiB}", 5, 0, "produceRate"},
		{"a Service per broker", on + "kafka: {enabled: true, external: {enabled: true, host: 'b{ordinal}.example'}}", 5, 0, "relay=true"},
	} {
		t.Run(tc.name, func(t *testing.T) {
			manifest, err := ChartInCluster(chart, "skein", "prod", openValues(t, tc.values), startAPIServer(t, tc.live, 3, 0))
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
	pages, err := filepath.Glob("../../docs/*/*.md")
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
