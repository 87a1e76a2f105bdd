package interbroker

import (
	"github.com/prometheus/client_golang/prometheus"
	"github.com/skeinmq/skein/internal/core/topology"
)

// gossipPurpose labels the bytes of the gossip port. The dialer counts both directions there.
const gossipPurpose = "gossip"

// crossZone returns the counter for traffic with a peer, or nil unless it is in another zone.
func (e *env) crossZone(peer topology.BrokerInfo, purpose string) prometheus.Counter {
	if own := e.self().Zone; own == "" || peer.Zone == "" || peer.Zone == own {
		return nil
	}
	return e.opt.CrossZone[purpose]
}
