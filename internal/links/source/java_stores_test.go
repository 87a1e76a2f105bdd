package source

import (
	"crypto/tls"
	"errors"
	"net"
	"strings"
	"testing"

	"github.com/skeinmq/skein/internal/lag"
)

// loadTLS returns the client configuration for a truststore and a keystore in testdata.
func loadTLS(trust, trustPassword, keys, password, keyPassword string) (*tls.Config, error) {
	p := properties{
		"security.protocol": "SSL", "ssl.truststore.location": trust, "ssl.truststore.password": trustPassword,
		"ssl.keystore.location": keys, "ssl.keystore.password": password, "ssl.key.password": keyPassword,
	}
	var s lag.KafkaSettings
	failure := p.apply(&s, "testdata", true, true)
	config := s.TLS.Config(func(_ string, err error) { failure = errors.Join(failure, err) })
	return config, errors.Join(failure, p.adjustTLS(config, "testdata"))
}

func TestJavaStoresAuthenticateBothSides(t *testing.T) {
	for _, c := range [][5]string{
		{"trust.jks", "hush-store", "key.jks", "hush-store", "hush-key"},
		{"trust.jks", "", "key.p12", "hush-store", ""},
		{"trust.p12", "hush-store", "key.p12", "hush-store", "hush-store"},
		{"key.p12", "hush-store", "key.jks", "hush-store", "hush-key"},
		{"key.jks", "hush-store", "key.p12", "hush-store", ""},
	} {
		config, err := loadTLS(c[0], c[1], c[2], c[3], c[4])
		if err != nil {
			t.Fatalf("%q: %v", c, err)
		}
		config.ServerName = "kafka.test"
		identity, _ := config.GetClientCertificate(nil)
		near, far := net.Pipe()
		server := tls.Server(far, &tls.Config{
			Certificates: []tls.Certificate{*identity}, ClientCAs: config.RootCAs, ClientAuth: tls.RequireAndVerifyClientCert, SessionTicketsDisabled: true,
		})
		accepted := make(chan error)
		go func() { accepted <- errors.Join(server.Handshake(), far.Close()) }()
		if err := errors.Join(tls.Client(near, config).Handshake(), near.Close(), <-accepted); err != nil {
			t.Errorf("%q: %v", c, err)
		}
	}
}

func TestJavaStoreErrorsNameTheSetting(t *testing.T) {
	for c, want := range map[[5]string]string{
		{"trust.jks", "hush-wrong"}:                      "ssl.truststore.password: the password is incorrect",
		{"trust.p12", "hush-wrong"}:                      "ssl.truststore.password: pkcs12: decryption password incorrect",
		{"", "", "key.p12", "hush-wrong"}:                "ssl.keystore.password: pkcs12: decryption password incorrect",
		{"", "", "key.jks", "hush-store"}:                "ssl.key.password",
		{"", "", "trust.jks", "hush-store"}:              "has 0 keys",
		{"", "", "trust.p12", "hush-store"}:              "private key missing",
		{"", "", "absent.p12", "hush-store", "hush-key"}: "absent.p12",
	} {
		if _, err := loadTLS(c[0], c[1], c[2], c[3], c[4]); err == nil || !strings.Contains(err.Error(), want) || strings.Contains(err.Error(), "hush") {
			t.Errorf("%q: got %v, want %q", c, err, want)
		}
	}
}
