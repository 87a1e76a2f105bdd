package ownership

import (
	"context"
	"math/rand/v2"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/skeinmq/skein/internal/core/topology"
)

func addVote(s *Sequencer, id uint64) {
	s.Add(Persist{Puts: []KV{{[]byte{byte(id)}, nil}}}, Reply{ID: id, Resp: topology.Accepted{}})
}

func expectReplies(t *testing.T, s *Sequencer, want ...uint64) {
	t.Helper()
	var got []uint64
	for e, ok := s.Next(); ok; e, ok = s.Next() {
		got = append(got, e.(Reply).ID)
	}
	if !slices.Equal(got, want) {
		t.Fatalf("released the replies %v, want %v", got, want)
	}
}

func TestO5VotesShareASync(t *testing.T) {
	s := &Sequencer{}
	addVote(s, 1)
	s.StartWrite()
	s.Add(Reply{ID: 2, Resp: topology.Digest{}})
	addVote(s, 3)
	addVote(s, 4)
	expectReplies(t, s)
	if _, started := s.StartWrite(); started {
		t.Fatal("two writes run at once")
	}

	s.FinishWrite()
	expectReplies(t, s, 1, 2)
	if batch, _ := s.StartWrite(); len(batch.Puts) != 2 {
		t.Fatalf("the second write has %d votes, want 2", len(batch.Puts))
	}
	expectReplies(t, s)
	s.FinishWrite()
	expectReplies(t, s, 3, 4)
}

// hungLedger completes no write until responds is closed.
type hungLedger struct {
	*memory
	responds chan struct{}
}

func (l hungLedger) Update(sync bool, fn func(put func(key, value []byte), del func(key []byte))) error {
	<-l.responds
	return l.memory.Update(sync, fn)
}

// O5: while its disk hangs, a broker shows nothing that is not durable, but still acts as a witness.
func TestO5PersistWaitsForTheDisk(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ledger := hungLedger{&memory{rig: rig{kept: map[string][]byte{}}}, make(chan struct{})}
		r, err := New(RunnerConfig{
			Machine: Config{Self: 1, Disk: diskOf(1), Run: runOf(1), Start: 1, Size: 3, Epoch: 1, Rand: rand.New(rand.NewPCG(1, 2))},
			Ledger:  ledger, Peers: line{}, Replication: &logs{},
		})
		if err != nil {
			t.Fatal(err)
		}
		var running sync.WaitGroup
		t.Cleanup(running.Wait)
		running.Go(func() { _ = r.Run(t.Context()) })
		responds := func(req any) bool {
			ctx, cancel := context.WithTimeout(t.Context(), time.Second)
			defer cancel()
			_, err := r.Handle(ctx, 0, req)
			return err == nil
		}

		commit := topology.Commit{Decision: genesisOf(3)}
		if responds(commit) || len(r.Routes()) > 0 {
			t.Error("a decision is visible before it is durable")
		}
		if !responds(topology.AskUp{About: 2}) {
			t.Error("the disk blocks the ownership loop")
		}
		if waited := r.DiskWait(); waited != time.Second {
			t.Errorf("DiskWait = %v, want 1s", waited)
		}

		close(ledger.responds)
		if !responds(commit) || len(r.Routes()) != 3 || ledger.synced == 0 {
			t.Errorf("after the disk has responded: %d routes and %d syncs", len(r.Routes()), ledger.synced)
		}
	})
}
