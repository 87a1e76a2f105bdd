package producehttp

import (
	"github.com/skeinmq/skein/internal/base/certs"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/transport/guard"
)

// fastLogin is a connection's last Authorization header. Only the parsing is cached: every request
// is authenticated, so revocation takes effect at once.
type fastLogin struct {
	header      string
	credentials core.Credentials
	err         error
}

// admit sets the caller of the current request and checks that it may write to the topic.
func (c *fastConn) admit() (err error) {
	g := c.l.f.cfg.Guard
	if g == nil {
		return nil
	}
	if c.login == nil || c.login.header != string(c.head.authorization) {
		c.login = &fastLogin{header: string(c.head.authorization)}
		cr := core.Credentials{RemoteAddr: c.nc.RemoteAddr().String(), Certificate: certs.ClientCertificate(c.nc)}
		c.login.credentials, c.login.err = guard.ParseAuthorization(cr, c.login.header)
	}
	if c.login.err != nil {
		return c.login.err
	}
	c.caller, err = g.Admit(c.l.f.ctx, c.caller, c.login.credentials, guard.Produce, c.name)
	return err
}
