package conf

import (
	"strings"
	"testing"

	"github.com/skeinmq/skein/internal/core/topology"
)

func TestRelayedAddressesDifferOnlyInCase(t *testing.T) {
	l, seen := KafkaListener{Port: 9094, Advertise: "LocalHost", Relay: true}, map[string]bool{}
	for ordinal := range topology.Ordinal(512) {
		address, err := l.Address("broker", ordinal)
		if err != nil || seen[address] || !strings.EqualFold(address, "localhost:9094") {
			t.Fatalf("broker %d advertises %q: %v", ordinal, address, err)
		}
		seen[address] = true
	}
	l.Advertise = "[2001:db8::a]:9094"
	if address, err := l.Address("broker", 7); address != l.Advertise {
		t.Errorf("an IP address became %q: %v", address, err)
	}
}

func TestRelayNeedsAnAddress(t *testing.T) {
	for _, l := range []KafkaListener{{Relay: true, Advertise: "mq"}, {Relay: true, Enabled: true}} {
		s := Settings{KafkaExternal: l}
		if err := s.checkKafkaRelay(nil, system{}); err == nil || !strings.Contains(err.Error(), "kafka-external-advertise") {
			t.Errorf("%+v: error = %v", l, err)
		}
	}
}
