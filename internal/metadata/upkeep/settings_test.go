package upkeep

import (
	"slices"
	"testing"

	"github.com/skeinmq/skein/internal/core/topology"
)

func TestCheckSettings(t *testing.T) {
	v := View{Surveys: map[topology.Ordinal]topology.Survey{
		0: {Settings: map[string]string{"auth": "required", "lease": "1s"}, Kafka: topology.KafkaAddresses{"a:1", "x:1"}},
		1: {Settings: map[string]string{"auth": "off", "lease": "1s"}, Kafka: topology.KafkaAddresses{"b:1", "x:1"}},
		2: {Settings: map[string]string{"auth": "required", "lease": "1s"}},
		3: {},
	}}
	var got []string
	for _, f := range checkSettings(&v) {
		got = append(got, f.What)
	}
	want := []string{"auth differs: off on broker 1; required on brokers 0 and 2", "brokers 0 and 1 advertise the same Kafka address, x:1"}
	if !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}
