package kube

import (
	"strings"
	"testing"
)

func TestNodeZone(t *testing.T) {
	s := newServer(t, "")
	cfg := Config{Server: s.URL, Account: s.account}
	if zone, err := NodeZone(t.Context(), cfg, "worker"); zone != "eu-1a" || err != nil {
		t.Errorf("zone %q, %v", zone, err)
	}
	s.with(func() { s.refuse = 403 })
	if _, err := NodeZone(t.Context(), cfg, "worker"); err == nil || !strings.Contains(err.Error(), "node worker: 403") {
		t.Errorf("without permission: %v", err)
	}
}
