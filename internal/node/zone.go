package node

import (
	"context"

	"github.com/skeinmq/skein/internal/discovery/kube"
)

// nodeZoneKey holds the last zone that was read from the Kubernetes node.
const nodeZoneKey = "g/node-zone"

// zone returns this broker's zone. If the node cannot be read, it falls back to the last result, so
// that an API server outage neither prevents a start nor moves replicas.
func (n *node) zone() (string, error) {
	if n.cfg.Zone != "" || n.cfg.ZoneNode == "" {
		return n.cfg.Zone, nil
	}
	zone, err := kube.NodeZone(context.Background(), kube.Config{}, n.cfg.ZoneNode) // has its own timeout
	if err != nil {
		n.log.Warn().Err(err).Msg("cannot read the node's zone; using the last known zone, if any")
		last, err := n.db.Get([]byte(nodeZoneKey))
		return string(last), err
	}
	return zone, n.db.Update(true, func(put func(key, value []byte), _ func(key []byte)) {
		put([]byte(nodeZoneKey), []byte(zone))
	})
}
