package node

import (
	"context"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promauto"
	"github.com/rs/zerolog"
	"github.com/skeinmq/skein/internal/conf"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/discovery/kube"
	"github.com/skeinmq/skein/internal/localdb"
)

// nodeZoneKey holds the last zone that was read from the Kubernetes node.
const nodeZoneKey = "g/node-zone"

// zoneOf returns this broker's zone. If the node cannot be read, it falls back to the last result, so
// that an API server outage neither prevents a start nor moves replicas.
func zoneOf(cfg *conf.Settings, db *localdb.DB, log zerolog.Logger) (string, error) {
	if cfg.Zone != "" || cfg.ZoneNode == "" {
		return cfg.Zone, nil
	}
	zone, err := kube.NodeZone(context.Background(), kube.Config{}, cfg.ZoneNode) // has its own timeout
	if err != nil {
		log.Warn().Err(err).Msg("cannot read the node's zone; using the last known zone, if any")
		last, err := db.Get([]byte(nodeZoneKey))
		return string(last), err
	}
	return zone, db.Update(true, func(put func(key, value []byte), _ func(key []byte)) {
		put([]byte(nodeZoneKey), []byte(zone))
	})
}

func crossZoneBytes(r prometheus.Registerer, purpose string) prometheus.Counter {
	return promauto.With(r).NewCounter(prometheus.CounterOpts{
		Name: "skein_cross_zone_bytes_total", ConstLabels: prometheus.Labels{"purpose": purpose},
		Help: "Bytes that cross zones, by purpose: replication, forwarding, streaming, gossip (including proxied requests) and fetch (to Kafka consumers with `client.rack`). One broker counts each byte.",
	})
}

// zone returns this broker's zone in lower case, or "".
func (n *cluster) zone() string {
	self, _ := n.gossip.Peer(n.members.Self())
	return self.Zone
}

// nearForKeyless returns the test for leaders in this broker's zone, or nil if keyless records may go
// to any zone.
func (n *cluster) nearForKeyless() func(topology.Ordinal) bool {
	if !n.cfg.KeylessInZone {
		return nil
	}
	return func(o topology.Ordinal) bool {
		peer, _ := n.gossip.Peer(o)
		return peer.Zone == n.zone()
	}
}
