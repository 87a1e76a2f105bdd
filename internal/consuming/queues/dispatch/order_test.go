package dispatch

import (
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/skeinmq/skein/internal/core/topology"
)

// Each leader has every third job of a backlog, and all workers use broker 0.
func TestReceivesFollowTheOldestBacklog(t *testing.T) {
	backlogs := backlogSet{byKey: map[Key]*backlog{}}
	leaders := []topology.Ordinal{0, 1, 2}
	next := []int64{0, 1, 2}
	for place := range int64(1200) {
		i := backlogs.firstLeader(Key{}, leaders)
		if job := next[i]; max(job-place, place-job) > 30 {
			t.Fatalf("job %d was delivered in place %d", job, place)
		}
		backlogs.observe(Key{}, leaders[i], next[i]*2*sameAge)
		next[i] += 3
	}
}

func TestReceivesStayLocalForJobsOfTheSameAge(t *testing.T) {
	backlogs := backlogSet{byKey: map[Key]*backlog{}}
	leaders := []topology.Ordinal{0, 1, 2}
	heads := []int64{sameAge, 0, sameAge / 2}
	backlogs.observe(Key{}, 0, heads[0])
	const receives = 100
	remote := 0
	for range receives {
		i := backlogs.firstLeader(Key{}, leaders)
		backlogs.observe(Key{}, leaders[i], heads[i])
		if i != 0 {
			remote++
		}
	}
	if remote > receives/sampleInterval {
		t.Errorf("%d receives went to another broker, want only the samples", remote)
	}
}

// The preferred leader may change in any rhythm without starving another.
func TestEveryLeaderGetsItsTurn(t *testing.T) {
	backlogs := backlogSet{byKey: map[Key]*backlog{}}
	leaders := []topology.Ordinal{0, 1, 2}
	rng := rand.New(rand.NewPCG(1, 2))
	lastTurn := make([]int, len(leaders))
	for receive := range 1000 {
		backlogs.observe(Key{}, leaders[rng.IntN(2)], rng.Int64N(100))
		lastTurn[backlogs.firstLeader(Key{}, leaders)] = receive
		if waited := receive - slices.Min(lastTurn); waited > sampleInterval*len(leaders) {
			t.Fatalf("a leader was passed over by %d receives", waited)
		}
	}
}
