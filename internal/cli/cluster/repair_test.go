package cluster

import (
	"testing"

	"github.com/skeinmq/skein/internal/core/topology"
)

func TestParseRate(t *testing.T) {
	for text, want := range map[string]int64{"1KiB": 1 << 10, "32.0 MiB/s": 32 << 20, " 10MB": 10e6, "2\u00a0MiB/sec": 2 << 20, "Default": 0, "unlimited": 1 << 40} {
		got, err := parseRate(text)
		if err != nil || got != want {
			t.Errorf("%q: got %d, %v; want %d", text, got, err, want)
		}
	}
	for _, text := range []string{"", "0", "100", "2TiB", "-5MiB", "1MiB/h", "fast", "200Mb/s"} {
		got, err := parseRate(text)
		if err == nil {
			t.Errorf("%q is accepted as %d", text, got)
		}
	}
}

func TestProgressText(t *testing.T) {
	first := topology.RepairStatus{MissingRecords: 1, CopiedBytes: 1 << 30, MissingBytes: 1 << 30, BytesPerSecond: 32 << 20, SecondsLeft: 32}
	for want, second := range map[string]topology.RepairStatus{
		"[##########          ] 50% 1.0 GiB left, about 32s at 32.0 MiB/s":  {},
		"[#####               ] 25% 3.0 GiB left, about 2m8s at 48.0 MiB/s": {MissingRecords: 1, MissingBytes: 2 << 30, BytesPerSecond: 16 << 20, SecondsLeft: 128},
		"[#####               ] 25% 3.0 GiB left":                           {MissingRecords: 1, MissingBytes: 2 << 30, SecondsLeft: -1},
		"broker 1 has 5,000 records left":                                   {MissingRecords: 5000, MissingBytes: -1},
		"broker 1 waits for free disk space":                                {MissingRecords: 1, Waits: topology.RepairWaitsForSpace},
	} {
		brokers := []topology.BrokerStatus{{Repair: &first}, {Ordinal: 1, Repair: &second}}
		if got := progressText(topology.Overview{Brokers: brokers}); got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}
