package validate

import (
	"reflect"
	"strings"
	"testing"

	"helm.sh/helm/v4/pkg/chart/common"
	helmchart "helm.sh/helm/v4/pkg/chart/v2"
	"helm.sh/helm/v4/pkg/engine"
	"k8s.io/apimachinery/pkg/api/validate/content"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
)

func TestErrorsNameTheRemedy(t *testing.T) {
	for text, want := range map[string]string{
		"image: {tag: 1}":          "--set-string image.tag",
		"image: {tag: 0}":          "--set-string image.tag",
		"image: {tag: 1.10}":       "--set-string image.tag",
		"replicas: '010'":          "replicas",
		"ingress: {enabled: true}": "needs ingress.host",
		"ingress: {enabled: true, host: 'https://mq.example.com'}":    "host",
		"security: {" + existing + ", certManager: {commonName: mq}}": "commonName needs security.certManager.enabled=true",
	} {
		if _, err := Chart(chart, "skein", "prod", templateValues(t, text)); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: got %v, want an error with %q", text, err, want)
		}
	}
}

func TestQuotedReplicas(t *testing.T) {
	for _, n := range []string{"0", "5"} {
		if !reflect.DeepEqual(release{}.upgrade(t, chart, managed+"replicas: '"+n+"'"), release{}.upgrade(t, chart, managed+"replicas: "+n)) {
			t.Errorf("quoting replicas: %s changes the result", n)
		}
	}
}

func TestCommonNameOfTheClientCertificate(t *testing.T) {
	r := release{}.upgrade(t, chart, "security: {enabled: true, certManager: {enabled: true, commonName: mq.example.com}}")
	for name, want := range map[string]any{"skein-tls": "mq.example.com", "skein-peer-tls": nil} {
		if got := r["certificates/"+name]["spec"].(map[string]any)["commonName"]; got != want {
			t.Errorf("%s has the common name %v, want %v", name, got, want)
		}
	}
}

// Flux appends a digest to the version, and a parent chart passes its condition and global values.
func TestChartAsOthersPackageIt(t *testing.T) {
	version := "0.7.0+" + strings.Repeat("ab", 32)
	given := templateValues(t, oneTopic+"enabled: true\nglobal: {storageClass: fast}\ndashboard: {enabled: true}")
	manifest, err := renderChart(chart, "skein", "prod", given, func(c *helmchart.Chart, v common.Values) (map[string]string, error) {
		c.Metadata.Version = version
		c.Metadata.AppVersion = "0.7.0+build"
		return engine.Render(c, v)
	})
	for _, o := range objects(t, must(t, manifest, err)) {
		for name, value := range (&unstructured.Unstructured{Object: o.Fields}).GetLabels() {
			if problems := content.IsLabelValue(value); len(problems) > 0 {
				t.Errorf("%s %s has the label %s=%s: %s", o.Kind, o.Name, name, value, problems)
			}
		}
	}
	for text, want := range map[string]bool{`image: "skein:0.7.0_build"`: true, "storageClassName": false} {
		if strings.Contains(string(manifest), text) != want {
			t.Errorf("presence of %s should be %v", text, want)
		}
	}
}
