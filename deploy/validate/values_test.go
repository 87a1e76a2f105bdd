package validate

import (
	"reflect"
	"strings"
	"testing"
)

func TestErrorsNameTheRemedy(t *testing.T) {
	for text, want := range map[string]string{
		"image: {tag: 1}":          "--set-string image.tag",
		"image: {tag: 0}":          "--set-string image.tag",
		"image: {tag: 1.10}":       "--set-string image.tag",
		"replicas: '010'":          "replicas",
		"ingress: {enabled: true}": "needs ingress.host",
		"ingress: {enabled: true, host: 'https://mq.example.com'}": "host",
		"security: {enabled: true, certManager: {commonName: mq}}": "commonName needs security.certManager.enabled=true",
	} {
		if _, err := Chart(chart, "skein", "prod", values(t, text)); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: got %v, want an error with %q", text, err, want)
		}
	}
}

func TestQuotedReplicas(t *testing.T) {
	for _, n := range []string{"0", "5"} {
		if !reflect.DeepEqual(release{}.upgrade(t, chart, "replicas: '"+n+"'"), release{}.upgrade(t, chart, "replicas: "+n)) {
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
