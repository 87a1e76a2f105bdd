package node

import (
	"testing"
	"time"

	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/replication"
)

func TestFollowerThatConfirmsNothingIsNotInSync(t *testing.T) {
	g := topology.Generation{Replicas: []topology.Replica{{Ordinal: 0}, {Ordinal: 1}, {Ordinal: 2}}}
	status := replication.RangeStatus{Followers: []replication.FollowerStatus{
		{Ordinal: 1, Connected: true, InSync: true},
		{Ordinal: 2, Connected: true, InSync: true, KeepsUp: true},
	}}
	if got := replicaStatus(&g, &status, time.Now()); got[1].InStep || !got[2].InStep {
		t.Errorf("got %+v, want only follower 2 in sync", got)
	}
}
