package source

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/manifest"
	"github.com/skeinmq/skein/internal/lag"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

const minimal = "links:\n  - name: old\n    servers: [k:9092]\n    topics: [a]\n"

func TestLinksFile(t *testing.T) {
	dir := t.TempDir()
	for name, content := range map[string]string{
		"jks.properties":  "security.protocol=SSL\nssl.truststore.location=store.jks",
		"pem.properties":  "security.protocol=SSL\nssl.ca.pem=junk",
		"store.jks":       "\xfe\xed\xfe\xed",
		"krb.properties":  "security.protocol=SASL_SSL\nsasl.mechanism=GSSAPI\nsasl.password=hush",
		"good.properties": "bootstrap.servers=SASL_SSL://a:1, b:2\nsecurity.protocol=sasl_ssl\nsasl.mechanisms=PLAIN\nsasl.username=u\nsasl.password=hush",
	} {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(content), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	for text, want := range map[string]string{
		"": "",
		"\ufeff" + strings.ReplaceAll(minimal, "\n", "\r\n"):                                            "",
		minimal + "    rate-limit: 10MiB/s\n    tls:\n    groups: a, b\n":                               "",
		"links:\n- {name: x, topics: '*', properties-file: good.properties}":                            "",
		minimal + "    schema-registry: false\n":                                                        "",
		minimal + "    schema-registry: https://r:8081\n":                                               "",
		minimal + "    schema-registry: {url: 'https://r', username: u, password: hush}\n":              "",
		minimal + "    schema-registry: https://u:hush@r\n":                                             "schema-registry: must be an http or https URL",
		minimal + "    schema-registry: true\n":                                                         "schema-registry: must be an http or https URL",
		minimal + "    schema-registry: {url: 'https://r', password: hush}\n":                           "a user and a password",
		minimal + "    schema-registry: {uri: 'https://r'}\n":                                           "unknown setting uri",
		minimal + "    topic: b\n":                                                                      "unknown setting topic",
		minimal + "    topics: b\n":                                                                     "already defined",
		minimal + minimal[len("links:\n"):]:                                                             "used twice",
		minimal + "---\n" + minimal:                                                                     "several YAML documents",
		minimal + "    rate-limit: -5\n":                                                                "rate-limit",
		minimal + "    groups: [*]\n":                                                                   "in quotes",
		minimal + "    groups: ['.*']\n":                                                                "regular expression",
		minimal + "    tls: {ca: x}\n":                                                                  "unknown setting ca",
		minimal + "    sasl: {mechanism: PLAIN, password: hush}\n":                                      "sasl.username",
		minimal + "    properties-file: jks.properties\n":                                               "ssl.truststore.location",
		minimal + "    properties-file: krb.properties\n":                                               "sasl.mechanism",
		minimal + "    properties-file: pem.properties\n":                                               "ssl.ca.pem",
		minimal + "    properties-file: jks.properties\n    tls: true\n":                                "",
		minimal + "    properties-file: krb.properties\n    sasl: {mechanism: OAUTHBEARER, token: t}\n": "",
		"links:\n- {name: x, servers: 'k:1', topics: ['!a']}":                                           "only exclusions",
		"links:\n  name: x":                                                                             `line 2: expected "links:" and a list`,
		"links: [x]":                                                                                    `line 1: expected "links:" and a list`,
		"password=hush":                                                                                 `line 1: expected "links:" and a list`,
		"links:\n- {name: x, servers: k, topics: a}":                                                    "HOST:PORT",
		"links:\n- {name: x, servers: 'k:1'}":                                                           "topics: required",
		"links:\n- {name: 'a b', servers: 'k:1', topics: a}":                                            "name:",
		"links:\n- {name: x, servers: 'k:1', topics: a, partitioner: whatever}":                         "partitioner",
	} {
		_, err := parse([]byte(text), dir)
		if want == "" && err != nil || want != "" && (err == nil || !strings.Contains(err.Error(), want) || strings.Contains(err.Error(), "hush")) {
			t.Errorf("%q: got %v, want %q", text, err, want)
		}
	}
}

func TestPatterns(t *testing.T) {
	ps, err := parsePatterns([]string{"!*-test", "orders", "pay.*", "/log-[0-9]+/"})
	if err != nil {
		t.Fatal(err)
	}
	for name, want := range map[string]bool{"orders": true, "orders2": false, "pay.eu": true, "payments": false, "pay.eu-test": false, "log-12": true, "log-x": false} {
		if ps.Match(name) != want {
			t.Errorf("%s: want %t", name, want)
		}
	}
}

const javaProperties = "# a comment \\\r\nsecurity.protocol : SASL_PLAINTEXT \r\nsasl.mechanism SCRAM-SHA-512\r\n" +
	"sasl.jaas.config=org.apache.kafka.common.security.scram.ScramLoginModule required \\\r\n" +
	"   username='\\u00fcser' \\\r\n   password=\"a=b; \\\\\"c\";"

func TestJavaProperties(t *testing.T) {
	var s lag.KafkaSettings
	if err := parseProperties(javaProperties).apply(&s, ".", true, true); err != nil {
		t.Fatal(err)
	}
	if want := (lag.SASLSettings{Mechanism: "SCRAM-SHA-512", Username: "üser", Password: `a=b; "c`}); *s.SASL != want || s.TLS != nil {
		t.Errorf("got %+v, TLS %v", *s.SASL, s.TLS)
	}
}

func TestPropertyValues(t *testing.T) {
	for text, want := range map[string]string{
		`a=\ud83d\ude00\u00fc\t.`:    "map[a:\U0001f600ü\t.]",
		"# comment\ra=1\rb=2\\\r  3": "map[a:1 b:23]",
		"sasl.password=a\\tb\\\nc=d": `map[c:d sasl.password:a\tb\]`,
	} {
		if got := fmt.Sprint(parseProperties(text)); got != want {
			t.Errorf("%q: got %q, want %q", text, got, want)
		}
	}
}

func FuzzProperties(f *testing.F) {
	f.Add(javaProperties)
	f.Add("a\\")
	f.Add("\\u12=\\\xff")
	f.Fuzz(func(t *testing.T, text string) {
		for key, value := range parseProperties(text) {
			if value != strings.TrimSpace(value) {
				t.Errorf("%q has the untrimmed value %q", key, value)
			}
		}
	})
}

func TestACLsNeverGrantMoreThanTheSource(t *testing.T) {
	acl := func(principal string, resource kmsg.ACLResourceType, name string, permission kmsg.ACLPermissionType) binding {
		return binding{Principal: principal, ResourceType: resource, ResourceName: name, PermissionType: permission}
	}
	const topic, group, allow, deny = kmsg.ACLResourceTypeTopic, kmsg.ACLResourceTypeGroup, kmsg.ACLPermissionTypeAllow, kmsg.ACLPermissionTypeDeny
	all := []binding{
		acl("User:ann", topic, "t", allow), acl("User:ann", group, "g", allow), acl("User:ann", group, "secret", deny),
		acl("User:ann", topic, "other", allow), acl("User:ann", kmsg.ACLResourceTypeCluster, "kafka-cluster", allow),
		acl("User:bob", topic, "*", allow), acl("User:bob", topic, "inexpressible", deny),
		acl("User:eve", group, "g", allow),
	}
	copied := func() (list []string) {
		d := &Description{Document: manifest.Document{Topics: []manifest.Topic{{Name: "t"}}}}
		d.selectACLs(all, func(b binding) (core.ACL, error) {
			if b.ResourceName == "inexpressible" {
				return core.ACL{}, errors.New("no")
			}
			return core.ACL{Name: b.Principal + " " + b.ResourceName}, nil
		})
		for _, a := range d.Accounts.ACLs {
			list = append(list, a.Name)
		}
		return list
	}
	if got := copied(); !slices.Equal(got, []string{"User:ann t", "User:ann g", "User:ann secret"}) {
		t.Errorf("copied %q", got)
	}
	all = append(all, acl("User:eve", group, "public", deny), acl("User:*", group, "public", allow))
	all = slices.DeleteFunc(all, func(b binding) bool { return b.Principal == "User:bob" })
	if got := copied(); !slices.Contains(got, "User:* public") || !slices.Contains(got, "User:eve public") {
		t.Errorf("with an allow for everyone but one, copied %q", got)
	}
	all = all[:len(all)-2]
	all = append(all, acl("Group:interns", topic, "inexpressible", deny))
	if got := copied(); !slices.Equal(got, []string{"User:ann secret"}) {
		t.Errorf("with a deny for a group of users, copied %q", got)
	}
}

// A promotion looks for the problems of its topic, whose added partitions it would otherwise miss.
func TestUndescribedTopicHasAProblem(t *testing.T) {
	s, err := Open(Link{options: []kgo.Opt{kgo.Dialer(func(context.Context, string, string) (net.Conn, error) { return nil, net.ErrClosed })}}, Converter{})
	if err != nil {
		t.Fatal(err)
	}
	defer s.Client.Close()
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	d := &Description{}
	if s.describeTopics(ctx, d, map[string]manifest.Topic{"t": {}}); len(d.Problems) != 1 || !strings.HasPrefix(d.Problems[0], "topic t:") {
		t.Errorf("problems: %q", d.Problems)
	}
}

func TestACLsOfUserGroups(t *testing.T) {
	const topic, group, allow, deny = kmsg.ACLResourceTypeTopic, kmsg.ACLResourceTypeGroup, kmsg.ACLPermissionTypeAllow, kmsg.ACLPermissionTypeDeny
	all := []binding{
		{Principal: "Group:analysts", ResourceType: topic, ResourceName: "t", PermissionType: allow},
		{Principal: "Group:staff", ResourceType: group, ResourceName: "g", PermissionType: allow},
		{Principal: "Group:staff", ResourceType: topic, ResourceName: "other", PermissionType: allow},
		{Principal: "OIDC:eve", ResourceType: topic, ResourceName: "t", PermissionType: deny},
	}
	for fromSkein, want := range map[bool][]string{true: {"Group:analysts t", "Group:staff g", "OIDC:eve t"}, false: nil} {
		d := &Description{Document: manifest.Document{Topics: []manifest.Topic{{Name: "t"}}}, skein: fromSkein}
		d.selectACLs(all, func(b binding) (core.ACL, error) { return core.ACL{Name: b.Principal + " " + b.ResourceName}, nil })
		var got []string
		for _, a := range d.Accounts.ACLs {
			got = append(got, a.Name)
		}
		if !slices.Equal(got, want) {
			t.Errorf("from Skein %t: copied %q, want %q", fromSkein, got, want)
		}
	}
}
