//go:build kafka

package lagmonitor

import (
	"context"
	"encoding/base64"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/rs/zerolog"
	"github.com/skeinmq/skein/internal/lag"
	"github.com/skeinmq/skein/internal/lag/kafka"
)

// health is a sink that hands on how the cluster is.
type health chan lag.Health

func (health) Readings() []lag.Reading { return nil }
func (health) Unscanned() []lag.Span   { return nil }

func (h health) Observe(seen ...lag.Observation) {
	for _, o := range seen {
		if now, ok := o.(lag.Health); ok {
			h <- now
		}
	}
}

// token is one that nobody has signed, good for an hour.
func token(subject string) string {
	encode := func(s string) string { return base64.RawURLEncoding.EncodeToString([]byte(s)) }
	now := time.Now().Unix()
	return encode(`{"alg":"none"}`) + "." + encode(fmt.Sprintf(`{"sub":%q,"iat":%d,"exp":%d}`, subject, now-60, now+3600)) + "."
}

// TestLogins: Kafka lets the monitor in by each mechanism over TLS, and with a wrong secret says that this is why not.
func TestLogins(t *testing.T) {
	for _, mechanism := range []string{"PLAIN", "SCRAM-SHA-256", "SCRAM-SHA-512", "OAUTHBEARER"} {
		for _, right := range []bool{true, false} {
			t.Run(fmt.Sprint(mechanism, " ", right), func(t *testing.T) {
				login := &lag.SASLSettings{Mechanism: mechanism, Username: "monitor", Password: "hush"}
				if mechanism == "OAUTHBEARER" {
					login = &lag.SASLSettings{Mechanism: mechanism, Token: token("monitor")}
				}
				if !right {
					login.Password, login.Token = strings.Replace(login.Password, "hush", "hash", 1), strings.TrimSuffix(login.Token, ".")
				}
				source, err := kafka.New(lag.KafkaSettings{
					Servers: []string{guarded}, TLS: &lag.TLSSettings{CAFile: certificate}, SASL: login,
				}, zerolog.New(zerolog.NewTestWriter(t)))
				if err != nil {
					t.Fatal(err)
				}
				ctx, cancel := context.WithCancel(t.Context())
				now, done := make(health, 100), make(chan error, 1)
				go func() { done <- source.Run(ctx, now) }()
				if h := <-now; h.Up != right || !right && !strings.Contains(fmt.Sprint(h.Err), "SASL_AUTHENTICATION_FAILED") {
					t.Errorf("%+v", h)
				}
				cancel()
				if err := <-done; err != nil {
					t.Error(err)
				}
			})
		}
	}
}
