//go:build kube && ecosystem

package kube

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/skeinmq/skein/test/harness"
)

const providerPage = "deploy/identity-provider.md"

// company follows the manual in one directory, with the addresses of the test in place of the manual's.
type company struct {
	plane    *Plane
	keycloak *keycloak
	dir      string
	env      []string
	manual   *strings.Replacer
}

// blocks returns the code blocks of a section of providerPage.
func (c *company) blocks(t *testing.T, heading string) []string {
	blocks := harness.ManualSection(t, providerPage, heading)
	for i := range blocks {
		blocks[i] = c.manual.Replace(blocks[i])
	}
	return blocks
}

func (c *company) command(t *testing.T, script string) *exec.Cmd {
	prelude := fmt.Sprintf(`kubectl() { %q --namespace %s "$@"; }; broker() { "$BINARY" "$@"; }`+"\n", clientProgram(t, "kubectl"), namespace)
	cmd := exec.CommandContext(t.Context(), "bash", "-e", "-o", "pipefail", "-c", prelude+script)
	cmd.Dir, cmd.Env = c.dir, c.env
	return cmd
}

// shell runs a script that must succeed and print each of the given texts, and returns its output.
func (c *company) shell(t *testing.T, script string, want ...string) string {
	t.Helper()
	out, err := c.command(t, script).CombinedOutput()
	if err != nil {
		t.Fatalf("%s\n%v:\n%s", script, err, out)
	}
	for _, text := range want {
		if !strings.Contains(string(out), text) {
			t.Errorf("%s\ndid not print %q:\n%s", script, text, out)
		}
	}
	return strings.TrimSpace(string(out))
}

func (c *company) save(t *testing.T, name, content string) {
	must(t, os.WriteFile(filepath.Join(c.dir, name), []byte(content), 0o600))
}

// browse runs a task of sign_on.js in Chromium.
func (c *company) browse(t *testing.T, task, url string) {
	t.Helper()
	script := filepath.Join(harness.Root(), "test", "features", "console", "sign_on.js")
	c.shell(t, fmt.Sprintf(`CHROMIUM="$(command -v chromium)" PASSWORD=%s node %q %s %q`, c.keycloak.password, script, task, url))
}

// TestSingleSignOn follows the manual with Keycloak, oauth2-proxy, Chromium and a Kubernetes API server, all
// on loopback. The chart's one broker and the proxy's Deployment run as processes.
func TestSingleSignOn(t *testing.T) {
	harness.Need(t, "java", "mvn", "node", "chromium", "curl", "jq", "openssl")
	if os.Geteuid() != 0 {
		t.Skip("the mounts of a pod need root")
	}
	proxyBin := harness.Install(t, "micromamba create -q -y -p ./env -c conda-forge oauth2-proxy=7.15.1") + "/env/bin"
	kafkaJars := harness.Install(t, `MAVEN_OPTS="$MAVEN_OPTS `+jvmFlags+`" mvn -q -B -P tools dependency:copy-dependencies -DoutputDirectory=.`,
		filepath.Join(harness.Root(), "test", "interop", "ecosystem", "testdata", "pom.xml"))
	binary, _ := harness.Binary() // TestMain has checked the error
	security := harness.NewSecurity(t)
	c := &company{keycloak: startKeycloak(t, security), plane: StartPlane(t, "127.0.0.1"), dir: t.TempDir()}
	c.env = []string{
		"PATH=" + proxyBin + ":" + os.Getenv("PATH"), "HOME=" + c.dir, "BINARY=" + binary,
		"KUBECONFIG=" + filepath.Join(c.plane.dir, "kubeconfig"), "CURL_CA_BUNDLE=" + security.CAFile,
	}

	// The ingress ends TLS in front of the proxy.
	host := harness.FreeHost(t)
	proxyAddr := host + ":4180"
	routes := http.NewServeMux()
	routes.Handle("/", httputil.NewSingleHostReverseProxy(&url.URL{Scheme: "http", Host: proxyAddr}))
	routes.HandleFunc("POST /remove-from-group", func(http.ResponseWriter, *http.Request) {
		c.keycloak.manage("DELETE", membership, nil, nil)
	})
	ingress := httptest.NewTLSServer(routes)
	defer ingress.Close()
	c.manual = strings.NewReplacer("https://login.example.com", c.keycloak.issuer(), "https://console.example.com", ingress.URL,
		"skein:9250", host+":9250", "skein:9092", host+":9092", "0.0.0.0:4180", proxyAddr, "/home/ann", c.dir)

	c.save(t, "client.secret", c.keycloak.createRealm(c.blocks(t, "Set up Keycloak")[0]))
	c.save(t, "admin.password", security.AdminPassword)
	trust := c.blocks(t, "Trust the issuer")
	c.shell(t, fmt.Sprintf("kubectl create namespace %s; cp %s provider-ca.crt\n%s", namespace, security.CAFile, trust[1]))
	c.plane.helm(t, Chart(), "--values", tempFile(t, []byte(trust[2])), "--set", "replicas=1",
		"--set", "security.extraIPAddresses={"+host+"}", "--set", "settings.kafka-advertise="+host+":9092")
	c.startBroker(t, host)
	c.save(t, "ca.crt", string(c.plane.secret(t, "skein-tls")["ca.crt"]))
	c.shell(t, "broker contexts set prod -b "+host+` --ca-file ca.crt --user admin --password-file admin.password
		broker contexts use prod
		for topic in orders payroll scratch; do broker topics create $topic; done
		broker acls add Group:analysts --producer --topic scratch`)

	t.Run("a pod produces", func(t *testing.T) {
		blocks := harness.ManualSection(t, "deploy/credentials.md", "Pods without stored secrets")
		_, audience, _ := strings.Cut(blocks[0], "audience: ")
		audience, _, _ = strings.Cut(audience, ",")
		c.shell(t, "kubectl create serviceaccount shop; kubectl create token shop --audience "+audience+" > pod.token")
		c.shell(t, "! broker whoami --token-file pod.token", "needs an ACL")
		c.shell(t, strings.Replace(blocks[1], "NAMESPACE:ACCOUNT", namespace+":shop", 1))
		c.shell(t, "echo first-order | broker produce orders --token-file pod.token")
		c.shell(t, "kubectl create token shop > api.token; ! broker whoami --token-file api.token", "audience")
	})

	t.Run("a person consumes", func(t *testing.T) {
		login, use := c.blocks(t, "Log in from a terminal"), c.blocks(t, "Give a group access")
		c.shell(t, use[0])
		c.browse(t, "device", c.shell(t, login[0]))
		c.shell(t, login[1])
		c.shell(t, use[1], "OIDC:"+annsID+"\nGroup:analysts\n", "first-order")
		c.save(t, "client.properties", use[2])
		consumer := fmt.Sprintf(`kafka-console-consumer.sh() { java %s $KAFKA_OPTS -cp '%s/*' org.apache.kafka.tools.consumer.ConsoleConsumer "$@" --timeout-ms 120000; }`,
			jvmFlags, kafkaJars)
		c.shell(t, consumer+"\n"+use[3], "first-order")
		c.shell(t, "! broker consume payroll -n 1 --token-file my.token", "403")
	})

	recipe := c.blocks(t, "Open the console with the company's login")
	c.save(t, "oauth2-proxy.cfg", recipe[0])
	c.shell(t, recipe[1]+"cp provider-ca.crt ca/")
	t.Run("the console on a host", func(t *testing.T) {
		inPlace := strings.Trim(strings.TrimSpace(recipe[2]), "()") // so that the test ends the proxy, and not only a shell
		harness.StartProcess(t, "oauth2-proxy", ready, c.command(t, inPlace)).AwaitListener(proxyAddr)
		c.browse(t, "console", ingress.URL)
	})

	t.Run("the console beside the chart", func(t *testing.T) {
		blocks := c.blocks(t, "Run the proxy beside the chart")
		c.save(t, "console.yaml", blocks[1])
		c.shell(t, blocks[0]+"kubectl apply --validate=strict -f console.yaml")
		proxy := c.proxyCommand(t, filepath.Join(proxyBin, "oauth2-proxy"))
		proxy.Env = append(proxy.Env, "SSL_CERT_FILE="+security.CAFile) // as if Keycloak had a public CA
		harness.StartProcess(t, "oauth2-proxy", ready, proxy).AwaitListener(proxyAddr)
		c.browse(t, "removal", ingress.URL)
	})
}

// startBroker runs the chart's first pod on host, with a token of its service account.
func (c *company) startBroker(t *testing.T, host string) {
	var p pod
	harness.Eventually(t, ready, "the pod exists", func() bool { return c.plane.call("GET", paths["Pod"]+"/skein-0", nil, &p) == nil })
	account, mounts := t.TempDir(), t.TempDir()
	harness.CopyInto(t, account, filepath.Join(c.plane.dir, "ca.crt"))
	c.shell(t, fmt.Sprintf("cd %s; echo %s > namespace; kubectl create token %s > token", account, namespace, p.Spec.ServiceAccountName))
	env := p.mount(t, c.plane, mounts, host)
	o := harness.Options{Host: host, Dir: t.TempDir(), NoReady: true}
	hosts := tempFile(t, []byte(host+" skein-0.skein-brokers.prod\n"))
	harness.Pod{Name: p.Metadata.Name, Account: account, Hosts: hosts, APIPort: c.plane.port}.Become(&o, env)
	harness.Start(t, o)
	harness.Eventually(t, ready, "the pod is ready", func() bool { return isReady(&p, host) })
}

// proxyCommand returns what a kubelet would run for the Deployment skein-console.
func (c *company) proxyCommand(t *testing.T, program string) *exec.Cmd {
	type reference struct {
		Name  string
		Items []struct{ Key, Path string }
	}
	type podSpec struct {
		Containers []struct {
			Args         []string
			Env          []struct{ Name, Value string }
			EnvFrom      []struct{ SecretRef reference }
			VolumeMounts []struct{ MountPath string }
		}
		Volumes []struct {
			Projected struct {
				Sources []struct{ ConfigMap, Secret reference }
			}
		}
	}
	var deployment struct {
		Spec struct{ Template struct{ Spec podSpec } }
	}
	must(t, c.plane.call("GET", "/apis/apps/v1/namespaces/prod/deployments/skein-console", nil, &deployment))
	spec := deployment.Spec.Template.Spec
	container, volume := spec.Containers[0], t.TempDir()

	for _, source := range spec.Volumes[0].Projected.Sources {
		var config struct{ Data map[string]string }
		if source.ConfigMap.Name != "" {
			must(t, c.plane.call("GET", paths["ConfigMap"]+"/"+source.ConfigMap.Name, nil, &config))
		}
		for name, content := range config.Data {
			must(t, os.WriteFile(filepath.Join(volume, name), []byte(content), 0o600))
		}
		for _, item := range source.Secret.Items {
			must(t, os.WriteFile(filepath.Join(volume, item.Path), c.plane.secret(t, source.Secret.Name)[item.Key], 0o600))
		}
	}
	mounted := strings.NewReplacer(container.VolumeMounts[0].MountPath, volume)
	cmd := exec.CommandContext(t.Context(), program)
	for _, arg := range container.Args {
		cmd.Args = append(cmd.Args, mounted.Replace(arg))
	}
	for _, variable := range container.Env {
		cmd.Env = append(cmd.Env, variable.Name+"="+mounted.Replace(variable.Value))
	}
	for name, value := range c.plane.secret(t, container.EnvFrom[0].SecretRef.Name) {
		cmd.Env = append(cmd.Env, name+"="+string(value))
	}
	return cmd
}
