package conf

import (
	"errors"
	"fmt"
	"net"
	"net/netip"
	"net/url"
	"slices"
	"strings"
)

// A broker is open only if its operator says so:
//
//  1. While auth is not set, the broker serves only this machine. It refuses to start on any sign
//     that it is meant to serve others, or to be secured.
//  2. With auth=required, peer ports beyond loopback need a certificate, or peer-tls-mode=optional.
//
// Falling back to loopback or inferring auth=required would be wrong: either would cut off the
// clients of a cluster while it looks healthy.

// LocalHost is where a broker listens while auth and bind are not set.
const LocalHost = "127.0.0.1"

// AuthChoices tells an operator how to set auth.
const AuthChoices = "set SKEIN_AUTH=required (see docs/deploy/security.md), or SKEIN_AUTH=off to admit anyone who can connect"

// NeedsAuth returns the error of a broker that cannot start without an auth setting. The reason
// completes "auth is not set, but".
func NeedsAuth(reason string) error {
	return fmt.Errorf("auth is not set, but %s; %s", reason, AuthChoices)
}

var errOpenPeerPorts = errors.New("auth is required, but anyone who reaches the peer ports could bypass it; " +
	"set SKEIN_PEER_TLS_CERT_FILE (see docs/deploy/security.md), " +
	"or SKEIN_PEER_TLS_MODE=optional if a firewall or service mesh protects those ports")

// CheckExposure rejects settings that would leave the broker more open than its operator stated.
// hosts is the broker list, or nil if that is not known yet.
func (s Settings) CheckExposure(hosts []string) error {
	if s.Auth.LocalOnly() {
		if reason := s.needsAuth(hosts); reason != "" {
			return NeedsAuth(reason)
		}
	}
	peersDecided := s.PeerTLS.CertFile != "" || s.PeerTLS.Optional
	if s.Auth.Mode == AuthRequired && s.MayHavePeers() && !peersDecided && s.bindsBeyondLoopback(hosts) {
		return errOpenPeerPorts
	}
	return nil
}

// MayHavePeers reports whether other brokers may connect, now or after the broker list changes.
func (s Settings) MayHavePeers() bool { return s.ListChanges() || len(s.Hosts) > 1 }

// bindsBeyondLoopback considers all hosts, because a broker may not be listed yet.
func (s Settings) bindsBeyondLoopback(hosts []string) bool {
	if s.Bind != "" {
		return !isLoopback(s.Bind)
	}
	return s.StatefulSet != "" || slices.ContainsFunc(hosts, func(host string) bool { return !isLoopback(host) })
}

// needsAuth returns why these settings are not those of a broker for this machine only, or "".
func (s Settings) needsAuth(hosts []string) string {
	if s.securitySetting != "" {
		return s.securitySetting + " is given"
	}
	if s.StatefulSet != "" {
		return "stateful-set finds brokers on other machines"
	}
	for _, host := range hosts {
		if !isLocal(host) && (s.ListChanges() || len(s.Brokers) > 0) {
			return "the broker list has " + host + ", which is not a loopback address"
		}
	}
	var sqsHost string
	if u, err := url.Parse(s.SQSURL); err == nil {
		sqsHost = u.Hostname()
	}
	for _, address := range []struct{ setting, host string }{
		{"bind", s.Bind},
		{"advertise", s.Advertise},
		{"kafka-advertise", s.advertisedHost(s.Kafka)},
		{"kafka-external-advertise", s.advertisedHost(s.KafkaExternal)},
		{"sqs-url", sqsHost},
	} {
		if address.host != "" && !isLocal(address.host) {
			return address.setting + " has " + address.host + ", which is not a loopback address"
		}
	}
	for _, network := range s.ProxyProtocol.From {
		if !network.Masked().Addr().IsLoopback() {
			return "proxy-protocol-from has " + network.String() + ", which is not a loopback network"
		}
	}
	return ""
}

// advertisedHost returns the host that l advertises on a local broker, or "" if l is off.
func (s Settings) advertisedHost(l KafkaListener) string {
	if !l.Enabled {
		return ""
	}
	l.Port = 1                                 // 0 is valid as a setting, but not in an address
	addr, _ := l.Address(LocalHost, s.Ordinal) // the listener reports an invalid template
	host, _, _ := net.SplitHostPort(addr)
	return host
}

// findSecuritySetting notes a setting that shows the intent to secure the broker.
func (s *Settings) findSecuritySetting(given map[string]value, _ system) error {
	for _, row := range slices.Concat(authSettings, tlsSettings) {
		if v := given[row.Name]; v.source != "" && v.text != "" {
			s.securitySetting = v.source
			break
		}
	}
	return nil
}

func isLoopback(host string) bool {
	addr, err := netip.ParseAddr(host)
	return err == nil && addr.IsLoopback()
}

// isLocal resolves no names, because what they resolve to can change.
func isLocal(host string) bool { return isLoopback(host) || strings.EqualFold(host, "localhost") }
