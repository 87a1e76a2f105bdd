//go:build cluster

package security

import (
	"encoding/json"
	"fmt"
	"net/http"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/skeinmq/skein/test/harness"
)

const (
	providerPage   = "deploy/identity-provider.md"
	issuerOfPage   = "https://login.example.com"
	providerSecret = "a+secret&that=needs/escaping"
	formType       = "application/x-www-form-urlencoded"
)

// provider is a running oidc-provider from npm.
type provider struct {
	*harness.Process
	addr     string
	dir      string            // has shop.secret
	settings map[string]string // of brokers that trust it, from the manual
	client   login
}

func startProvider(t *testing.T, security *harness.Security) *provider {
	harness.Need(t, "node", "npm")
	installed := harness.Install(t, "npm install --prefix . --ignore-scripts --no-audit oidc-provider@9.17.0", "testdata/provider.mjs")
	host := harness.FreeHost(t)
	p := &provider{
		addr:     fmt.Sprint(host, ":", harness.AdminPort),
		dir:      t.TempDir(),
		settings: map[string]string{"SKEIN_OIDC_CA_FILE": security.CAFile},
		client:   newLogin(t, security.ClientTLS(t, ""), false),
	}
	pair, err := security.CA.Issue("provider", time.Now().Add(24*time.Hour), host)
	if err != nil {
		t.Fatal(err)
	}
	for name, content := range map[string][]byte{"tls.crt": pair.Cert, "tls.key": pair.Key, "shop.secret": []byte(providerSecret + "\n")} {
		if err := os.WriteFile(filepath.Join(p.dir, name), content, 0o600); err != nil {
			t.Fatal(err)
		}
	}
	cmd := exec.CommandContext(t.Context(), "node", filepath.Join(installed, "provider.mjs"), host, fmt.Sprint(harness.AdminPort))
	cmd.Dir = p.dir
	p.Process = harness.StartProcess(t, "oidc-provider", time.Minute, cmd)
	p.AwaitListener(p.addr)

	for _, line := range strings.Fields(p.fromPage(t, "Trust the issuer")[0]) {
		name, value, _ := strings.Cut(line, "=")
		p.settings[name] = value
	}
	return p
}

// fromPage returns the code blocks of a section, with p as their issuer.
func (p *provider) fromPage(t *testing.T, heading string) []string {
	blocks := harness.ManualSection(t, providerPage, heading)
	for i := range blocks {
		blocks[i] = strings.ReplaceAll(blocks[i], issuerOfPage, "https://"+p.addr)
	}
	return blocks
}

// token returns a token of the client shop, in which the claims of a JSON object replace the usual ones.
func (p *provider) token(t *testing.T, claims string) string {
	t.Helper()
	form := url.Values{"grant_type": {"client_credentials"}, "client_id": {"shop"}, "client_secret": {providerSecret}}
	resp, err := p.client.postForm(p.addr, "/token", form, http.Header{"X-Claims": {claims}})
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()
	var body struct {
		Token string `json:"access_token"`
	}
	if err := json.NewDecoder(resp.Body).Decode(&body); err != nil || body.Token == "" {
		t.Fatalf("the provider issued no token: %s, %v", resp.Status, err)
	}
	return body.Token
}

// postForm sends no credentials, and follows no redirect.
func (l login) postForm(addr, path string, form url.Values, header http.Header) (*http.Response, error) {
	req, err := http.NewRequest("POST", "https://"+addr+path, strings.NewReader(form.Encode()))
	if err != nil {
		return nil, err
	}
	req.Header = header
	req.Header.Set("Content-Type", formType)
	return l.client.Transport.RoundTrip(req)
}

func TestIdentityProvider(t *testing.T) {
	t.Parallel()
	harness.Need(t, "jq")
	security := harness.NewSecurity(t)
	issuer := startProvider(t, security)
	b := harness.Start(t, harness.Options{Security: security, Env: issuer.settings})
	b.CreateTopic(t, "orders", 1, "")

	t.Run("reasons", func(t *testing.T) {
		valid, other := issuer.token(t, "{}"), issuer.token(t, "{}")
		signatureAt := strings.LastIndex(valid, ".")
		for want, token := range map[string]string{
			`"issuer","claim":"https://other.example"`: issuer.token(t, `{"iss":"https://other.example"}`),
			`"audience","claim":"[mail files]"`:        issuer.token(t, `{"aud":["mail","files"]}`),
			`"expired","claim":"1000"`:                 issuer.token(t, `{"exp":1000}`),
			`"not-yet-valid","claim":"9000000000"`:     issuer.token(t, `{"nbf":9000000000}`),
			`"subject"`:                                issuer.token(t, `{"sub":""}`),
			`"too-long"`:                               issuer.token(t, fmt.Sprintf(`{"groups":%q}`, strings.Repeat("g", 16<<10))),
			`"signature"`:                              valid[:signatureAt] + other[strings.LastIndex(other, "."):],
			`"malformed"`:                              "an-opaque-token",
			`"unknown"`:                                "skein_unknown_token",
		} {
			wantRejection(t, b, token, want)
		}
		wantRejection(t, harness.Start(t, harness.Options{Security: security}), valid, `"no-issuer"`)
	})

	t.Run("commands", func(t *testing.T) {
		binary, err := harness.Binary()
		if err != nil {
			t.Fatal(err)
		}
		w := workstation{issuer.dir, []string{
			"PATH=" + os.Getenv("PATH"), "HOME=" + issuer.dir, "BINARY=" + binary, "CURL_CA_BUNDLE=" + security.CAFile,
		}}
		w.run(t, fmt.Sprintf("broker contexts set prod -b %s --ca-file %s --user admin --password-file %s; broker contexts use prod",
			b.Host, security.CAFile, security.PasswordFile))
		blocks := issuer.fromPage(t, "Give an application access")
		fetch, use, renew := blocks[0], blocks[1], blocks[2]
		w.run(t, fetch)
		w.run(t, "echo denied | fails broker produce orders --token-file shop.token")
		w.run(t, use, "OIDC:shop")

		if err := os.WriteFile(filepath.Join(issuer.dir, "fetch-token.sh"), []byte(fetch), 0o600); err != nil {
			t.Fatal(err)
		}
		renewOnce := `sleep() { echo "sleeps for $1 s"; exit; }` + "\n" + renew
		w.run(t, "cp shop.token old.token\n("+renewOnce+")\nfails cmp shop.token old.token", "sleeps for 300 s")

		// A renewal that fails says so, and leaves a token that still works.
		failingFetch := "fetch() {\n" + fetch + "}\nfails fetch\n"
		w.run(t, "echo wrong > shop.secret\n"+failingFetch, "401")
		w.run(t, renewOnce, "401", "sleeps for 10 s")
		issuer.Kill()
		w.run(t, failingFetch+"echo later | broker produce orders --token-file shop.token")
		if records := b.ReadAll(t, "orders", 1)[0]; len(records) != 2 {
			t.Errorf("%d records are stored, want 2", len(records))
		}
	})
}

// wantRejection requires that b rejects a token, and audits that with a reason but with no part of the token.
func wantRejection(t *testing.T, b *harness.Broker, token, reason string) {
	t.Helper()
	b.Must(t, http.StatusUnauthorized, "GET", harness.AdminPort, "/v1/topics", "", "Authorization", "Bearer "+token)
	harness.Eventually(t, probeTimeout, "the audit log has the reason "+reason, func() bool {
		return strings.Contains(b.Log(), `"reason":`+reason)
	})
	for part := range strings.SplitSeq(token, ".") {
		if strings.Contains(b.Log(), part) {
			t.Errorf("the log has part of the token with the reason %s", reason)
		}
	}
}
