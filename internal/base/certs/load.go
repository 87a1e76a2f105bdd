package certs

import (
	"bytes"
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"slices"
	"time"
)

// maxClockSkew is how far the clock of an issuer may be ahead when a broker starts. Helm does not
// backdate the certificates that it generates.
const maxClockSkew = time.Hour

// load reads and validates the files. It returns previous if they have not changed.
func (c Config) load(previous *snapshot) (_ *snapshot, err error) {
	var contents [3][]byte
	for i, path := range []string{c.CertFile, c.KeyFile, c.CAFile} {
		if path == "" {
			continue
		}
		if contents[i], err = readPEM(path); err != nil {
			return nil, err
		}
	}
	certPEM, keyPEM, caPEM := contents[0], contents[1], contents[2]
	s := &snapshot{digest: sha256.Sum256(bytes.Join(contents[:], []byte{0}))}
	if previous != nil && previous.digest == s.digest {
		return previous, nil
	}
	s.peerSessions = tls.NewLRUClientSessionCache(maxPeerSessions)

	if s.chain, err = parseCertificates(certPEM); err != nil {
		return nil, fmt.Errorf("%s: %w", c.CertFile, err)
	}
	pair, err := parseKeyPair(c.CertFile, c.KeyFile, certPEM, keyPEM)
	if err != nil {
		return nil, err
	}
	leaf, now := s.chain[0], time.Now()
	earliest := leaf.NotBefore
	if previous == nil { // otherwise the previous certificate serves until this one is valid
		earliest = earliest.Add(-maxClockSkew)
	}
	if now.Before(earliest) || now.After(leaf.NotAfter) {
		return nil, fmt.Errorf("%s: certificate is only valid from %s to %s; renew it, or correct this machine's clock", c.CertFile,
			leaf.NotBefore.Format(time.RFC3339), leaf.NotAfter.Format(time.RFC3339))
	}
	roots := x509.NewCertPool()
	s.config = &tls.Config{
		Certificates: []tls.Certificate{pair}, RootCAs: roots, ClientCAs: roots,
		MinVersion: tls.VersionTLS12, CipherSuites: cipherSuites, DynamicRecordSizingDisabled: true,
	}
	if c.CAFile != "" {
		if s.cas, err = parseCertificates(caPEM); err != nil {
			return nil, fmt.Errorf("%s: %w", c.CAFile, err)
		}
		for _, ca := range s.cas {
			roots.AddCert(ca)
		}
		s.config.ClientAuth = tls.VerifyClientCertIfGiven
	}
	if c.PeerName != "" {
		// The peers' certificates were issued by the same clock as this one.
		s.config.Time = func() time.Time {
			if now := time.Now(); now.After(leaf.NotBefore) {
				return now
			}
			return leaf.NotBefore
		}
		if err := c.checkOwnPeerChain(s.chain, roots, s.config.Time()); err != nil {
			return nil, fmt.Errorf("%s: %w", c.CertFile, err)
		}
		s.config.MinVersion = tls.VersionTLS13
		s.config.ClientAuth = tls.RequireAndVerifyClientCert
		s.config.ServerName = c.PeerName
		s.config.VerifyConnection = func(state tls.ConnectionState) error { return c.checkPeerName(state.PeerCertificates[0]) }
	}
	s.configH2 = s.config.Clone()
	s.configH2.NextProtos = []string{"h2", "http/1.1", "http/1.0"}
	return s, nil
}

// cipherSuites are the TLS 1.2 suites that HTTP/2 permits (RFC 9113, section 9.2.2).
var cipherSuites = []uint16{
	tls.TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256, tls.TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256,
	tls.TLS_ECDHE_ECDSA_WITH_AES_256_GCM_SHA384, tls.TLS_ECDHE_RSA_WITH_AES_256_GCM_SHA384,
	tls.TLS_ECDHE_ECDSA_WITH_CHACHA20_POLY1305_SHA256, tls.TLS_ECDHE_RSA_WITH_CHACHA20_POLY1305_SHA256,
}

// checkPeerName requires an exact match, because a wildcard may have been issued for another purpose.
func (c Config) checkPeerName(leaf *x509.Certificate) error {
	if !slices.Contains(leaf.DNSNames, c.PeerName) {
		return fmt.Errorf("not a broker certificate: it lacks the DNS name %q; add it as a subject alternative name, or change peer-tls-name", c.PeerName)
	}
	return nil
}

// checkOwnPeerChain rejects a certificate that brokers with the same CA file would reject.
func (c Config) checkOwnPeerChain(chain []*x509.Certificate, roots *x509.CertPool, now time.Time) error {
	opts := x509.VerifyOptions{Roots: roots, Intermediates: x509.NewCertPool(), CurrentTime: now}
	for _, cert := range chain[1:] {
		opts.Intermediates.AddCert(cert)
	}
	for _, usage := range []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth, x509.ExtKeyUsageClientAuth} {
		opts.KeyUsages = []x509.ExtKeyUsage{usage}
		if _, err := chain[0].Verify(opts); err != nil {
			return fmt.Errorf("must be issued by a CA in %s for both serverAuth and clientAuth, and be followed by any intermediate CAs: %w", c.CAFile, err)
		}
	}
	return c.checkPeerName(chain[0])
}
