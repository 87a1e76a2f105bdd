package lag

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"os"
	"strings"

	"github.com/skeinmq/skein/internal/base/certs"
	"github.com/skeinmq/skein/internal/base/units"
)

// ReadText reads a password, token, certificate or template file. It converts UTF-16, and drops a
// byte order mark and trailing line breaks.
func ReadText(file string) (string, error) {
	b, err := os.ReadFile(file)
	if err == nil {
		b, err = units.DecodeText(b)
	}
	return strings.TrimRight(string(b), "\r\n"), err
}

// ReadSecret returns the current contents of file, or the inline value if no file is named.
func ReadSecret(inline, file string) (string, error) {
	if file == "" {
		return inline, nil
	}
	return ReadText(file)
}

// Config builds a client TLS configuration, and calls report for each invalid setting. A nil
// receiver means the defaults.
func (s *TLSSettings) Config(report func(key string, err error)) *tls.Config {
	cfg := &tls.Config{MinVersion: tls.VersionTLS12}
	if s == nil {
		return cfg
	}
	cfg.ServerName, cfg.InsecureSkipVerify = s.ServerName, s.NoVerify
	trust := func(key, file string) {
		if cfg.RootCAs == nil {
			cfg.RootCAs = x509.NewCertPool()
		}
		if pem, err := ReadText(file); err != nil {
			report(key, err)
		} else if err := certs.AppendCAs(cfg.RootCAs, []byte(pem)); err != nil {
			report(key, fmt.Errorf("%s: %w", file, err))
		}
	}
	if s.CAFile != "" {
		trust("ca-file", s.CAFile)
	}
	if s.ExtraCAFile != "" {
		if s.CAFile == "" {
			cfg.RootCAs, _ = x509.SystemCertPool() // without system roots, only the file is trusted
		}
		trust("extra-ca-file", s.ExtraCAFile)
	}
	switch {
	case s.CertFile == "" && s.KeyFile == "":
	case s.CertFile == "":
		report("cert-file", errors.New("required with key-file"))
	case s.KeyFile == "":
		report("key-file", errors.New("required with cert-file"))
	default:
		// Reload for each connection, so that a renewed certificate needs no restart.
		cfg.GetClientCertificate = func(*tls.CertificateRequestInfo) (*tls.Certificate, error) {
			pair, err := certs.LoadKeyPair(s.CertFile, s.KeyFile)
			return &pair, err
		}
		if _, err := cfg.GetClientCertificate(nil); err != nil {
			report("cert-file", err)
		}
	}
	return cfg
}
