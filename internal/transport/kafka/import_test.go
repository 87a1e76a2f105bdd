package kafka

import (
	"fmt"
	"testing"

	"github.com/skeinmq/skein/internal/core/topology"
)

func TestImportedTimestampLimits(t *testing.T) {
	const after, before, difference = topology.ConfigTimestampAfterMS, topology.ConfigTimestampBeforeMS, topology.ConfigTimestampDiffMS
	type configs = map[string]string
	for source, c := range map[string]struct{ own, inherited, want configs }{
		"Kafka 2":               {nil, configs{difference: maxLong}, configs{after: maxLong}},
		"Kafka 3.6":             {nil, configs{difference: maxLong, after: maxLong, before: maxLong}, configs{after: maxLong}},
		"Kafka 3.6 with limits": {configs{before: "7"}, configs{difference: "5", after: maxLong}, configs{after: "5", before: "7"}},
		"Kafka 4 or Skein":      {nil, configs{after: "3600000", before: maxLong}, nil}, // a config would also limit HTTP producers
		"no such configs":       {nil, nil, configs{after: maxLong}},
	} {
		if got, unused := ImportConfigs(c.own, c.inherited); fmt.Sprint(got.KafkaConfigs()) != fmt.Sprint(c.want) || len(unused) > 0 {
			t.Errorf("%s: got %v, want %v; unused: %v", source, got.KafkaConfigs(), c.want, unused)
		}
	}
}
