package conf

import "net"

// TLS configures either the client ports or the peer ports.
type TLS struct {
	CertFile, KeyFile string // empty if TLS is disabled
	CAFile            string // verifies the other side's certificate
	PeerName          string // DNS name that identifies brokers; empty for the client ports
	Optional          bool   // plaintext is accepted too
}

// Required reports whether plaintext is rejected.
func (t TLS) Required() bool { return t.CertFile != "" && !t.Optional }

var tlsModes = []string{"required", "optional"}

var tlsSettings = section("TLS", everyone,
	text("tls-cert-file", "", "a PEM file", "Certificate chain that enables TLS on the client ports. It must cover the advertised host. "+
		"All TLS files are reloaded when they change.", func(s *Settings) *string { return &s.TLS.CertFile }),
	text("tls-key-file", "", "a PEM file", "Unencrypted private key of `tls-cert-file`.",
		func(s *Settings) *string { return &s.TLS.KeyFile }),
	text("tls-client-ca-file", "", "a PEM file", "CAs that verify client certificates. Clients without a certificate can still connect.",
		func(s *Settings) *string { return &s.TLS.CAFile }),
	choice("tls-mode", "required", tlsModes, "With `tls-cert-file`, `optional` also accepts plaintext while clients migrate. "+
		"The metrics port always accepts both.", func(s *Settings, word string) { s.TLS.Optional = word == "optional" }),
	text("peer-tls-cert-file", "", "a PEM file", "Certificate chain that enables mutual TLS between brokers. It must list `peer-tls-name` "+
		"and allow server and client authentication.", func(s *Settings) *string { return &s.PeerTLS.CertFile }),
	text("peer-tls-key-file", "", "a PEM file", "Unencrypted private key of `peer-tls-cert-file`.",
		func(s *Settings) *string { return &s.PeerTLS.KeyFile }),
	text("peer-tls-ca-file", "", "a PEM file", "CAs that verify the certificates of brokers.",
		func(s *Settings) *string { return &s.PeerTLS.CAFile }),
	text("peer-tls-name", "peer.skein.internal", "a DNS name", "Subject alternative name that identifies a broker's certificate. "+
		"It need not resolve, and wildcards do not match it. Never issue it to a client.",
		func(s *Settings) *string { return &s.PeerTLS.PeerName }),
	choice("peer-tls-mode", "required", tlsModes, "`optional` leaves the peer ports unprotected. With `peer-tls-cert-file`, it uses plaintext "+
		"with brokers that have no TLS yet. Without, it lets a cluster with `auth=required` rely on a firewall or service mesh.", func(s *Settings, word string) { s.PeerTLS.Optional = word == "optional" }),
)

// checkTLS rejects incomplete TLS settings, which would otherwise leave a port in plaintext.
func (s *Settings) checkTLS(given map[string]value, _ system) error {
	isSet := func(name string) bool { return given[name].source != "" && given[name].text != "" }
	for _, rule := range []struct{ name, needs string }{
		{"tls-cert-file", "tls-key-file"},
		{"tls-key-file", "tls-cert-file"},
		{"tls-client-ca-file", "tls-cert-file"},
		{"tls-mode", "tls-cert-file"},
		{"peer-tls-cert-file", "peer-tls-key-file"},
		{"peer-tls-cert-file", "peer-tls-ca-file"},
		{"peer-tls-key-file", "peer-tls-cert-file"},
		{"peer-tls-ca-file", "peer-tls-cert-file"},
	} {
		if isSet(rule.name) && !isSet(rule.needs) {
			return refuse(rule.name, given[rule.name], "requires "+rule.needs)
		}
	}
	if isSet("peer-tls-mode") && !s.PeerTLS.Optional && !isSet("peer-tls-cert-file") {
		return refuse("peer-tls-mode", given["peer-tls-mode"], "requires peer-tls-cert-file")
	}
	if name := s.PeerTLS.PeerName; checkHost(name) != nil || net.ParseIP(name) != nil {
		return refuse("peer-tls-name", given["peer-tls-name"], "allowed: a DNS name")
	}
	return nil
}
