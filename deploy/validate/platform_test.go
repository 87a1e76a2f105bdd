package validate

import (
	"maps"
	"testing"

	"helm.sh/helm/v4/pkg/chart/common"
	helmchart "helm.sh/helm/v4/pkg/chart/v2"
	"helm.sh/helm/v4/pkg/engine"
	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
)

// podOn renders the pod for a cluster that contains r, and has the given version and APIs.
func (r release) podOn(t *testing.T, text, version string, apis ...string) corev1.PodTemplateSpec {
	t.Helper()
	render := func(c *helmchart.Chart, v common.Values) (map[string]string, error) {
		v["Capabilities"] = &common.Capabilities{KubeVersion: common.KubeVersion{Version: version}, APIVersions: apis}
		return engine.RenderWithClientProvider(c, v, r.serve(t))
	}
	manifest, err := renderChart(chart, "skein", "prod", values(t, text), render)
	set := typed[appsv1.StatefulSetSpec](t, statefulSetSpec(t, manifest, err))
	return set.Template
}

func TestUserID(t *testing.T) {
	const openShift = "security.openshift.io/v1"
	installed := release{}.upgrade(t, chart, "{}")
	for name, tc := range map[string]struct {
		live   release
		values string
		api    string
		want   int64 // 0 if the ids are omitted
	}{
		"default":              {values: "{}", want: 65532},
		"values of 0.4.0":      {values: "userID: null", want: 65532},
		"number":               {values: "userID: 1000900000", api: openShift, want: 1000900000},
		"quoted number":        {values: "userID: '1000'", want: 1000},
		"platform":             {values: "userID: platform"},
		"install on OpenShift": {values: "{}", api: openShift},
		"upgrade on OpenShift": {values: "{}", api: openShift, live: installed, want: 65532},
	} {
		security := tc.live.podOn(t, tc.values, "v1.30.0", tc.api).Spec.SecurityContext
		for _, id := range []*int64{security.RunAsUser, security.RunAsGroup, security.FSGroup} {
			omitted := id == nil
			if omitted != (tc.want == 0) || (!omitted && *id != tc.want) {
				t.Errorf("%s: got %v, want the id %d", name, security, tc.want)
			}
		}
		if !*security.RunAsNonRoot {
			t.Errorf("%s: the pod may run as root", name)
		}
	}
}

func TestSidecarOutlivesTheBroker(t *testing.T) {
	const native = "sidecar.istio.io/nativeSidecar"
	for _, tc := range []struct {
		version, values string
		want            map[string]string
	}{
		{"v1.28.9", "{}", nil},
		{"v1.29.0-eks-1", "podAnnotations: {a: b}", map[string]string{native: "true", "a": "b"}},
		{"v1.34.0", "podAnnotations: {" + native + ": 'false'}", map[string]string{native: "false"}},
	} {
		got := release{}.podOn(t, tc.values, tc.version).Annotations
		if !maps.Equal(got, tc.want) {
			t.Errorf("%s with %s: annotations %v, want %v", tc.version, tc.values, got, tc.want)
		}
	}
}

// Karpenter deletes a pod regardless of its disruption budget if its grace period exceeds the node's.
func TestGracePeriodIsShortWithKarpenter(t *testing.T) {
	for _, tc := range []struct {
		api, values string
		want        int64
	}{
		{"karpenter.sh/v1", "{}", 660},
		{"karpenter.sh/v1", "drainSeconds: 3600", 3660},
		{"other.example/v1", "{}", 604860},
	} {
		pod := release{}.podOn(t, tc.values, "v1.34.0", tc.api)
		if got := *pod.Spec.TerminationGracePeriodSeconds; got != tc.want {
			t.Errorf("with %s and %s: a grace period of %d s, want %d", tc.api, tc.values, got, tc.want)
		}
	}
}
