package apiclient

import "testing"

func TestOutageCause(t *testing.T) {
	const timedOut = "forward to broker 2: unavailable: forward: broker 2 did not respond: outcome unknown: context deadline exceeded"
	for chain, want := range map[string]string{
		timedOut: "broker 2 does not respond",
		`create topic "x": its leader, broker 1, is down: unavailable`:                  "broker 1 does not respond",
		"cluster/confirm: broker 11: unavailable: peer is down (no connection)":         "broker 11 does not respond",
		"unavailable: 2 of the queue's partitions have no reachable leader":             "a partition has no working leader",
		"unavailable: broker 0 has withdrawn from the cluster (disk-stalled): it waits": "the disk of broker 0 has stalled",
		"unavailable: topic orders is a standby of link east":                           "",
	} {
		if got := OutageCause(chain); got != want {
			t.Errorf("%s: got %q, want %q", chain, got, want)
		}
	}
}
