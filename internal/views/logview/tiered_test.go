package logview

import (
	"errors"
	"testing"

	"github.com/skeinmq/skein/internal/consuming/fetch"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/token"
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

// The follower has learned of an eviction, but not of the logical start, and the topic's settings
// show no tiering.
func TestA3FollowerTakesNoEvictionForADeletion(t *testing.T) {
	for name, setting := range map[string]*bool{"turned off": new(false), "unset, or turned on elsewhere": nil} {
		r := newFakeReplica(t)
		r.HasArchive, r.topic.Config.RemoteStorage = true, setting
		r.hold(6, 10)
		reader := fetch.NewReader(fetch.Config{Logs: r.Client(), Archive: r.Evicted(), Memory: 1 << 20})
		r.Serve = func(token.Token) (topology.Version, error) { return 0, topology.ErrNotLeader }
		want := func(start topology.Offset) {
			t.Helper()
			if got, err := reader.Resolve(t.Context(), r.log, nil, &core.Start{Kind: core.FromStart}); err != nil || got != start {
				t.Errorf("%s: earliest is %d, %v; want %d", name, got, err, start)
			}
		}
		want(0)
		if _, _, err := reader.ReadLog(t.Context(), r.log, r.topic.Layout(), 3, 1<<20, nil); !errors.Is(err, fetch.ErrGap) {
			t.Errorf("%s: a read below the local copy: %v, want ErrGap", name, err)
		}
		r.Evicted().MarkDeleted(r.log, 6)
		want(6)
		r.hold(8, 10)
		want(6)
		r.write(r.log.Starts(), 7)
		if end := r.Evicted().StoredStartsEnd(r.log); end != 1 {
			t.Errorf("%s: an uncommitted logical start is reported as %d, want 1", name, end)
		}
	}
}

func TestFollowerWithoutAnArchiveReportsItsLocalStart(t *testing.T) {
	r := newFakeReplica(t)
	r.hold(6, 10)
	if start := r.Client().Info(r.log).Start; start != 6 || r.Evicted().MayBeEvicted(r.log, 7) {
		t.Errorf("start %d, may be evicted: %v", start, r.Evicted().MayBeEvicted(r.log, 7))
	}
}
