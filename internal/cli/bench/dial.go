package bench

import (
	"context"
	"crypto/tls"
	"net"
	"net/http"

	"github.com/skeinmq/skein/client"
	"github.com/skeinmq/skein/internal/apiclient"
)

// dial connects to HOST:PORT, with TLS if the load is configured for it.
func (p *Producer) dial(ctx context.Context, addr string) (net.Conn, error) {
	conn, err := client.Dialer{Timeout: dialTimeout}.DialContext(ctx, "tcp", addr)
	if err != nil || p.cfg.Credentials.TLS == nil {
		return conn, err
	}
	cfg := p.cfg.Credentials.TLS.Clone()
	if cfg.ServerName == "" {
		cfg.ServerName, _, _ = net.SplitHostPort(addr) // the dial has checked addr
	}
	ctx, cancel := context.WithTimeout(ctx, dialTimeout)
	defer cancel()
	secure := tls.Client(conn, cfg)
	if err := secure.HandshakeContext(ctx); err != nil {
		conn.Close()
		return nil, err
	}
	return secure, nil
}

func newClient(servers []string, cr apiclient.Credentials) (*client.Client, error) {
	return client.New(client.Config{
		Servers: servers, Proxy: http.ProxyFromEnvironment,
		TLS: cr.TLS, User: cr.User, Password: cr.Password, Token: cr.Token, TokenFile: cr.TokenFile,
	})
}
