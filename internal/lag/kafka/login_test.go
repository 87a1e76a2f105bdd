package kafka

import (
	"bytes"
	"context"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"math/big"
	"net"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rs/zerolog"
	"github.com/skeinmq/skein/internal/lag"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// certificate makes one for loopback that signs itself, and tells the files that hold it and its key.
func certificate(t *testing.T) (cert, key string) {
	t.Helper()
	private, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	about := &x509.Certificate{
		SerialNumber: big.NewInt(1), NotAfter: time.Now().Add(time.Hour), IPAddresses: []net.IP{net.IPv4(127, 0, 0, 1)},
		IsCA: true, BasicConstraintsValid: true, KeyUsage: x509.KeyUsageCertSign | x509.KeyUsageDigitalSignature,
	}
	signed, err := x509.CreateCertificate(rand.Reader, about, about, &private.PublicKey, private)
	if err != nil {
		t.Fatal(err)
	}
	secret, err := x509.MarshalPKCS8PrivateKey(private)
	if err != nil {
		t.Fatal(err)
	}
	dir := t.TempDir()
	cert, key = filepath.Join(dir, "cert.pem"), filepath.Join(dir, "key.pem")
	for file, block := range map[string]*pem.Block{cert: {Type: "CERTIFICATE", Bytes: signed}, key: {Type: "PRIVATE KEY", Bytes: secret}} {
		if err := os.WriteFile(file, pem.EncodeToMemory(block), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	return cert, key
}

// healthSink hands on how the cluster is, and the names of its topics.
type healthSink chan lag.Observation

func (healthSink) Readings() []lag.Reading { return nil }
func (healthSink) Unscanned() []lag.Span   { return nil }

func (s healthSink) Observe(seen ...lag.Observation) {
	for _, o := range seen {
		switch o.(type) {
		case lag.Health, lag.Ends:
			select {
			case s <- o:
			default:
			}
		}
	}
}

// acceptToken answers logins with OAUTHBEARER, which the fake cluster does not know, as Kafka does.
func acceptToken(c *kfake.Cluster, token string) {
	c.ControlKey(int16(kmsg.SASLHandshake), func(req kmsg.Request) (kmsg.Response, error, bool) {
		c.KeepControl()
		resp := req.ResponseKind().(*kmsg.SASLHandshakeResponse)
		if resp.SupportedMechanisms = []string{"OAUTHBEARER"}; req.(*kmsg.SASLHandshakeRequest).Mechanism != "OAUTHBEARER" {
			resp.ErrorCode = kerr.UnsupportedSaslMechanism.Code
		}
		return resp, nil, true
	})
	c.ControlKey(int16(kmsg.SASLAuthenticate), func(req kmsg.Request) (kmsg.Response, error, bool) {
		c.KeepControl()
		resp := req.ResponseKind().(*kmsg.SASLAuthenticateResponse)
		if string(req.(*kmsg.SASLAuthenticateRequest).SASLAuthBytes) != "n,,\x01auth=Bearer "+token+"\x01\x01" {
			resp.ErrorCode = kerr.SaslAuthenticationFailed.Code
		}
		return resp, nil, true
	})
}

// TestLogins: each way to log in, over TLS with certificates on both sides.
func TestLogins(t *testing.T) {
	cert, key := certificate(t)
	pair, err := tls.LoadX509KeyPair(cert, key)
	if err != nil {
		t.Fatal(err)
	}
	text, err := os.ReadFile(cert)
	if err != nil {
		t.Fatal(err)
	}
	pool := x509.NewCertPool()
	pool.AppendCertsFromPEM(text)
	server := &tls.Config{Certificates: []tls.Certificate{pair}, ClientCAs: pool, ClientAuth: tls.RequireAndVerifyClientCert}
	for _, m := range mechanisms {
		t.Run(m, func(t *testing.T) {
			opts := []kfake.Opt{kfake.NumBrokers(2), kfake.SeedTopics(2, orders), kfake.TLS(server)}
			login := &lag.SASLSettings{Mechanism: m, Username: "monitor", Password: "hush"}
			if m == "OAUTHBEARER" {
				login = &lag.SASLSettings{Mechanism: m, Token: "abc.def"}
			} else {
				opts = append(opts, kfake.EnableSASL(), kfake.Superuser(m, "monitor", "hush"))
			}
			c := kfake.MustCluster(opts...)
			defer c.Close()
			if login.Token != "" {
				acceptToken(c, login.Token)
			}
			s, err := New(lag.KafkaSettings{
				Servers: c.ListenAddrs(), TLS: &lag.TLSSettings{CAFile: cert, CertFile: cert, KeyFile: key}, SASL: login,
			}, zerolog.New(zerolog.NewTestWriter(t)))
			if err != nil {
				t.Fatal(err)
			}
			ctx, cancel := context.WithCancel(t.Context())
			sink, done := make(healthSink, 100), make(chan error, 1)
			go func() { done <- s.Run(ctx, sink) }()
			up, ends := false, 0
			for !up || ends < 2 {
				switch o := (<-sink).(type) {
				case lag.Health:
					if up = o.Up; !up {
						t.Fatalf("the cluster does not answer: %v", o.Err)
					}
				case lag.Ends:
					ends += len(o.Partitions)
				}
			}
			cancel()
			if err := <-done; err != nil {
				t.Error(err)
			}
		})
	}
}

// TestRefusedLogin: a wrong password is a state that names it, also where nobody answered before, tried again without haste, and ends when the file has the right one.
func TestRefusedLogin(t *testing.T) {
	file := filepath.Join(t.TempDir(), "password")
	write := func(password string) {
		if err := lag.WriteFile(file, []byte(password+"\n")); err != nil { // whole: it may be read at any moment
			t.Fatal(err)
		}
	}
	write("wrong")
	synctest.Test(t, func(t *testing.T) {
		var network kfake.VirtualNetwork
		c := kfake.MustCluster(kfake.ListenFn(network.Listen), kfake.Ports(9092), kfake.NumBrokers(1), kfake.SeedTopics(2, orders),
			kfake.EnableSASL(), kfake.Superuser("PLAIN", "monitor", "hush"))
		defer c.Close()
		var logins atomic.Int64
		c.ControlKey(int16(kmsg.SASLAuthenticate), func(req kmsg.Request) (kmsg.Response, error, bool) {
			c.KeepControl()
			logins.Add(1)
			if strings.HasSuffix(string(req.(*kmsg.SASLAuthenticateRequest).SASLAuthBytes), "\x00hush") {
				return nil, nil, false
			}
			resp := req.ResponseKind().(*kmsg.SASLAuthenticateResponse) // the fake cluster would hang up
			resp.ErrorCode, resp.ErrorMessage = kerr.SaslAuthenticationFailed.Code, kmsg.StringPtr("Authentication failed: Invalid username or password")
			return resp, nil, true
		})
		var log bytes.Buffer
		s, err := New(lag.KafkaSettings{
			Servers: []string{"localhost:9092"}, SASL: &lag.SASLSettings{Mechanism: "PLAIN", Username: "monitor", PasswordFile: file},
		}, zerolog.New(&log))
		if err != nil {
			t.Fatal(err)
		}
		var away atomic.Bool
		away.Store(true)
		s.opts = append(s.opts, kgo.Dialer(func(ctx context.Context, kind, address string) (net.Conn, error) {
			if away.Load() {
				return nil, errors.New("connection refused")
			}
			return network.DialContext(ctx, kind, address)
		}))
		state, err := lag.NewState(lag.Config{Cluster: "guarded"})
		if err != nil {
			t.Fatal(err)
		}
		ctx, cancel := context.WithCancel(t.Context())
		done := make(chan error, 1)
		go func() { done <- s.Run(ctx, state) }()
		time.Sleep(time.Minute)
		if h := state.Report().Health; h.Up || h.Err == nil || logins.Load() > 0 {
			t.Errorf("out of reach: %+v", h)
		}
		away.Store(false)
		time.Sleep(10 * time.Minute)
		if h := state.Report().Health; h.Up || h.Err == nil || !strings.Contains(h.Err.Error(), "Invalid username or password") {
			t.Errorf("with a wrong password: %+v", h)
		}
		if n := logins.Load(); n < 10 || n > 300 {
			t.Errorf("%d logins in ten minutes", n)
		}
		write("hush")
		time.Sleep(time.Minute)
		if h := state.Report().Health; !h.Up || len(state.Topics()) != 1 {
			t.Errorf("with the right password: %+v, topics %q", h, state.Topics())
		}
		cancel()
		if err := <-done; err != nil {
			t.Error(err)
		}
		if lines := strings.Count(log.String(), "\n"); lines != 3 {
			t.Errorf("%d lines in the log:\n%.2000s", lines, log.String())
		}
	})
}
