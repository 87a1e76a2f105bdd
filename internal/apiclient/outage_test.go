package apiclient

import "testing"

func TestParseOutage(t *testing.T) {
	const timedOut = "forward to broker 2: unavailable: forward: broker 2 did not respond: outcome unknown: context deadline exceeded"
	for chain, want := range map[string]Outage{
		timedOut: {"broker 2 does not respond", true},
		`create topic "x": its leader, broker 1, is down: unavailable`:                  {"broker 1 does not respond", false},
		"cluster/confirm: broker 11: unavailable: peer is down (no connection)":         {"broker 11 does not respond", false},
		"unavailable: 2 of the queue's partitions have no reachable leader":             {"a partition has no working leader", false},
		"unavailable: broker 0 has withdrawn from the cluster (disk-stalled): it waits": {"the disk of broker 0 has stalled", false},
		"unavailable: topic orders is a standby of link east":                           {},
	} {
		if got, ok := ParseOutage(chain, false); got != want || ok != (want.Why != "") {
			t.Errorf("%s: got %+v, %v", chain, got, ok)
		}
	}
	if got, _ := ParseOutage(timedOut, true); got.InDoubt {
		t.Error("a read is in doubt")
	}
}
