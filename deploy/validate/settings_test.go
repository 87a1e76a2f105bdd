package validate

import (
	"strings"
	"testing"
)

func TestInvalidSettingsAreRejected(t *testing.T) {
	for settings, want := range map[string]string{
		"retention-ms: 1000":                        "settings.retention-ms is not a broker setting; see docs/reference/configuration.md for retention-age",
		"retention-agee: 3d":                        "is not a broker setting",
		"topic-autocreate: false":                   "topic-auto-create",
		"retention-age: 3days":                      `invalid settings.retention-age "3days"`,
		"retention-age: 604800000":                  "invalid settings.retention-age",
		"retention-age: 3D":                         "invalid settings.retention-age",
		"retention-age: 0":                          "invalid settings.retention-age",
		"retention-age: off":                        "is the YAML boolean false",
		"heartbeat-interval: 1ms":                   "allowed: 10ms to 1m",
		"segment-bytes: 10":                         "invalid settings.segment-bytes",
		"segment-bytes: 128 megs":                   "invalid settings.segment-bytes",
		"default-partitions: 1.5":                   "invalid settings.default-partitions",
		"default-partitions: 99999":                 "invalid settings.default-partitions",
		"flush: sometimes":                          "allowed: always or interval",
		"topic-auto-create: maybe":                  "allowed: true or false",
		"zone: no":                                  "quote the value",
		"zone: eu west":                             "invalid settings.zone",
		"allowed-origins: shop.example":             "invalid settings.allowed-origins",
		"auth: ''":                                  "settings.auth has no value",
		"auth: on":                                  "is the YAML boolean true",
		"auth: required":                            "needs admin-password-file",
		"heartbeat-interval: 600ms":                 "failure-timeout must be at least twice heartbeat-interval",
		"max-record-bytes: 1MiB, memory-budget: 1M": "memory-budget",
	} {
		if _, err := Chart(chart, "skein", "prod", templateValues(t, "settings: {"+settings+"}")); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v, want %q", settings, err, want)
		}
	}
}

func TestValidSettingsAreRendered(t *testing.T) {
	for settings, want := range map[string]string{
		"auth: off":                     "off",
		"retention-age: 1w2d12h30m":     "1w2d12h30m",
		"retention-age: 1.5d":           "1.5d",
		"retention-age: Forever":        "Forever",
		"retention-age: ''":             "",
		"retention-bytes: -1":           "-1",
		"retention-bytes: 10 GB":        "10 GB",
		"retention-bytes: 107374182400": "107374182400",
		"memory-budget: 0":              "0",
		"return-delay: 0":               "0",
		"default-partitions: 12":        "12",
		"flush: Interval":               "Interval",
		"log-level: warning":            "warning",
		"pprof: 'on'":                   "on",
		"allowed-origins: 'https://a.example, http://b.example:8080'": "https://a.example, http://b.example:8080",
	} {
		manifest, err := Chart(chart, "skein", "prod", templateValues(t, "settings: {"+settings+"}"))
		name, _, _ := strings.Cut(settings, ":")
		variable := "SKEIN_" + strings.ToUpper(strings.ReplaceAll(name, "-", "_"))
		if err != nil || !strings.Contains(string(manifest), variable+"\n              value: \""+want+"\"\n") {
			t.Errorf("%s: %s is not %q (%v)", settings, variable, want, err)
		}
	}
}

func TestRequestsStayWithinLimits(t *testing.T) {
	for limits, want := range map[string]string{
		"memory: 256Mi":         "cpu: 250m\n              memory: 256Mi",
		"memory: 1G, cpu: 0.1":  "cpu: 0.1\n              memory: 512Mi",
		"memory: 2Gi, cpu: '2'": "cpu: 250m\n              memory: 512Mi",
	} {
		manifest, err := Chart(chart, "skein", "prod", templateValues(t, "resources: {limits: {"+limits+"}}"))
		if !strings.Contains(string(must(t, manifest, err)), "requests:\n              "+want) {
			t.Errorf("with the limits %s, the requests are not %q", limits, want)
		}
	}
}

func TestPeerPortsNeedTLSOrAStatement(t *testing.T) {
	const login = "auth: required, admin-password-file: /etc/skein/links/admin"
	for settings, wantValid := range map[string]bool{
		login:                               false,
		login + ", peer-tls-mode: optional": true,
		login + ", peer-tls-cert-file: /a":  true,
		"peer-tls-mode: required":           false,
	} {
		_, err := Chart(chart, "skein", "prod", templateValues(t, "settings: {"+settings+"}"))
		if (err == nil) != wantValid {
			t.Errorf("%s: got %v, want valid %t", settings, err, wantValid)
		}
	}
}
