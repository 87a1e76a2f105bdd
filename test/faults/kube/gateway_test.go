//go:build kube

package kube

import (
	"crypto/x509"
	"encoding/pem"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/skeinmq/skein/test/harness"
)

// TestGatewayRoute applies the route of docs/deploy/chart.md, and follows its references to what the
// chart has created. No controller runs.
func TestGatewayRoute(t *testing.T) {
	crds := harness.Install(t, `
		go mod download sigs.k8s.io/gateway-api@v1.4.1
		cp "$(go env GOMODCACHE)"/sigs.k8s.io/gateway-api@v1.4.1/config/crd/standard/*.yaml .`)
	p := StartPlane(t, "127.0.0.1")
	p.Helm(t, Chart())
	dir := t.TempDir()
	kubectl := fmt.Sprintf(`kubectl() { %q --namespace %s "$@"; }`+"\n", clientProgram(t, "kubectl"), namespace)
	shell := func(script, stdin string) string {
		t.Helper()
		cmd := exec.CommandContext(t.Context(), "bash", "-e", "-o", "pipefail", "-c", kubectl+script)
		cmd.Dir = dir
		cmd.Env = append(os.Environ(), "HOME="+dir, "KUBECONFIG="+filepath.Join(p.dir, "kubeconfig"))
		cmd.Stdin = strings.NewReader(stdin)
		cmd.Stderr = t.Output()
		out, err := cmd.Output()
		if err != nil {
			t.Fatalf("%s: %v", script, err)
		}
		return string(out)
	}
	field := func(object, path string) string {
		t.Helper()
		return shell(fmt.Sprintf("kubectl get %s -o 'jsonpath={%s}'", object, path), "")
	}
	shell("kubectl create -f "+crds, "")
	harness.Eventually(t, ready, "the API server serves the CRDs", func() bool {
		const group = "/apis/gateway.networking.k8s.io/v1/"
		return p.call("GET", group+"httproutes", nil, nil) == nil && p.call("GET", group+"backendtlspolicies", nil, nil) == nil
	})

	blocks := harness.ManualSection(t, "deploy/chart.md", "Add a Gateway API route")
	shell(blocks[0], "")
	shell("kubectl apply --validate=strict -f -", blocks[1])

	const route, policy = "httproute/skein", "backendtlspolicy/skein"
	service := field(route, ".spec.rules[0].backendRefs[0].name")
	port := field(route, ".spec.rules[0].backendRefs[0].port")
	portName := field("service/"+service, ".spec.ports[?(@.port=="+port+")].name")
	secured := field(policy, ".spec.targetRefs[0].name") + "/" + field(policy, ".spec.targetRefs[0].sectionName")
	if portName != "client" || secured != service+"/client" {
		t.Errorf("the route leads to %s/%s and the policy secures %s, want the client port for both", service, portName, secured)
	}

	options := x509.VerifyOptions{DNSName: field(policy, ".spec.validation.hostname"), Roots: x509.NewCertPool()}
	configMap := field(policy, ".spec.validation.caCertificateRefs[0].name")
	options.Roots.AppendCertsFromPEM([]byte(field("configmap/"+configMap, `.data.ca\.crt`)))
	block, _ := pem.Decode(p.secret(t, "skein-tls")["tls.crt"])
	certificate, err := x509.ParseCertificate(block.Bytes)
	must(t, err)
	if _, err := certificate.Verify(options); err != nil {
		t.Errorf("the policy rejects the brokers' certificate: %v", err)
	}
}
