package logview

import (
	"testing"

	"github.com/skeinmq/skein/internal/core/topology"
)

func TestA3ClientsSeeTheLogicalStart(t *testing.T) {
	r := newFakeReplica(t)
	r.HasArchive, r.leads = true, true
	r.hold(6, 10)
	want := func(when string, start topology.Offset, tiered bool) {
		t.Helper()
		_, evicted := r.Evicted().LocalStart(r.log)
		if got := r.Client().Info(r.log).Start; got != start || evicted != tiered {
			t.Errorf("%s: start %d, tiered %v; want %d, %v", when, got, evicted, start, tiered)
		}
	}
	want("never tiered", 6, false)
	r.decided[r.log.Starts()] = topology.LogEnd{End: 3}
	want("a new leader that has not copied the logical start", 2, true)
	r.leads, r.topic.Config.RemoteStorage = false, new(true)
	clear(r.decided)
	want("a follower that has not learned of it", 0, true)
}
