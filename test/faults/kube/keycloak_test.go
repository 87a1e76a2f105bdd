//go:build kube && ecosystem

package kube

import (
	"bytes"
	"crypto/rand"
	"encoding/json"
	"io"
	"net/http"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"syscall"
	"testing"
	"time"

	"github.com/skeinmq/skein/test/harness"
)

// jvmFlags minimize the CPU time of a short-lived JVM.
const jvmFlags = "-XX:TieredStopAtLevel=1 -XX:+UseSerialGC -XX:-UsePerfData -Xmx768m"

// installKeycloak also runs the step that would otherwise slow down each start.
const installKeycloak = `
	export MAVEN_OPTS="$MAVEN_OPTS ` + jvmFlags + `" JAVA_OPTS="` + jvmFlags + `"
	mvn -q -B dependency:copy -Dartifact=org.keycloak:keycloak-quarkus-dist:26.7.3:tar.gz -DoutputDirectory=.
	tar -xzf keycloak-*.tar.gz --strip-components 1
	rm keycloak-*.tar.gz
	bin/kc.sh build --db dev-mem`

// keycloak is a running Keycloak with the realm "company".
type keycloak struct {
	*harness.Process
	t        *testing.T
	url      string
	password string // of its administrator, and of ann
	client   *http.Client
}

// startKeycloak does not wait for it.
func startKeycloak(t *testing.T, security *harness.Security) *keycloak {
	home, host := harness.Install(t, installKeycloak), harness.FreeHost(t)
	pair, err := security.CA.Issue("keycloak", time.Now().Add(24*time.Hour), host)
	must(t, err)
	k := &keycloak{t: t, url: "https://" + host + ":8443", password: rand.Text()}
	k.client = &http.Client{Transport: &http.Transport{TLSClientConfig: security.ClientTLS(t, "")}, Timeout: ready}
	t.Cleanup(k.client.CloseIdleConnections)

	cmd := exec.CommandContext(t.Context(), filepath.Join(home, "bin", "kc.sh"), "start", "--optimized", "--cache", "local",
		"--http-host", host, "--hostname", k.url,
		"--https-certificate-file", tempFile(t, pair.Cert), "--https-certificate-key-file", tempFile(t, pair.Key))
	cmd.Env = append(os.Environ(), "JAVA_OPTS="+jvmFlags, "KC_BOOTSTRAP_ADMIN_USERNAME=admin", "KC_BOOTSTRAP_ADMIN_PASSWORD="+k.password)
	cmd.Cancel = func() error { return cmd.Process.Signal(syscall.SIGTERM) } // the script passes it on to the JVM
	k.Process = harness.StartProcess(t, "Keycloak", 10*time.Minute, cmd)
	return k
}

func (k *keycloak) issuer() string { return k.url + "/realms/company" }

// adminToken returns "" while Keycloak starts.
func (k *keycloak) adminToken() string {
	resp, err := k.client.PostForm(k.url+"/realms/master/protocol/openid-connect/token",
		url.Values{"grant_type": {"password"}, "client_id": {"admin-cli"}, "username": {"admin"}, "password": {k.password}})
	if err != nil {
		return ""
	}
	defer resp.Body.Close()
	var body struct {
		Token string `json:"access_token"`
	}
	_ = json.NewDecoder(resp.Body).Decode(&body) // an error leaves no token
	return body.Token
}

// manage calls the administrator's API below /admin/realms, and decodes the response into out, unless nil.
func (k *keycloak) manage(method, path string, in, out any) {
	k.t.Helper()
	body, err := json.Marshal(in)
	must(k.t, err)
	req, err := http.NewRequest(method, k.url+"/admin/realms"+path, bytes.NewReader(body))
	must(k.t, err)
	req.Header = http.Header{"Authorization": {"Bearer " + k.adminToken()}, "Content-Type": {"application/json"}}
	resp, err := k.client.Do(req)
	must(k.t, err)
	defer resp.Body.Close()
	text, err := io.ReadAll(resp.Body)
	must(k.t, err)
	if resp.StatusCode >= 300 {
		k.t.Fatalf("%s %s: %s %s", method, path, resp.Status, text)
	}
	if out != nil {
		must(k.t, json.Unmarshal(text, out))
	}
}

// membership is the path of ann's membership of the analysts.
const membership = "/company/users/" + annsID + "/groups/" + analystsID

const (
	annsID     = "00000000-0000-4000-8000-000000000001"
	analystsID = "00000000-0000-4000-8000-000000000002"
)

// createRealm imports the manual's clients, and returns the secret that Keycloak generates for "skein".
func (k *keycloak) createRealm(clients string) string {
	k.Await("its administrator can log in", func() bool { return k.adminToken() != "" })
	k.manage("POST", "", object{
		"realm": "company", "enabled": true,
		"groups": []object{{"id": analystsID, "name": "analysts"}},
		"users": []object{{
			"id": annsID, "username": "ann", "enabled": true, "firstName": "Ann", "lastName": "Lee",
			"email": "ann@example.com", "emailVerified": true, "groups": []string{"/analysts"},
			"credentials": []object{{"type": "password", "value": k.password}},
		}},
	}, nil)
	k.manage("POST", "/company/partialImport", json.RawMessage(clients), nil)
	var found []struct{ Secret string }
	k.manage("GET", "/company/clients?clientId=skein", nil, &found)
	if len(found) != 1 || found[0].Secret == "" {
		k.t.Fatalf("the import has created no client with a secret: %d found", len(found))
	}
	return found[0].Secret
}
