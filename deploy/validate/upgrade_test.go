package validate

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"reflect"
	"strings"
	"testing"

	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/client-go/dynamic"
	"k8s.io/client-go/rest"
)

// apiServer is the URL of a server that responds to the chart's lookups.
type apiServer string

func (s apiServer) GetClientFor(apiVersion, kind string) (dynamic.NamespaceableResourceInterface, bool, error) {
	client, err := dynamic.NewForConfig(&rest.Config{Host: string(s)})
	if err != nil {
		return nil, false, err
	}
	version := schema.FromAPIVersionAndKind(apiVersion, kind).GroupVersion()
	return client.Resource(version.WithResource(strings.ToLower(kind) + "s")), true, nil
}

// absent stands for a missing StatefulSet or annotation.
const absent = -1

func startAPIServer(t *testing.T, live, recorded, volumes int) apiServer {
	mux := http.NewServeMux()
	if live != absent {
		mux.HandleFunc("/apis/apps/v1/namespaces/prod/statefulsets/skein", func(w http.ResponseWriter, _ *http.Request) {
			metadata := ""
			if recorded != absent {
				metadata = fmt.Sprintf(`"annotations":{"skein/chart-replicas":"%d"}`, recorded)
			}
			w.Header().Set("Content-Type", "application/json")
			fmt.Fprintf(w, `{"apiVersion":"apps/v1","kind":"StatefulSet","metadata":{%s},"spec":{"replicas":%d}}`, metadata, live)
		})
	}
	mux.HandleFunc("/api/v1/namespaces/prod/persistentvolumeclaims", func(w http.ResponseWriter, _ *http.Request) {
		items := `{"metadata":{"name":"data-skein-other-20"}}`
		for i := range volumes {
			items += fmt.Sprintf(`,{"metadata":{"name":"data-skein-%d"}}`, i)
		}
		w.Header().Set("Content-Type", "application/json")
		fmt.Fprintf(w, `{"apiVersion":"v1","kind":"PersistentVolumeClaimList","items":[%s]}`, items)
	})
	server := httptest.NewServer(mux)
	t.Cleanup(server.Close)
	return apiServer(server.URL)
}

func statefulSetSpec(t *testing.T, manifest []byte, err error) map[string]any {
	t.Helper()
	for _, o := range objects(t, must(t, manifest, err)) {
		if o.Kind == "StatefulSet" {
			return o.Fields["spec"].(map[string]any)
		}
	}
	t.Fatal("no StatefulSet")
	return nil
}

func TestReplicasNeverShrinkByAccident(t *testing.T) {
	for _, tc := range []struct {
		name, values            string
		live, recorded, volumes int
		want                    float64
		wantErr                 string
	}{
		{"install", "{}", absent, absent, 0, 3, ""},
		{"install with null", "replicas: null", absent, absent, 0, 3, ""},
		{"install one", "replicas: 1", absent, absent, 0, 1, ""},
		{"switch to null", "replicas: null", 6, 6, 6, 6, ""},
		{"value forgotten", "{}", 6, 6, 6, 6, ""},
		{"default after kubectl scale", "{}", 6, 3, 6, 6, ""},
		{"number after kubectl scale", "replicas: 3", 6, 3, 6, 0, "would shrink the cluster from 6"},
		{"same size from chart 0.1.0", "replicas: 6", 6, absent, 6, 6, ""},
		{"smaller from chart 0.1.0", "replicas: 3", 6, absent, 6, 0, "would shrink the cluster from 6"},
		{"scale up", "replicas: 12", 6, 3, 6, 12, ""},
		{"scale down", "replicas: 3", 6, 6, 6, 3, ""},
		{"claims left by a scale down", "replicas: 3", 3, 6, 6, 3, ""},
		{"stop", "replicas: 0", 6, 3, 6, 0, ""},
		{"stay stopped", "{}", 0, 0, 6, 0, ""},
		{"resume", "replicas: 6", 0, 0, 6, 6, ""},
		{"resume too few", "replicas: 3", 0, 0, 6, 0, "claims exist for 6"},
		{"reinstall", "{}", absent, absent, 12, 12, ""},
		{"reinstall too few", "replicas: 3", absent, absent, 6, 0, "claims exist for 6"},
	} {
		t.Run(tc.name, func(t *testing.T) {
			cluster := startAPIServer(t, tc.live, tc.recorded, tc.volumes)
			manifest, err := ChartInCluster(chart, "skein", "prod", openValues(t, tc.values), cluster)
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

// Any count that the chart chose without seeing the cluster could undo a scaling.
func TestTemplateChoosesNoCount(t *testing.T) {
	_, err := Chart(chart, "skein", "prod", openValues(t, "{}"))
	if !strings.Contains(fmt.Sprint(err), "replicas=auto could shrink it") {
		t.Errorf("with the default: %v", err)
	}
	for text, want := range map[string]any{
		"replicas: 6":    6.0,
		"replicas: null": nil,
		"autoscaling: {enabled: true, minReplicas: 4}": 4.0,
	} {
		manifest, err := Chart(chart, "skein", "prod", openValues(t, text))
		if got := statefulSetSpec(t, manifest, err)["replicas"]; got != want {
			t.Errorf("%s renders the count %v, want %v", text, got, want)
		}
	}
}

// Kubernetes rejects an upgrade that changes these fields from what chart 0.1.0 rendered.
func TestImmutableFieldsAreUnchanged(t *testing.T) {
	manifest, err := Chart(chart, "skein", "prod", templateValues(t, "{}"))
	spec := statefulSetSpec(t, manifest, err)
	for field, want := range values(t, `
serviceName: skein-brokers
podManagementPolicy: Parallel
selector: {matchLabels: {app.kubernetes.io/name: skein, app.kubernetes.io/instance: skein}}
volumeClaimTemplates:
  - {metadata: {name: data}, spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 20Gi}}}}
`) {
		if !reflect.DeepEqual(spec[field], want) {
			t.Errorf("%s = %v, want %v", field, spec[field], want)
		}
	}
}

func TestValuesReachThePod(t *testing.T) {
	digest := "sha256:" + strings.Repeat("ab", 32)
	for _, tc := range []struct {
		values, text string
		present      bool
	}{
		{"image: {tag: 'v1@" + digest + "'}", `app.kubernetes.io/version: "v1"`, true},
		{"image: {tag: 'v1@" + digest + "'}", `image: "skein:v1@` + digest + `"`, true},
		{"image: {tag: v1, digest: '" + digest + "'}", `image: "skein:v1@` + digest + `"`, true},
		{"resources: {limits: {memory: 256Mi}}", "GOMEMLIMIT", false},
		{"{}", "ClusterRole", false},
		{"zoneFromNode: null", "ClusterRole", false},
		{"settings: {zone: ''}", "fieldPath: metadata.labels", false},
		{"memoryTarget: 'off'", `GOMEMLIMIT value: "off"`, true},
		{"settings: {shutdown-quorum-timeout: 0}", `SKEIN_SHUTDOWN_QUORUM_TIMEOUT value: "0"`, true},
	} {
		manifest, err := Chart(chart, "skein", "prod", templateValues(t, tc.values))
		text := strings.Join(strings.Fields(string(must(t, manifest, err))), " ")
		if strings.Contains(text, tc.text) != tc.present {
			t.Errorf("%s: presence of %s should be %v", tc.values, tc.text, tc.present)
		}
	}
}
