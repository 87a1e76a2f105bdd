package lifecycle

import (
	"context"
	"strings"
	"testing"

	"github.com/skeinmq/skein/internal/core/topology"
)

func TestO10BrokerStaysUntilItsDataIsElsewhere(t *testing.T) {
	var statuses []topology.BrokerStatus
	var owner fakeOwner
	d := &Decommissioner{Members: memberOfThree(t, 0), PeerStatuses: func(context.Context) []topology.BrokerStatus { return statuses }}
	d.Members.Owner = &owner
	for want, harm := range map[string]func(){
		"":                            func() {},
		"still a replica":             func() { owner.released = false },
		"broker 2 does not respond":   func() { statuses = statuses[:2] },
		"1 still has to fetch 7":      func() { statuses[1].Ranges[0].Replicas[0].Missing = 7 },
		"1 has not finished checking": func() { statuses[1].Ranges[0].Replicas[0].Missing = -1 },
		"2 has not finished checking": func() { statuses[2].Ranges[0].Replicas = nil }, // it has not opened the generation
		"0 has not finished checking": func() { statuses[0].Ranges = nil },
		"1: it cannot read": func() {
			statuses[1].Troubles = []topology.Trouble{{What: "it cannot read", Fails: topology.WorkReads}}
		},
	} {
		statuses, owner.released = healthyStatuses(), true
		harm()
		if got := d.drainBlockers(); !strings.Contains(got, want) || (got == "") != (want == "") {
			t.Errorf("the broker waits for %q, want %q", got, want)
		}
	}
}
