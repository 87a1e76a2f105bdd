//go:build integration

package exposure

import (
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/skeinmq/skein/internal/base/certs"
	"github.com/skeinmq/skein/test/harness"
)

// member makes a broker the first one of a cluster on a network, which others may join.
var member = []string{"SKEIN_ORDINAL=0", "SKEIN_BROKERS_FILE=/etc/skein/brokers", "SKEIN_KAFKA_PORT=9092"}

var assignment = regexp.MustCompile(`(?m)^SKEIN_\w+=\S+$`)

// recipe returns the variables that a page of docs/deploy sets on lines of their own.
func recipe(t *testing.T, page string) []string {
	text, err := os.ReadFile(filepath.Join(harness.Root(), "docs", "deploy", page))
	must(t, err)
	variables := assignment.FindAllString(string(text), -1)
	if len(variables) == 0 {
		t.Fatalf("%s sets no variables", page)
	}
	return variables
}

// install writes the files that the recipes name, and returns a function that points variables at them.
func install(t *testing.T) func(variables []string) []string {
	expires := time.Now().Add(48 * time.Hour)
	ca, err := certs.NewAuthority("CA", expires)
	must(t, err)
	server, err := ca.Issue("broker", expires, "10.0.0.1")
	must(t, err)
	peer, err := ca.Issue("peer", expires, harness.PeerName)
	must(t, err)
	dir := t.TempDir()
	for name, content := range map[string][]byte{
		"tls.crt": server.Cert, "tls.key": server.Key, "peer.crt": peer.Cert, "peer.key": peer.Key, "peer-ca.crt": ca.Cert,
		"admin.txt": []byte("admin-password"), "brokers": []byte("# epoch 1\n10.0.0.1\n"),
	} {
		must(t, os.WriteFile(filepath.Join(dir, name), content, 0o600))
	}
	// The issuer's keys must not be fetched from the internet.
	local := strings.NewReplacer("/etc/skein", dir, "login.example.com", "127.0.0.1:1")
	return func(variables []string) []string {
		environ := []string{"SKEIN_PPROF=true"}
		for _, v := range variables {
			environ = append(environ, local.Replace(v))
		}
		return environ
	}
}

// slips returns the recipe with each single mistake, by a name for that mistake.
func slips(recipe []string) map[string][]string {
	cases := map[string][]string{}
	for i, variable := range recipe {
		name, value, _ := strings.Cut(variable, "=")
		with := func(replacement ...string) []string { return slices.Concat(recipe[:i], replacement, recipe[i+1:]) }
		cases["omitted "+name] = with()
		cases["blank "+name] = with(name + "=")
		cases["misspelled "+name] = with(name + "E=" + value)
		cases["misspelled prefix of "+name] = with(strings.Replace(variable, "SKEIN", "SKIEN", 1))
	}
	return cases
}

// without returns the recipe without the variables that begin with any of the prefixes.
func without(recipe []string, prefixes ...string) []string {
	return slices.DeleteFunc(slices.Clone(recipe), func(variable string) bool {
		return slices.ContainsFunc(prefixes, func(prefix string) bool { return strings.HasPrefix(variable, prefix) })
	})
}

func TestNoSlipOpensASecuredRecipe(t *testing.T) {
	environ := install(t)
	secured := recipe(t, "security.md")
	for page, variables := range map[string][]string{
		"security.md":          slices.Concat(member, secured),
		"hosts.md":             recipe(t, "hosts.md"),
		"identity-provider.md": slices.Concat(member, secured, recipe(t, "identity-provider.md")),
	} {
		cases := slips(variables)
		cases["as written"] = variables
		cases["no peer TLS"] = without(variables, "SKEIN_PEER_TLS_")
		cases["no client TLS"] = without(variables, "SKEIN_TLS_")
		cases["only the cluster's variables"] = without(variables, "SKEIN_PEER_TLS_", "SKEIN_TLS_", "SKEIN_AUTH", "SKEIN_ADMIN_", "SKEIN_OIDC_")
		for _, name := range slices.Sorted(maps.Keys(cases)) {
			t.Run(page+"/"+name, func(t *testing.T) {
				t.Parallel()
				dir := t.TempDir()
				// With an ordinal from this machine's name, the broker would wait to be listed.
				b, err := start(t, dir, append(environ(cases[name]), "SKEIN_ORDINAL=0")...)
				switch {
				case err == nil:
					if open := b.openPorts(t); len(open) > 0 {
						t.Errorf("ports %v admit a stranger", open)
					}
				case name == "as written":
					t.Error(err)
				default:
					if files, _ := os.ReadDir(dir); len(files) > 0 {
						t.Errorf("refused with %q, but only after it created %v", err, files)
					}
				}
			})
		}
	}
}

// Without this, the test above would pass if the stranger's requests were merely malformed.
func TestStrangerEntersAnOpenBroker(t *testing.T) {
	b, err := start(t, t.TempDir(), install(t)(append(slices.Clone(member), "SKEIN_AUTH=off"))...)
	must(t, err)
	want := []int{9092, 9250, 9251, 9252, 9253, 9254, 9255, 9256}
	if open := b.openPorts(t); !slices.Equal(open, want) {
		t.Errorf("ports %v are open, want %v", open, want)
	}
}
