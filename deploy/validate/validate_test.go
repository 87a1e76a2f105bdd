package validate

import (
	"encoding/json"
	"flag"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"testing"

	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"sigs.k8s.io/yaml"
)

var update = flag.Bool("update", false, "write the golden files again")

const (
	chart         = "../helm/skein"
	kustomization = "../kubernetes"
)

// all are values that turn on whatever the chart can make.
const all = `
replicas: null
image: {repository: registry.example/skein, tag: 1.2.3, pullPolicy: Always, pullSecrets: [registry]}
settings: {retention-age: 3d, segment-bytes: 134217728, topic-auto-create: false, shutdown-delay: 10s}
env: [{name: TZ, value: UTC}]
storage: {size: 1Ti, class: fast}
resources: {limits: {memory: 2Gi}}
memoryTarget: 1640MiB
drainSeconds: 3600
service: {type: LoadBalancer, annotations: {example.com/internal: "true"}}
spread: {zones: DoNotSchedule}
zoneFromNode: true
nodeSelector: {disk: ssd}
tolerations: [{key: brokers, operator: Exists}]
affinity: {nodeAffinity: {requiredDuringSchedulingIgnoredDuringExecution: {nodeSelectorTerms: [{matchExpressions: [{key: arch, operator: Exists}]}]}}}
priorityClassName: high
podLabels: {team: shop}
podAnnotations: {example.com/note: "1"}
serviceMonitor: {enabled: true, labels: {release: prometheus}}
dashboard: {enabled: true}
`

func values(t *testing.T, text string) map[string]any {
	t.Helper()
	var v map[string]any
	if err := yaml.UnmarshalStrict([]byte(text), &v); err != nil {
		t.Fatal(err)
	}
	return v
}

// openValues is values for an open cluster, unless text has security values. The default would need a
// cluster to look up its Secrets in.
func openValues(t *testing.T, text string) map[string]any {
	t.Helper()
	v := values(t, text)
	if v["security"] == nil {
		v["security"] = map[string]any{"enabled": false}
	}
	return v
}

// templateValues is openValues with the count that a rendering without a cluster needs.
func templateValues(t *testing.T, text string) map[string]any {
	t.Helper()
	v := openValues(t, text)
	if _, isSet := v["replicas"]; !isSet && v["autoscaling"] == nil {
		v["replicas"] = 3
	}
	return v
}

func must(t *testing.T, manifest []byte, err error) []byte {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
	return manifest
}

func objects(t *testing.T, manifest []byte) []Object {
	t.Helper()
	list, err := Decode(manifest)
	if err != nil {
		t.Fatal(err)
	}
	return list
}

func TestGolden(t *testing.T) {
	for name, render := range map[string]func() ([]byte, error){
		"kustomization":  func() ([]byte, error) { return Kustomization(kustomization) },
		"chart":          func() ([]byte, error) { return Chart(chart, "skein", "prod", templateValues(t, "{}")) },
		"chart-with-all": func() ([]byte, error) { return Chart(chart, "orders", "prod", templateValues(t, all)) },
		"chart-secured":  func() ([]byte, error) { return Chart(chart, "skein", "prod", templateValues(t, managed)) },
		"chart-least": func() ([]byte, error) {
			return Chart(chart, "skein", "prod", templateValues(t, "{replicas: 1, networkPolicy: false, disruptionBudget: false}"))
		},
	} {
		t.Run(name, func(t *testing.T) {
			manifest, err := render()
			got := must(t, manifest, err)
			if len(objects(t, got)) == 0 {
				t.Fatal("no objects")
			}
			path := filepath.Join("testdata", name+".yaml")
			if *update {
				if err := os.WriteFile(path, got, 0o644); err != nil {
					t.Fatal(err)
				}
			}
			want, err := os.ReadFile(path)
			if err != nil {
				t.Fatal(err)
			}
			if string(got) != string(want) {
				t.Errorf("what is rendered is not %s; `go test ./... -update` writes it, and git shows the difference. It is now\n%s", path, got)
			}
		})
	}
}

// The chart without security and the kustomization are the same cluster, but for the labels that Helm is used to.
func TestChartAndKustomizationAgree(t *testing.T) {
	byName := func(manifest []byte, err error) map[string]map[string]any {
		list := map[string]map[string]any{}
		for _, o := range objects(t, must(t, manifest, err)) {
			labels := o.Fields["metadata"].(map[string]any)["labels"].(map[string]any)
			maps.DeleteFunc(labels, func(name string, _ any) bool {
				return name != "app.kubernetes.io/name" && name != "app.kubernetes.io/instance"
			})
			if o.Kind == "StatefulSet" {
				delete(o.Fields["metadata"].(map[string]any), "annotations") // only the chart records its replica count
				removeVariable(o.Fields, "SKEIN_AUTH")                       // which an overlay sets
			}
			list[o.Kind+" "+o.Name] = o.Fields
		}
		return list
	}
	fromChart, fromKustomization := byName(Chart(chart, "skein", "prod", templateValues(t, "{}"))), byName(Kustomization(kustomization))
	for name, object := range fromChart {
		if other := fromKustomization[name]; !reflect.DeepEqual(object, other) {
			a, _ := yaml.Marshal(object)
			b, _ := yaml.Marshal(other)
			t.Errorf("%s of the chart is\n%s\nand of the kustomization\n%s", name, a, b)
		}
	}
	if len(fromChart) != len(fromKustomization) {
		t.Errorf("the chart makes %v, the kustomization %v", slices.Sorted(maps.Keys(fromChart)), slices.Sorted(maps.Keys(fromKustomization)))
	}
}

// removeVariable removes an environment variable from the container of a StatefulSet.
func removeVariable(set map[string]any, name string) {
	containers, _, _ := unstructured.NestedFieldNoCopy(set, "spec", "template", "spec", "containers")
	container := containers.([]any)[0].(map[string]any)
	container["env"] = slices.DeleteFunc(container["env"].([]any), func(variable any) bool {
		return variable.(map[string]any)["name"] == name
	})
}

// A wrong value is refused with its name before anything is changed.
func TestWrongValuesAreRefused(t *testing.T) {
	for text, want := range map[string]string{
		"image: {digest: abc}":                     "digest",
		"drainSeconds: null":                       "drainSeconds",
		"replicas: -1":                             "replicas",
		"replicas: three":                          "replicas",
		"replica: 3":                               "replica",
		"image: {tags: a}":                         "tags",
		"settings: {RETENTION_AGE: 3d}":            "RETENTION_AGE",
		"settings: {brokers: 'a,b'}":               "brokers",
		"settings: {client-port: 80}":              "client-port",
		"settings: {stream-origins: [a]}":          "stream-origins",
		"storage: {size: large}":                   "size",
		"memoryTarget: 400Mi":                      "memoryTarget",
		"drainSeconds: 10m":                        "drainSeconds",
		"service: {type: Headless}":                "type",
		"spread: {zones: Always}":                  "zones",
		"security: {enabled: false, tlsSecret: a}": "security.enabled",
		"security: {mode: strict}":                 "mode",
		"name: Skein":                              "name",
		"serviceMonitor: {enabled: 'yes please'}":  "enabled",
	} {
		if _, err := Chart(chart, "skein", "prod", templateValues(t, text)); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v", text, err)
		}
	}
}

func TestNamesOfReleases(t *testing.T) {
	for _, tc := range []struct{ release, values, want string }{
		{"skein", "{}", "skein"},
		{"my-skein", "{}", "my-skein"},
		{"orders", "{}", "orders-skein"},
		{"orders", "name: broker", "broker"},
		{strings.Repeat("long-", 10), "{}", strings.TrimSuffix(strings.Repeat("long-", 9), "-")},
	} {
		manifest, err := Chart(chart, tc.release, "prod", templateValues(t, tc.values))
		i := slices.IndexFunc(objects(t, must(t, manifest, err)), func(o Object) bool { return o.Kind == "StatefulSet" && o.Name == tc.want })
		if i < 0 {
			t.Errorf("release %s with %s makes no StatefulSet %s", tc.release, tc.values, tc.want)
		}
	}
}

// What the manifests take for granted is so: the uid of the image, the names of settings, and the metrics of the dashboard.
func TestManifestsFitTheBroker(t *testing.T) {
	manifest, err := Kustomization(kustomization)
	text := string(must(t, manifest, err))

	uid := regexp.MustCompile(`(?m)^USER (\d+):\d+$`).FindStringSubmatch(readFile(t, "../../Dockerfile"))
	if uid == nil || !strings.Contains(text, "runAsUser: "+uid[1]+"\n") || !strings.Contains(text, "fsGroup: "+uid[1]+"\n") {
		t.Errorf("the pods do not run as the user of the image, %v", uid)
	}
	settings := readFile(t, "../../docs/reference/configuration.md")
	for _, name := range regexp.MustCompile(`SKEIN_[A-Z_]+`).FindAllString(text, -1) {
		if !strings.Contains(settings, "`"+name+"`") {
			t.Errorf("%s is no setting", name)
		}
	}
	dashboard, metrics := readFile(t, filepath.Join(chart, "files", "dashboard.json")), readFile(t, "../../docs/reference/metrics.md")
	if !json.Valid([]byte(dashboard)) {
		t.Error("the dashboard is no JSON")
	}
	for _, name := range regexp.MustCompile(`skein_[a-z_]+`).FindAllString(dashboard, -1) {
		if !strings.Contains(metrics, "`"+strings.TrimSuffix(name, "_bucket")+"`") {
			t.Errorf("the dashboard shows %s, which is no metric", name)
		}
	}
}

// Each value has a default, and the schema knows it.
func TestValuesAndSchemaAgree(t *testing.T) {
	b, err := os.ReadFile(filepath.Join(chart, "values.yaml"))
	given := values(t, string(must(t, b, err)))
	var schema map[string]any
	b, err = os.ReadFile(filepath.Join(chart, "values.schema.json"))
	if err := json.Unmarshal(must(t, b, err), &schema); err != nil {
		t.Fatal(err)
	}
	var compare func(at string, schema, given map[string]any)
	compare = func(at string, schema, given map[string]any) {
		properties, ok := schema["properties"].(map[string]any)
		if !ok {
			return // free
		}
		for name, of := range properties {
			value, ok := given[name]
			if !ok && name != "global" {
				t.Errorf("%s%s has no default in values.yaml", at, name)
			}
			if inner, ok := value.(map[string]any); ok {
				compare(fmt.Sprintf("%s%s.", at, name), of.(map[string]any), inner)
			}
		}
	}
	compare("", schema, given)
}
