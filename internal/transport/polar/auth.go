package polar

import (
	"github.com/skeinmq/skein/internal/base/certs"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/transport/guard"
)

// authenticate sets the caller at STARTUP, and ends the connection if it later loses access. The
// protocol has no credentials, so a client without a certificate is anonymous.
func (c *conn) authenticate() (err error) {
	g := c.s.cfg.Guard
	if g == nil {
		return nil
	}
	cr := core.Credentials{RemoteAddr: c.nc.RemoteAddr().String(), Certificate: certs.ClientCertificate(c.nc)}
	if c.caller, err = g.Admit(c.ctx, c.caller, cr, guard.Authenticated, ""); err != nil {
		return err
	}
	c.caller.Conn.OnClose(g.Watch(c.ctx, c.caller, cr, guard.Authenticated, "", func(error) { c.stopReading() }))
	return nil
}
