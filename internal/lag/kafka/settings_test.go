package kafka

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/rs/zerolog"
	"github.com/skeinmq/skein/internal/lag"
)

// mistakes lists the settings that New complains about.
func mistakes(t *testing.T, s lag.KafkaSettings) (keys []string) {
	t.Helper()
	_, err := New(s, zerolog.Nop())
	if err == nil {
		return nil
	}
	for _, e := range err.(interface{ Unwrap() []error }).Unwrap() {
		var wrong *lag.SettingError
		if !errors.As(e, &wrong) {
			t.Fatalf("%v names no setting", e)
		}
		keys = append(keys, wrong.Key)
	}
	return keys
}

func TestSettings(t *testing.T) {
	file := filepath.Join(t.TempDir(), "secret")
	if err := os.WriteFile(file, []byte("hush\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	login := func(s lag.SASLSettings) lag.KafkaSettings {
		return lag.KafkaSettings{Servers: []string{"a:9092"}, SASL: &s}
	}
	for _, c := range []struct {
		name     string
		settings lag.KafkaSettings
		want     []string
	}{
		{"servers alone", lag.KafkaSettings{Servers: []string{"a:9092", "[::1]:9093"}}, nil},
		{"nothing", lag.KafkaSettings{}, []string{"servers"}},
		{"all mistakes at once", lag.KafkaSettings{Servers: []string{"a:9092", "b", "c:0"}, Mode: "zookeeper", OffsetRefresh: time.Millisecond},
			[]string{"servers[1]", "servers[2]", "mode", "offset-refresh"}},
		{"unknown mechanism", login(lag.SASLSettings{Mechanism: "GSSAPI", Username: "u", Password: "p"}), []string{"sasl.mechanism"}},
		{"no mechanism", login(lag.SASLSettings{Username: "u", Password: "p"}), []string{"sasl.mechanism"}},
		{"PLAIN", login(lag.SASLSettings{Mechanism: "PLAIN", Username: "u", Password: "p"}), nil},
		{"SCRAM with a file", login(lag.SASLSettings{Mechanism: "SCRAM-SHA-512", Username: "u", PasswordFile: file}), nil},
		{"SCRAM without a user", login(lag.SASLSettings{Mechanism: "SCRAM-SHA-256"}), []string{"sasl.username", "sasl.password"}},
		{"two passwords", login(lag.SASLSettings{Mechanism: "PLAIN", Username: "u", Password: "p", PasswordFile: file}), []string{"sasl.password"}},
		{"OAUTHBEARER", login(lag.SASLSettings{Mechanism: "OAUTHBEARER", TokenFile: file}), nil},
		{"OAUTHBEARER without a file", login(lag.SASLSettings{Mechanism: "OAUTHBEARER", TokenFile: file + "x"}), []string{"sasl.token-file"}},
		{"half a certificate", lag.KafkaSettings{Servers: []string{"a:9092"}, TLS: &lag.TLSSettings{CertFile: file, CAFile: file}},
			[]string{"tls.ca-file", "tls.key-file"}},
	} {
		if got := mistakes(t, c.settings); !slices.Equal(got, c.want) {
			t.Errorf("%s: mistakes in %v, want %v", c.name, got, c.want)
		}
	}
	if got, err := lag.ReadSecret("", file); err != nil || got != "hush" {
		t.Errorf("the file holds %q, %v", got, err)
	}
}
