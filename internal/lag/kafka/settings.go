package kafka

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"strconv"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sasl"
	"github.com/twmb/franz-go/pkg/sasl/oauth"
	"github.com/twmb/franz-go/pkg/sasl/plain"
	"github.com/twmb/franz-go/pkg/sasl/scram"

	"github.com/skeinmq/skein/internal/base/units"
	"github.com/skeinmq/skein/internal/lag"
)

// Where commits are read, as [lag.KafkaSettings] names it.
const (
	modeAuto  = "auto"
	modeTopic = "topic"
	modeAdmin = "admin"
)

// mechanisms are the ways to log in that we speak.
var mechanisms = []string{"PLAIN", "SCRAM-SHA-256", "SCRAM-SHA-512", "OAUTHBEARER"}

// ClientOptions fills in defaults and returns what a client needs to connect. All mistakes are reported together, each as a [lag.SettingError].
func ClientOptions(s *lag.KafkaSettings) ([]kgo.Opt, error) {
	var errs lag.SettingErrors
	if len(s.Servers) == 0 {
		errs.Addf("servers", "at least one HOST:PORT is required")
	}
	for i, server := range s.Servers {
		errs.Add(fmt.Sprintf("servers[%d]", i), checkServer(server))
	}
	var err error
	s.Mode, err = units.ParseEnum(cmp.Or(s.Mode, modeAuto), modeAuto, modeTopic, modeAdmin)
	errs.Add("mode", err)
	s.OffsetsTopic = cmp.Or(s.OffsetsTopic, "__consumer_offsets")
	s.ClientID = cmp.Or(s.ClientID, "skein-monitor")
	s.OffsetRefresh = errs.Duration("offset-refresh", s.OffsetRefresh, 10*time.Second)
	s.TopicRefresh = errs.Duration("topic-refresh", s.TopicRefresh, time.Minute)
	s.GroupRefresh = errs.Duration("group-refresh", s.GroupRefresh, time.Minute)
	s.DialTimeout = errs.Duration("dial-timeout", s.DialTimeout, 10*time.Second)

	opts := []kgo.Opt{
		kgo.SeedBrokers(s.Servers...),
		kgo.ClientID(s.ClientID),
		kgo.SoftwareNameAndVersion("skein-monitor", "1"),
		kgo.DialTimeout(s.DialTimeout),
		kgo.RetryTimeout(answerTimeout),                // time enough for another broker where one is silent
		kgo.FetchIsolationLevel(kgo.ReadUncommitted()), // see transactions
		kgo.KeepControlRecords(),
		kgo.FetchMaxBytes(8 << 20),
		kgo.FetchMaxPartitionBytes(1 << 20),
		kgo.DisableClientMetrics(),
	}
	if s.TLS != nil {
		opts = append(opts, kgo.DialTLSConfig(s.TLS.Config(func(key string, err error) { errs.Add("tls."+key, err) })))
	}
	if s.SASL != nil {
		if m := mechanism(s.SASL, &errs); m != nil {
			opts = append(opts, kgo.SASL(m))
		}
	}
	return opts, errors.Join(errs...)
}

func checkServer(server string) error {
	host, port, err := net.SplitHostPort(server)
	if err != nil {
		return fmt.Errorf("invalid address %q: expected HOST:PORT", server)
	}
	if n, err := strconv.Atoi(port); err != nil || n < 1 || n > 65535 || host == "" || strings.ContainsAny(host, "/ ") {
		return fmt.Errorf("invalid address %q: expected HOST:PORT with a port from 1 to 65535", server)
	}
	return nil
}

func mechanism(s *lag.SASLSettings, errs *lag.SettingErrors) sasl.Mechanism {
	name, err := units.ParseEnum(s.Mechanism, mechanisms...)
	if err != nil {
		errs.Add("sasl.mechanism", err)
		return nil
	}
	if name == "OAUTHBEARER" {
		checkSecret("token", s.Token, s.TokenFile, errs)
		return oauth.Oauth(func(context.Context) (oauth.Auth, error) {
			token, err := lag.ReadSecret(s.Token, s.TokenFile)
			return oauth.Auth{Token: token}, err
		})
	}
	if s.Username == "" {
		errs.Addf("sasl.username", "required for %s", s.Mechanism)
	}
	checkSecret("password", s.Password, s.PasswordFile, errs)
	if name == "PLAIN" {
		return plain.Plain(func(context.Context) (plain.Auth, error) {
			password, err := lag.ReadSecret(s.Password, s.PasswordFile)
			return plain.Auth{User: s.Username, Pass: password}, err
		})
	}
	login := func(context.Context) (scram.Auth, error) {
		password, err := lag.ReadSecret(s.Password, s.PasswordFile)
		return scram.Auth{User: s.Username, Pass: password}, err
	}
	if name == "SCRAM-SHA-256" {
		return scram.Sha256(login)
	}
	return scram.Sha512(login)
}

func checkSecret(name, text, file string, errs *lag.SettingErrors) {
	if text != "" && file != "" {
		errs.Addf("sasl."+name, "cannot be combined with %s-file", name)
	}
	if got, err := lag.ReadSecret(text, file); err != nil {
		errs.Add("sasl."+name+"-file", err)
	} else if got == "" {
		errs.Addf("sasl."+name, "required unless %s-file is set", name)
	}
}
