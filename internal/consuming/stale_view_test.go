package consuming

import (
	"errors"
	"testing"

	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
)

// P12: a deposed leader may still hold its lease, but it does not know the end of the log.
func TestP12DeposedLeaderReportsNoEnd(t *testing.T) {
	wantNoEnd(t, func(leader *clusterBroker) { leader.deposed = true })
}

// P12: the confirmation of a later generation says nothing about what was read in an earlier one.
func TestP12ReelectedLeaderReportsNoStaleEnd(t *testing.T) {
	wantNoEnd(t, func(leader *clusterBroker) { leader.reelected = true })
}

func wantNoEnd(t *testing.T, disturb func(leader *clusterBroker)) {
	r := newTestCluster(t)
	r.produceAll(r.topics.Create("t", 1), "v")
	leader := r.brokers[0]
	r.set(func() { disturb(leader) })
	for query, want := range map[string]int{"offset=0": 200, "offset=2": 503, "last=1": 503, "time=2099-01-01T00:00:00Z": 503} {
		if rep := leader.do(t.Context(), "GET", readPath+query, "", ""); rep.status != want {
			t.Errorf("%s: %d %s, want %d", query, rep.status, rep.body, want)
		}
	}

	ctx, logs := t.Context(), leader.s.reads.LeaderLogs(nil, nil, nil)
	ref := core.PartitionRef{Topic: "t", LeaderEpoch: core.NoEpoch}
	fetched := []core.PartitionFetch{{PartitionRef: ref, Offset: 2, MaxBytes: 1}}
	release, err := logs.FetchBatches(ctx, core.Caller{}, core.BatchFetch{Partitions: fetched, MaxBytes: 1})
	if err != nil {
		t.Fatal(err)
	}
	release()
	topic, _ := r.topics.Lookup("t")
	errs := map[string]error{"fetch": fetched[0].Err}
	_, errs["latest offset"] = logs.FindOffset(ctx, core.Caller{}, ref, core.TimeLatest)
	_, errs["delete records"] = logs.DeleteRecords(ctx, core.Caller{}, ref, 2)
	_, errs["stream"] = leader.s.reads.ListOffsets(ctx, core.Caller{}, topic, []topology.Partition{0}, core.Start{Kind: core.FromOffset, Offset: 2})
	_, errs["seek"] = leader.s.Admin.Seek(ctx, "g", topology.SeekRequest{Topic: "t", To: topology.SeekLatest, DryRun: true})
	errs["redeliver"] = leader.s.Admin.Redeliver(ctx, "g", topology.RedeliverRequest{Topic: "t", Offset: 2})
	for name, err := range errs {
		if !errors.Is(err, topology.ErrUnavailable) {
			t.Errorf("%s: %v, want ErrUnavailable", name, err)
		}
	}
}

func TestSeekFindsTopicThatIsUnknownHere(t *testing.T) {
	r := newTestCluster(t)
	r.produceAll(r.topics.Create("t", 1), "v")
	m := r.brokers[1]
	r.set(func() { m.ignorant = true })
	if _, err := m.s.Admin.Seek(t.Context(), "g", topology.SeekRequest{Topic: "t", To: topology.SeekLatest}); err != nil {
		t.Error(err)
	}
}

const readPath = "/v1/topic/t/partitions/0/records?"
