package node

import (
	"net/http"

	"github.com/skeinmq/skein/internal/transport/adminhttp"
	"github.com/skeinmq/skein/internal/transport/console"
)

// withConsole serves the web console in front of the client API.
func (n *node) withConsole(api http.Handler) http.Handler {
	cfg := console.Config{
		Broker: &n.core, Links: n.links, Peers: adminhttp.Forwarder(n.proxy),
		Guard: n.guard, Sessions: n.accounts, Origins: n.cfg.AllowedOrigins,
	}
	if n.lag != nil {
		cfg.Lag = map[string]console.LagSource{n.cfg.LagCluster: lagView{n}}
	}
	return console.Mount(cfg, api)
}
