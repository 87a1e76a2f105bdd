package httpd

import (
	"crypto/tls"
	"crypto/x509"
	"net"
)

// ClientCertificate returns the certificate that the completed TLS handshake of nc verified, or nil.
func ClientCertificate(nc net.Conn) *x509.Certificate {
	switch c := nc.(type) {
	case *tls.Conn:
		if chains := c.ConnectionState().VerifiedChains; len(chains) > 0 {
			return chains[0][0]
		}
	case interface{ NetConn() net.Conn }:
		return ClientCertificate(c.NetConn())
	}
	return nil
}

// Certificate returns the client's verified certificate, or nil. c may be nil.
func (c *Conn) Certificate() *x509.Certificate {
	if c == nil {
		return nil
	}
	return ClientCertificate(c.nc)
}
