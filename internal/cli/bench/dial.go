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
	dialer := &net.Dialer{Timeout: dialTimeout}
	if cfg := p.cfg.Credentials.TLS; cfg != nil {
		return (&tls.Dialer{NetDialer: dialer, Config: cfg}).DialContext(ctx, "tcp", addr)
	}
	return dialer.DialContext(ctx, "tcp", addr)
}

func newClient(servers []string, cr apiclient.Credentials) (*client.Client, error) {
	return client.New(client.Config{
		Servers: servers, Proxy: http.ProxyFromEnvironment,
		TLS: cr.TLS, User: cr.User, Password: cr.Password, Token: cr.Token, TokenFile: cr.TokenFile,
	})
}
