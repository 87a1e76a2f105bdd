package validate

import (
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path"
	"path/filepath"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"testing"

	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/runtime"
)

// managed needs no generated secret, so its output is deterministic.
const managed = `
security:
  enabled: true
  adminSecret: my-admin
  clientCASecret: my-clients
  certManager: {enabled: true, issuerRef: {kind: ClusterIssuer, name: company}}
  serviceAccountTokens: {enabled: true}
networkPolicyFrom: {clients: [{podSelector: {matchLabels: {team: shop}}}]}
`

const existing = "adminSecret: a, tlsSecret: b, peerTLSSecret: c"

// release holds installed objects by the end of their API path, such as "secrets/skein-tls".
type release map[string]map[string]any

// serve starts an API server that contains r.
func (r release) serve(t *testing.T) apiServer {
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, req *http.Request) {
		_, key, _ := strings.Cut(req.URL.Path, "/namespaces/prod/")
		found := r[key]
		if found == nil && key == "persistentvolumeclaims" {
			found = map[string]any{"apiVersion": "v1", "kind": "PersistentVolumeClaimList", "items": []any{}}
		}
		if found == nil {
			http.NotFound(w, req)
			return
		}
		w.Header().Set("Content-Type", "application/json")
		_ = json.NewEncoder(w).Encode(found)
	}))
	t.Cleanup(server.Close)
	return apiServer(server.URL)
}

// tryUpgrade renders the chart in dir against a cluster that contains r. Secrets outlast the upgrade.
func (r release) tryUpgrade(t *testing.T, dir, text string) (release, error) {
	manifest, err := ChartInCluster(dir, "skein", "prod", values(t, text), r.serve(t))
	next := release{}
	for key, fields := range r {
		if strings.HasPrefix(key, "secrets/") {
			next[key] = fields
		}
	}
	for _, o := range objects(t, manifest) {
		next[strings.ToLower(o.Kind)+"s/"+o.Name] = o.Fields
	}
	return next, err
}

func (r release) upgrade(t *testing.T, dir, text string) release {
	t.Helper()
	next, err := r.tryUpgrade(t, dir, text)
	if err != nil {
		t.Fatal(err)
	}
	return next
}

func typed[T any](t *testing.T, fields map[string]any) (v T) {
	t.Helper()
	if err := runtime.DefaultUnstructuredConverter.FromUnstructured(fields, &v); err != nil {
		t.Fatal(err)
	}
	return v
}

// file returns the mounted file that an environment variable of the broker names.
func (r release) file(t *testing.T, variable string) []byte {
	t.Helper()
	pod := typed[appsv1.StatefulSet](t, r["statefulsets/skein"]).Spec.Template.Spec
	c := pod.Containers[0]
	name := c.Env[slices.IndexFunc(c.Env, func(e corev1.EnvVar) bool { return e.Name == variable })].Value
	mount := c.VolumeMounts[slices.IndexFunc(c.VolumeMounts, func(m corev1.VolumeMount) bool { return m.MountPath == path.Dir(name) })]
	volume := pod.Volumes[slices.IndexFunc(pod.Volumes, func(v corev1.Volume) bool { return v.Name == mount.Name })]
	return typed[corev1.Secret](t, r["secrets/"+volume.Secret.SecretName]).Data[path.Base(name)]
}

func (r release) verify(t *testing.T, prefix string, ca []byte, host string, usage x509.ExtKeyUsage) error {
	t.Helper()
	pair, err := tls.X509KeyPair(r.file(t, prefix+"_CERT_FILE"), r.file(t, prefix+"_KEY_FILE"))
	if err != nil {
		t.Fatal(err)
	}
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM(ca)
	_, err = pair.Leaf.Verify(x509.VerifyOptions{Roots: roots, DNSName: host, KeyUsages: []x509.ExtKeyUsage{usage}})
	return err
}

// auth returns each value of SKEIN_AUTH in the brokers' container.
func (r release) auth(t *testing.T) (stated []string) {
	t.Helper()
	for _, variable := range typed[appsv1.StatefulSet](t, r["statefulsets/skein"]).Spec.Template.Spec.Containers[0].Env {
		if variable.Name == "SKEIN_AUTH" {
			stated = append(stated, variable.Value)
		}
	}
	return stated
}

// A broker on a network does not start unless auth is stated.
func TestAuthIsStatedOnce(t *testing.T) {
	for text, want := range map[string]string{
		"security: {enabled: false}":                                            "off",
		"{security: {enabled: false}, settings: {auth: 'off'}}":                 "off",
		"{security: {enabled: false}, env: [{name: SKEIN_AUTH, value: 'off'}]}": "off",
		"security: {enabled: true, mode: optional}":                             "optional",
		"security: {enabled: true}":                                             "required",
	} {
		if got := (release{}).upgrade(t, chart, text).auth(t); !slices.Equal(got, []string{want}) {
			t.Errorf("%s: SKEIN_AUTH is %q, want %q", text, got, want)
		}
	}
}

func TestGeneratedSecrets(t *testing.T) {
	first := release{}.upgrade(t, chart, "{}")
	if n := len(first.file(t, "SKEIN_ADMIN_PASSWORD_FILE")); n != 32 {
		t.Errorf("the password has %d bytes", n)
	}
	ca, peerCA := first.file(t, "SKEIN_CA_FILE"), first.file(t, "SKEIN_PEER_TLS_CA_FILE")
	for _, host := range []string{"skein", "skein.prod.svc.cluster.local", "skein-11.skein-brokers.prod", "127.0.0.1"} {
		if err := first.verify(t, "SKEIN_TLS", ca, host, x509.ExtKeyUsageServerAuth); err != nil {
			t.Error(err)
		}
	}
	for _, usage := range []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth, x509.ExtKeyUsageClientAuth} {
		if err := first.verify(t, "SKEIN_PEER_TLS", peerCA, "peer.skein.internal", usage); err != nil {
			t.Error(err)
		}
	}
	if first.verify(t, "SKEIN_TLS", peerCA, "", x509.ExtKeyUsageAny) == nil {
		t.Error("the client and peer ports share a CA")
	}
	for _, variable := range []string{"SKEIN_TLS_KEY_FILE", "SKEIN_PEER_TLS_KEY_FILE"} {
		if !strings.Contains(string(first.file(t, variable)), "BEGIN EC PRIVATE KEY") {
			t.Errorf("%s is no ECDSA key", variable)
		}
	}

	scaled := first.upgrade(t, chart, "replicas: 12")
	for key := range first {
		if key != "statefulsets/skein" && !reflect.DeepEqual(first[key], scaled[key]) {
			t.Errorf("scaling changed %s", key)
		}
	}
	renamed := scaled.upgrade(t, chart, "security: {enabled: true, extraDNSNames: [mq.example.com]}")
	if err := renamed.verify(t, "SKEIN_TLS", ca, "mq.example.com", x509.ExtKeyUsageServerAuth); err != nil {
		t.Errorf("the original CA does not verify an added name: %v", err)
	}
}

// chartWithReusedValues returns a copy of the chart with the defaults of chart 0.1.0, which is what
// --reuse-values renders.
func chartWithReusedValues(t *testing.T) string {
	dir := t.TempDir()
	if err := os.CopyFS(dir, os.DirFS(chart)); err != nil {
		t.Fatal(err)
	}
	old, err := os.ReadFile("testdata/values-0.1.0.yaml")
	if err := os.WriteFile(filepath.Join(dir, "values.yaml"), must(t, old, err), 0o644); err != nil {
		t.Fatal(err)
	}
	return dir
}

func TestSecuringAReleaseWithReusedValues(t *testing.T) {
	dir := chartWithReusedValues(t)
	open := release{}.upgrade(t, dir, "security: {enabled: false}")
	required := open.upgrade(t, dir, "security: {enabled: true, mode: optional}").upgrade(t, dir, "security: {enabled: true}")
	for text, from := range map[string]release{"{}": open, "security: {enabled: true, " + existing + "}": open, "security: {enabled: false}": required} {
		if _, err := from.tryUpgrade(t, dir, text); err == nil || !strings.Contains(err.Error(), "security.mode=optional first") {
			t.Errorf("%s skips the optional mode: %v", text, err)
		}
	}
}

func TestExistingSecretsAndExternalIssuer(t *testing.T) {
	got := fmt.Sprint(release{}.upgrade(t, chart,
		"security: {enabled: true, "+existing+", serviceAccountTokens: {enabled: true, issuer: 'https://oidc.example.com'}}"))
	for text, want := range map[string]bool{
		"secretName:a]": true, "secretName:b]": true, "secretName:c]": true, "oidc.example.com": true,
		"kind:Secret": false, "SKEIN_OIDC_TOKEN_FILE": false,
	} {
		if strings.Contains(got, text) != want {
			t.Errorf("presence of %s should be %v", text, want)
		}
	}
}

func TestSecurityVariablesExist(t *testing.T) {
	var documented string
	for _, page := range []string{"configuration.md", "cli.md"} {
		b, err := os.ReadFile("../../docs/reference/" + page)
		documented += string(must(t, b, err))
	}
	for _, name := range regexp.MustCompile(`SKEIN_[A-Z_]+`).FindAllString(fmt.Sprint(release{}.upgrade(t, chart, managed)), -1) {
		if !strings.Contains(documented, "`"+name+"`") {
			t.Errorf("unknown variable %s", name)
		}
	}
}
