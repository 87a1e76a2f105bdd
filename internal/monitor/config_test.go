package monitor

import (
	"context"
	"crypto/x509"
	"encoding/binary"
	"encoding/json"
	"encoding/pem"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/rs/zerolog"

	"github.com/skeinmq/skein/internal/lag"
)

const burrowCluster = "[cluster.c]\nservers=['k:9092']\n"

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

func scriptedSource[S any](S, zerolog.Logger) (lag.Source, error) { return &scripted{runs: 1}, nil }

func fromBurrow(t *testing.T, name, config string) *Monitor {
	t.Helper()
	text, ignored, err := ImportBurrow(name, []byte(config))
	if err != nil || len(ignored) > 0 {
		t.Fatalf("%v, ignored %q", err, ignored)
	}
	return must(New(text, Makers{Kafka: scriptedSource[lag.KafkaSettings], ZooKeeper: scriptedSource[lag.ZooKeeperSettings]}, quiet))
}

func TestSettingsSpellingsAndEncodings(t *testing.T) {
	const config = `log: {level: INFO}
judge: {expire-group: 1w, intervals: "5", strict-burrow: yes}
clusters: {a: {skein: {brokers: x}}}
notify:
  one: &base {threshold: err, http: {url: "http://x", password: 0123}}
  two: {<<: *base, remind: 1.5d}
`
	utf16 := []byte{0xff, 0xfe}
	for _, r := range config {
		utf16 = binary.LittleEndian.AppendUint16(utf16, uint16(r))
	}
	for _, text := range [][]byte{[]byte(config), []byte("\ufeff" + config), utf16} {
		s := must(New(text, Makers{}, quiet)).settings
		if n := s.Notify["two"]; s.Log.Level != "info" || s.Judge.ExpireGroup != 168*time.Hour || s.Judge.Intervals != 5 ||
			!s.Judge.Strict || n.Remind != 36*time.Hour || n.Threshold != "ERR" || n.HTTP.Password != "0123" {
			t.Errorf("%+v, notifier %+v", s, n)
		}
	}
}

func TestBurrowFormats(t *testing.T) {
	for name, config := range map[string]string{
		"burrow.conf": "\ufeff" + burrowCluster + "[notifier.n]\nClass-Name='email'\nserver='m'\nport=25\nfrom='a'\nto='b'\nauth-type='PLAIN'\nthreshold=0",
		"burrow.yaml": "cluster: {c: {servers: ['k:9092']}}\nnotifier: {n: {class-name: email, server: m, port: 25, from: a, to: b, auth-type: CRAMMD5, threshold: 0}}",
		"burrow.json": `{"storage":{"s":{"expire-group":1209600,"group-denylist":"\ud83d\ude00"}},` +
			`"cluster":{"c":{"servers":["k:9092"]}},"notifier":{"n":{"class-name":"email","server":"m","port":25,"from":"a","to":"b","threshold":0}}}`,
	} {
		if n := fromBurrow(t, name, config).settings.Notify["n"]; n.Threshold != "OK" || n.Mail.Server != "m:25" {
			t.Errorf("%s: %+v", name, n)
		}
	}
}

func TestBurrowFiltersApplyPerModule(t *testing.T) {
	const zookeeper = "[consumer.z]\nclass-name='kafka_zk'\ncluster='c'\ngroup-allowlist='^legacy'\n"
	for kafka, want := range map[string][]string{
		"[consumer.k]\ncluster='c'": {"a0", "b0", "legacy0", "legacy1"},
		"[consumer.k]\ncluster='c'\ngroup-denylist='^(a|legacy)'\n[consumer.l]\ncluster='c'\ngroup-allowlist='^a'": {"a0", "b0", "legacy1"},
	} {
		c := fromBurrow(t, "", burrowCluster+zookeeper+kafka).clusters["c"]
		for i, s := range c.sources { // Kafka, then ZooKeeper
			for _, group := range []string{"a", "b", "legacy"} {
				c.sinkFor(s).Observe(lag.Commits{Commits: []lag.Commit{{Group: fmt.Sprint(group, i), Topic: "t", Time: time.Now()}}})
			}
		}
		if got := c.state.Groups(); !slices.Equal(got, want) {
			t.Errorf("%s\ngot %q, want %q", kafka, got, want)
		}
	}
}

func TestBurrowSecuritySettingsAreNeverDropped(t *testing.T) {
	for config, want := range map[string]string{
		"client-profile='p'\n[client-profile.p]\niam='aws'":                      "IAM",
		"client-profile='typo'":                                                  "client-profile.typo",
		"[zookeeper]\nservers=['z:1']\ntls='t'\n[notifier.n]\nclass-name='http'": "zookeeper.tls",
	} {
		if _, _, err := ImportBurrow("", []byte(burrowCluster+config)); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s\ngot %v, want %s", config, err, want)
		}
	}
}

func TestBurrowTLS(t *testing.T) {
	donor := httptest.NewTLSServer(nil) // provides a certificate and a client that trusts it
	defer donor.Close()
	write := func(kind string, der []byte) string {
		path := filepath.Join(t.TempDir(), "pem")
		if err := os.WriteFile(path, pem.EncodeToMemory(&pem.Block{Type: kind, Bytes: der}), 0o600); err != nil {
			t.Fatal(err)
		}
		return path
	}
	cert := write("CERTIFICATE", donor.Certificate().Raw)
	key := write("PRIVATE KEY", must(x509.MarshalPKCS8PrivateKey(donor.TLS.Certificates[0].PrivateKey)))
	m := fromBurrow(t, "", burrowCluster+fmt.Sprintf("[httpserver.s]\naddress='127.0.0.1:0'\ntls='t'\n[tls.t]\ncertfile=%q\nkeyfile=%q\n"+
		"[notifier.n]\nclass-name='http'\nurl-open=%q\nextra-ca=%q", cert, key, donor.URL, cert))

	want := must(x509.SystemCertPool())
	want.AddCert(donor.Certificate())
	if got := m.settings.Notify["n"].HTTP.TLS.Config(func(key string, err error) { t.Error(key, err) }); !got.RootCAs.Equal(want) {
		t.Error("extra-ca does not extend the system roots")
	}

	addr := must(m.Listen())
	ctx, cancel := context.WithCancel(t.Context())
	done := make(chan error, 1)
	go func() { done <- m.Run(ctx) }()
	resp := must(donor.Client().Get("https://" + addr + "/burrow/admin"))
	resp.Body.Close()
	cancel()
	if err := <-done; err != nil || resp.StatusCode != http.StatusOK {
		t.Errorf("status %d, %v", resp.StatusCode, err)
	}
}

func TestURLSecretsAreNotShown(t *testing.T) {
	server := httptest.NewServer(http.NotFoundHandler())
	defer server.Close()
	config := fmt.Sprintf("clusters: {c: {skein: {brokers: ['http://u:SECRET@%s']}}}\n", server.Listener.Addr())
	m := must(New([]byte(config+"notify: {n: {http: {url: 'http://x/SECRET'}}}"), Makers{}, quiet))
	if shown := must(json.Marshal(m.modules())); strings.Contains(string(shown), "SECRET") {
		t.Errorf("/v3/config shows %s", shown)
	}
	c := m.clusters["c"]
	errs := []error{c.sources[0].Source.(*skein).look(t.Context(), c.state)}
	for _, http := range []string{`'http://x/SECRET'`, `{url: 'http://x/{{add "SECRET" 1}}'}`} {
		_, err := New([]byte(config+"notify: {n: {http: "+http+"}}"), Makers{}, quiet)
		errs = append(errs, err)
	}
	for _, err := range errs {
		if err == nil || strings.Contains(err.Error(), "SECRET") {
			t.Errorf("got %v, want an error without the secret", err)
		}
	}
}
