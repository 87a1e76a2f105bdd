package conf

import (
	"strings"

	"github.com/skeinmq/skein/internal/core/topology"
)

// checkKafkaRelay requires the one address that relaying serves.
func (s *Settings) checkKafkaRelay(given map[string]value, _ system) error {
	const name = "kafka-external-relay"
	if l := s.KafkaExternal; l.Relay && (!l.Enabled || l.Advertise == "") {
		return refuse(name, given[name], "set kafka-external-port, and kafka-external-advertise to the address of the load balancer or port forward")
	}
	return nil
}

// varyCase spells a host name differently for each broker: bit n of the ordinal makes its nth letter
// upper case. DNS and TLS ignore case, but some clients take brokers with equal addresses for one.
func varyCase(host string, ordinal topology.Ordinal) string {
	spelled := []byte(strings.ToLower(host))
	for i, c := range spelled {
		if 'a' <= c && c <= 'z' {
			if ordinal&1 == 1 {
				spelled[i] -= 'a' - 'A'
			}
			ordinal >>= 1
		}
	}
	return string(spelled)
}
