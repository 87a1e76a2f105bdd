package kube

import (
	"context"
	"fmt"
	"net/url"
)

// zoneLabel is the well-known node label that names the availability zone.
const zoneLabel = "topology.kubernetes.io/zone"

// NodeZone returns the zone of a node, or "" if it has no such label. It ignores cfg.StatefulSet.
func NodeZone(ctx context.Context, cfg Config, node string) (string, error) {
	s, err := New(cfg)
	if err != nil {
		return "", err
	}
	defer s.api.close()
	var object struct {
		Metadata struct {
			Labels map[string]string `json:"labels"`
		} `json:"metadata"`
	}
	if err := s.api.read(ctx, "node", "/api/v1/nodes/"+url.PathEscape(node), &object); err != nil {
		return "", fmt.Errorf("get node %s: %w", node, err)
	}
	return object.Metadata.Labels[zoneLabel], nil
}
