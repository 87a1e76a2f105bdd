package validate

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
)

const oneClaim = "{apiVersion: v1, kind: PersistentVolumeClaimList, items: [{metadata: {name: data-skein-0}}]}"

// Each mode with each way to ask for the next, while the StatefulSet exists and after it is gone.
func TestModeChangesOnlyWhenAskedAndStepByStep(t *testing.T) {
	// With cert-manager, the chart generates no keys, which take long.
	const certificates = "certManager: {enabled: true}"
	var (
		unstated = "security: {" + certificates + "}"
		off      = "security: {enabled: false}"
		optional = "security: {mode: optional, " + certificates + "}"
		required = "security: {enabled: true, " + certificates + "}"
	)
	// An outcome is the new value of SKEIN_AUTH, or the remedy that the error names.
	check := func(state string, r release, outcomes map[string]string) {
		t.Helper()
		for text, want := range outcomes {
			next, err := r.tryUpgrade(t, chart, text)
			switch wantError := strings.Contains(want, "="); {
			case wantError && strings.Contains(fmt.Sprint(err), want):
			case wantError, err != nil:
				t.Errorf("%s, with %s: got %v, want %s", state, text, err, want)
			case !slices.Equal(next.auth(t), []string{want}):
				t.Errorf("%s, with %s: SKEIN_AUTH is %q, want %s", state, text, next.auth(t), want)
			}
		}
	}
	fresh := map[string]string{unstated: "required", off: "off", optional: "optional", required: "required"}
	unknown := map[string]string{unstated: "security.enabled=false", off: "off", optional: "optional", required: "required"}
	for installed, outcomes := range map[string]map[string]string{
		off:      {unstated: "Set security.enabled=false", off: "off", optional: "optional", required: "security.mode=optional first"},
		optional: {unstated: "Set security.mode=optional", off: "off", optional: "optional", required: "required"},
		unstated: {unstated: "required", off: "Set security.enabled=true", optional: "optional", required: "required"},
	} {
		r := release{}.upgrade(t, chart, installed)
		r["persistentvolumeclaims"] = values(t, oneClaim)
		without := func(keys ...string) release {
			rest := maps.Clone(r)
			for _, key := range keys {
				delete(rest, key)
			}
			return rest
		}
		const set, record = "statefulsets/skein", "configmaps/skein-security"
		check(installed+" stopped", r.upgrade(t, chart, installed+"\nreplicas: 0"), outcomes)
		check(installed+" without the record", without(record), outcomes)
		check(installed+" without the StatefulSet", without(set), outcomes)
		check(installed+" without either", without(set, record), unknown)
		check(installed+" without volumes", without(set, "persistentvolumeclaims"), fresh)
	}
}

func TestBlankSecurityValuesOpenNothing(t *testing.T) {
	for _, text := range []string{"security: null", "security: {enabled: null, " + existing + "}"} {
		if got := (release{}).upgrade(t, chart, text).auth(t); !slices.Equal(got, []string{"required"}) {
			t.Errorf("%s: SKEIN_AUTH is %q", text, got)
		}
	}
}

// A new CA would lock out every client, and a Secret that was generated earlier has an old password.
func TestForgottenValuesReplaceNoSecret(t *testing.T) {
	r := release{}.upgrade(t, chart, "security: {"+existing+"}")
	for given, want := range map[string]string{
		"tlsSecret: b, peerTLSSecret: c":   "security.adminSecret=a",
		"adminSecret: a, peerTLSSecret: c": "security.tlsSecret=b",
		"adminSecret: a, tlsSecret: b":     "security.peerTLSSecret=c",
	} {
		if _, err := r.tryUpgrade(t, chart, "security: {"+given+"}"); !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("with %s: got %v, want %q", given, err, want)
		}
	}
	r.upgrade(t, chart, "security: {adminSecret: other, tlsSecret: b, peerTLSSecret: c}")
	r.upgrade(t, chart, "security: {enabled: true, tlsSecret: b, peerTLSSecret: c}")
}

// The chart compares how the brokers run, whichever values gave that.
func TestUpgradeKeepsTheEffectiveSecurity(t *testing.T) {
	const (
		own      = "security: {" + existing + "}\n"
		stated   = "security: {enabled: true, " + existing + "}\n"
		off      = "security: {enabled: false}\n"
		clients  = "security: {clientCASecret: ca, serviceAccountTokens: {enabled: true}, " + existing + "}"
		settings = "settings: {auth: required, admin-password-file: /a, peer-tls-mode: optional}"
		env      = "env: [{name: SKEIN_AUTH, value: Required}, {name: SKEIN_ADMIN_PASSWORD_FILE, value: /a}]"
	)
	for _, tc := range []struct{ installed, next, wantErr string }{
		{clients, own, "security.clientCASecret=ca; tls-client-ca-file="},
		{clients, own, "oidc-issuer=https://"},
		{clients, stated, ""},
		{own, clients, ""},
		{stated + "settings: {auth: optional}", own, "would lose auth=optional"},
		{stated + "settings: {auth: 'off'}", own, "auth from off to required"},
		{own, own + "env: [{name: SKEIN_AUTH, value: 'off'}]", "auth from required to off"},
		{own + "env: [{name: SKEIN_AUTH, valueFrom: {configMapKeyRef: {name: a, key: b}}}]", own, "would lose auth="},
		{off + settings, own, "tls-mode from off to required"},
		{off + settings, own + settings, "tls-mode from off to required"},
		{off + settings, off, "auth from required to off"},
		{off + env, off, "auth from required to off"},
		{off, off + "env: [{name: SKEIN_AUTH}]", "SKEIN_AUTH in env has no value"},
	} {
		live := release{}.upgrade(t, chart, tc.installed)
		recorded := maps.Clone(live)
		delete(recorded, "statefulsets/skein")
		recorded["persistentvolumeclaims"] = values(t, oneClaim)
		for _, r := range []release{live, recorded} {
			r.upgrade(t, chart, tc.installed)
			_, err := r.tryUpgrade(t, chart, tc.next)
			if (err == nil) != (tc.wantErr == "") || !strings.Contains(fmt.Sprint(err), tc.wantErr) {
				t.Errorf("from %s\nto %s\ngot %v, want %q", tc.installed, tc.next, err, tc.wantErr)
			}
		}
	}
}

func TestForgottenValuesReplaceNoCertificate(t *testing.T) {
	const (
		plain = "security: {peerTLSSecret: c}"
		named = "security: {peerTLSSecret: c, extraDNSNames: [mq.example.com]}"
	)
	issued := release{}.upgrade(t, chart, "security: {peerTLSSecret: c, certManager: {enabled: true}}")
	issued["secrets/skein-tls"] = values(t, "{apiVersion: v1, kind: Secret, metadata: {name: skein-tls}, data: {ca.crt: Y2E=}}")
	renamed := release{}.upgrade(t, chart, plain).upgrade(t, chart, named)
	for want, r := range map[string]release{"security.certManager": issued, "security.extraDNSNames": renamed} {
		if _, err := r.tryUpgrade(t, chart, plain); !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("got %v, want %q", err, want)
		}
	}
}

// Argo CD and `helm template` cannot tell an open cluster from a new one, nor keep a generated Secret.
func TestNothingIsGeneratedWithoutACluster(t *testing.T) {
	for text, want := range map[string]string{
		"": "set security.adminSecret, security.tlsSecret, security.peerTLSSecret. For an open one, set security.enabled=false",
		"security: {enabled: true, certManager: {enabled: true}}": "set security.adminSecret.",
		"security: {adminSecret: a, tlsSecret: b}":                "set security.peerTLSSecret.",
		managed + "apply: {users: [{name: shop}]}":                "set the passwordSecret of shop.",
	} {
		if _, err := Chart(chart, "skein", "prod", values(t, "replicas: 3\n"+text)); !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("%s: got %v, want %q", text, err, want)
		}
	}
	manifest, err := Chart(chart, "skein", "prod", values(t, "replicas: 3\nsecurity: {"+existing+"}"))
	if !strings.Contains(string(must(t, manifest, err)), "skein/security: required") {
		t.Error("a cluster with its own Secrets is not secured")
	}
}
