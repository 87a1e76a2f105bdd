//go:build kube

package kube

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"fmt"
	"math/big"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/skeinmq/skein/internal/base/testport"
	"github.com/skeinmq/skein/test/harness"
)

const (
	adminToken = "administrator"
	namespace  = "prod"
	ready      = 2 * time.Minute
)

// Plane is a running control plane.
type Plane struct {
	URL string // of the API server

	dir    string // with ca.crt and kubeconfig
	host   string
	port   int
	client *http.Client
}

// program returns the path of a program from conda-forge, which is installed once for all runs.
func program(t testing.TB, name string) string {
	t.Helper()
	return filepath.Join(harness.Install(t, "micromamba create -q -y -p ./env -c conda-forge kubernetes-server=1.34 kubernetes-helm=4 coredns"), "env", "bin", name)
}

// clientProgram is program for kubectl and Helm 3, which cannot share an environment with Helm 4.
func clientProgram(t testing.TB, name string) string {
	t.Helper()
	return filepath.Join(harness.Install(t, "micromamba create -q -y -p ./env -c conda-forge kubernetes-helm=3 kubernetes-client=1.34"), "env", "bin", name)
}

// StartPlane starts a control plane of its own for t, which ends with it. Its API server listens on host.
func StartPlane(t testing.TB, host string) *Plane {
	t.Helper()
	dir, port := t.TempDir(), testport.Reserve(t, 3)
	p := &Plane{URL: fmt.Sprintf("https://%s:%d", host, port), dir: dir, host: host, port: port}
	p.certify(t)
	file := func(name, content string) string {
		path := filepath.Join(dir, name)
		if err := os.WriteFile(path, []byte(content), 0o600); err != nil {
			t.Fatal(err)
		}
		return path
	}
	tokens := file("tokens.csv", adminToken+",admin,1,system:masters\n")
	config := file("kubeconfig", fmt.Sprintf(`{"apiVersion":"v1","kind":"Config","current-context":"it",
"clusters":[{"name":"it","cluster":{"server":%q,"certificate-authority":%q}}],"users":[{"name":"it","user":{"token":%q}}],
"contexts":[{"name":"it","context":{"cluster":"it","user":"it"}}]}`, p.URL, filepath.Join(dir, "ca.crt"), adminToken))

	etcd := fmt.Sprintf("http://127.0.0.1:%d", port+1)
	peers := fmt.Sprintf("http://127.0.0.1:%d", port+2)
	run(t, "etcd", "--data-dir", filepath.Join(dir, "etcd"), "--listen-client-urls", etcd, "--advertise-client-urls", etcd,
		"--listen-peer-urls", peers, "--initial-advertise-peer-urls", peers, "--initial-cluster", "default="+peers, "--unsafe-no-fsync")
	key := filepath.Join(dir, "tls.key")
	run(t, program(t, "kube-apiserver"), "--etcd-servers", etcd, "--bind-address", host, "--advertise-address", host,
		"--secure-port", fmt.Sprint(p.port), "--tls-cert-file", filepath.Join(dir, "ca.crt"), "--tls-private-key-file", key, "--cert-dir", dir,
		"--token-auth-file", tokens, "--authorization-mode", "RBAC", "--service-cluster-ip-range", "10.96.0.0/16", "--endpoint-reconciler-type", "none",
		"--service-account-issuer", p.URL, "--service-account-signing-key-file", key, "--service-account-key-file", key)
	harness.Eventually(t, ready, "the API server is ready", func() bool { return p.call("GET", "/readyz", nil, nil) == nil })
	run(t, program(t, "kube-controller-manager"), "--kubeconfig", config, "--leader-elect=false",
		"--controllers", "statefulset-controller,endpointslice-controller,job-controller,garbage-collector-controller,horizontal-pod-autoscaler-controller",
		"--horizontal-pod-autoscaler-sync-period", "2s",
		"--bind-address", "127.0.0.1", "--secure-port", "0")
	return p
}

// certify makes the certificate of the API server, which is its own authority. Its key signs service accounts too.
func (p *Plane) certify(t testing.TB) {
	t.Helper()
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	template := &x509.Certificate{
		SerialNumber: big.NewInt(1), Subject: pkix.Name{CommonName: "kubernetes"}, IPAddresses: []net.IP{net.ParseIP(p.host)},
		NotBefore: time.Now().Add(-time.Hour), NotAfter: time.Now().Add(24 * time.Hour), IsCA: true, BasicConstraintsValid: true,
		KeyUsage: x509.KeyUsageDigitalSignature | x509.KeyUsageCertSign, ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth},
	}
	cert, err := x509.CreateCertificate(rand.Reader, template, template, key.Public(), key)
	if err != nil {
		t.Fatal(err)
	}
	private, err := x509.MarshalECPrivateKey(key)
	if err != nil {
		t.Fatal(err)
	}
	for name, block := range map[string]*pem.Block{"ca.crt": {Type: "CERTIFICATE", Bytes: cert}, "tls.key": {Type: "EC PRIVATE KEY", Bytes: private}} {
		if err := os.WriteFile(filepath.Join(p.dir, name), pem.EncodeToMemory(block), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	parsed, err := x509.ParseCertificate(cert)
	if err != nil {
		t.Fatal(err)
	}
	pool := x509.NewCertPool()
	pool.AddCert(parsed)
	p.client = &http.Client{Transport: &http.Transport{TLSClientConfig: &tls.Config{RootCAs: pool}}, Timeout: 30 * time.Second}
	t.Cleanup(p.client.CloseIdleConnections)
}

// run starts a process that ends with t, and shows the end of what it wrote should t fail. It returns the path of that output.
func run(t testing.TB, name string, args ...string) string {
	t.Helper()
	log, err := os.Create(filepath.Join(t.TempDir(), "log"))
	if err != nil {
		t.Fatal(err)
	}
	cmd := exec.Command(name, args...)
	cmd.Stdout, cmd.Stderr = log, log
	cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	started, done := make(chan error), make(chan struct{})
	go func() { // from a thread that stays until it ends, so that the kernel kills it should this process die
		runtime.LockOSThread()
		defer runtime.UnlockOSThread()
		defer close(done)
		err := cmd.Start()
		started <- err
		if err == nil {
			_ = cmd.Wait()
		}
	}()
	if err := <-started; err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		_ = cmd.Process.Kill()
		<-done
		log.Close()
		if t.Failed() {
			text, _ := os.ReadFile(log.Name())
			lines := strings.Split(strings.TrimSpace(string(text)), "\n")
			t.Logf("the end of the log of %s:\n%s", filepath.Base(name), strings.Join(lines[max(0, len(lines)-25):], "\n"))
		}
	})
	return log.Name()
}

// paths are where the objects of a kind are.
var paths = map[string]string{
	"ServiceAccount": "/api/v1/namespaces/prod/serviceaccounts", "Secret": "/api/v1/namespaces/prod/secrets",
	"Pod": "/api/v1/namespaces/prod/pods", "StatefulSet": "/apis/apps/v1/namespaces/prod/statefulsets",
	"ConfigMap": "/api/v1/namespaces/prod/configmaps", "Job": "/apis/batch/v1/namespaces/prod/jobs",
	"Service": "/api/v1/namespaces/prod/services", "HorizontalPodAutoscaler": "/apis/autoscaling/v2/namespaces/prod/horizontalpodautoscalers",
}

// Chart is the directory of the chart under test.
func Chart() string { return filepath.Join(harness.Root(), "deploy", "helm", "skein") }

// Helm installs or upgrades the release skein, with values as NAME=VALUE. It does not wait for pods.
func (p *Plane) Helm(t testing.TB, chart string, values ...string) {
	t.Helper()
	var flags []string
	for _, value := range values {
		flags = append(flags, "--set", value)
	}
	p.helm(t, chart, flags...)
}

func (p *Plane) helm(t testing.TB, chart string, flags ...string) {
	t.Helper()
	cmd := p.command(program(t, "helm"), upgradeArgs(chart, flags...)...)
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("%s: %v\n%s", cmd, err, out)
	}
}

func upgradeArgs(chart string, flags ...string) []string {
	return append([]string{"upgrade", "skein", chart, "--install", "--create-namespace", "--disable-openapi-validation"}, flags...)
}

// command prepares Helm or kubectl to act on the release's namespace as an administrator.
func (p *Plane) command(path string, args ...string) *exec.Cmd {
	cmd := exec.Command(path, append(args, "--namespace", namespace)...)
	cmd.Env = []string{"HOME=" + p.dir, "KUBECONFIG=" + filepath.Join(p.dir, "kubeconfig")}
	return cmd
}

// secret returns the data of a Secret.
func (p *Plane) secret(t testing.TB, name string) map[string][]byte {
	t.Helper()
	var secret struct{ Data map[string][]byte }
	if err := p.call("GET", paths["Secret"]+"/"+name, nil, &secret); err != nil {
		t.Fatal(err)
	}
	return secret.Data
}

// Scale does what `kubectl scale` does.
func (p *Plane) Scale(t testing.TB, replicas int) {
	t.Helper()
	if err := p.call("PATCH", paths["StatefulSet"]+"/skein/scale", object{"spec": object{"replicas": replicas}}, nil); err != nil {
		t.Fatal(err)
	}
}
