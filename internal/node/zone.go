package node

import (
	"context"

	"github.com/rs/zerolog"
	"github.com/skeinmq/skein/internal/conf"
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
