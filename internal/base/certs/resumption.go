package certs

import (
	"crypto/tls"
	"net"
)

// Two brokers have ten connections, and make them all again after either has seen the other as down.
// With RSA, the signatures of so many handshakes starve a broker that has little CPU time. Only the
// first handshake with a peer therefore signs, and the others resume its session.
//
// Resuming extends no trust. crypto/tls checks the validity of the stored chain again on both sides,
// and a reload on either side discards the sessions.

// maxPeerSessions is the number of peers whose sessions are kept.
const maxPeerSessions = 1024

// peerSession is the part of a cache that belongs to one host. crypto/tls would use the server name as
// the key, which all brokers share.
type peerSession struct {
	cache tls.ClientSessionCache
	host  string
}

func (p peerSession) Get(string) (*tls.ClientSessionState, bool) { return p.cache.Get(p.host) }

func (p peerSession) Put(_ string, session *tls.ClientSessionState) { p.cache.Put(p.host, session) }

// clientConfig returns the configuration of a connection to the peer at addr.
func (s *snapshot) clientConfig(addr net.Addr) *tls.Config {
	host, _, _ := net.SplitHostPort(addr.String()) // the wrong session only costs a full handshake
	config := s.config.Clone()
	config.ClientSessionCache = peerSession{cache: s.peerSessions, host: host}
	return config
}
