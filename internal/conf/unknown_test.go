package conf

import (
	"strings"
	"testing"
)

func TestUnknownVariablesNameTheNearestSetting(t *testing.T) {
	for entry, want := range map[string]string{
		"SKEIN_RETENTON_AGE=hunter2":   "SKEIN_RETENTION_AGE",
		"SKEIN_FLUSCH=":                "SKEIN_FLUSH",
		"SKEIN_AUTH_MODE=required":     "SKEIN_AUTH",
		"SKEIN_KAFAK_PORT=9092":        "SKEIN_KAFKA_PORT",
		"skein_archive_url=s3://b":     "SKEIN_ARCHIVE_URL",
		"SKEIN_DATA-DIR=/data":         "SKEIN_DATA_DIR",
		"SKEIN_BROKERS_FIL=/etc/hosts": "SKEIN_BROKERS_FILE",
	} {
		err := checkVariables([]string{"PATH=/bin", entry})
		if err == nil || !strings.Contains(err.Error(), "the nearest is "+want+" ") || strings.Contains(err.Error(), "hunter2") {
			t.Errorf("%s: got %v, want a suggestion of %s", entry, err, want)
		}
	}
}

func TestVariablesOfOthersAreSpared(t *testing.T) {
	err := checkVariables([]string{
		"PATH=/bin", "SKEINS=3", "SKEIN_FLUSH=always", "SKEIN_BROKER=127.0.0.1:9250",
		"SKEIN_SERVICE_HOST=10.0.0.1", "SKEIN_SERVICE_PORT=9250", "SKEIN_SERVICE_PORT_GOSSIP_DATA=9256",
		"SKEIN_PORT=tcp://10.0.0.1:9250", "SKEIN_PORT_9250_TCP=tcp://10.0.0.1:9250", "SKEIN_PORT_9250_TCP_PROTO=tcp",
		"SKEIN_KAFKA_SERVICE_HOST=fd00::1", "SKEIN_KAFKA_PORT=tcp://[fd00::1]:9092", "SKEIN_0_EXTERNAL_PORT=sctp://10.0.0.1:1",
		"SKEIN_X_PORT_9250_TCP_ADDR=10.0.0.1", "SKEIN_X_PORT_53_UDP_PORT=53",
	}, "SKEIN_BROKER")
	if err != nil {
		t.Error(err)
	}
}
