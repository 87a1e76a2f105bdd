package data_test

import (
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/skeinmq/skein/internal/data"
	"github.com/skeinmq/skein/internal/data/vfs"
)

// slowDirs calls delay, if it is set, before each sync of a directory.
type slowDirs struct {
	vfs.FS
	delay func()
}

func (s *slowDirs) SyncDir(name string) error {
	if s.delay != nil {
		s.delay()
	}
	return s.FS.SyncDir(name)
}

func newSlowRig(t *testing.T) (*rig, *slowDirs) {
	disk := &slowDirs{}
	r := newRig(t, func(cfg *data.Config) {
		disk.FS = cfg.FS
		cfg.FS = disk
	})
	t.Cleanup(r.close)
	return r, disk
}

func TestCheckpointOverlapsSlowSyncs(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const syncTime = time.Second
		r, disk := newSlowRig(t)
		for i := range 60 {
			r.mustPlace(logID(i), 0, 1, "a", 1)
		}
		disk.delay = func() { time.Sleep(syncTime) }
		began := time.Now()
		if err := r.store.Checkpoint(); err != nil {
			t.Fatal(err)
		}
		if rounds := int(time.Since(began) / syncTime); rounds != 3 {
			t.Errorf("%d rounds of syncs, want one each for the logs, their topics and the root", rounds)
		}
	})
}

func TestFillOfATailDoesNotWaitForACheckpoint(t *testing.T) {
	r, disk := newSlowRig(t)
	log := logID(0)
	r.mustPlace(log, 0, 1, "a", 5)

	var running sync.WaitGroup
	defer running.Wait()
	held, release := make(chan struct{}), make(chan struct{})
	defer close(release)
	disk.delay = sync.OnceFunc(func() {
		close(held)
		<-release
	})
	running.Go(func() {
		if err := r.store.Checkpoint(); err != nil {
			t.Error(err)
		}
	})
	<-held

	filled := make(chan error, 1)
	running.Go(func() { filled <- r.store.Fill(log, [][]byte{r.at(5, 1, "b", 5)}) })
	select {
	case err := <-filled:
		if end := r.store.Info(log).End; err != nil || end != 10 {
			t.Errorf("the log ends at %d with error %v, want 10", end, err)
		}
	case <-time.After(time.Minute):
		t.Error("the fill waits for the checkpoint")
	}
}

// Each gap is filled twice, since two fills of one log must not run together.
func TestConcurrentFillsOverlapTheirSyncs(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const logs, syncTime = 20, time.Second
		r, disk := newSlowRig(t)
		for i := range logs {
			r.mustPlace(logID(i), 5, 2, "b", 5)
		}
		if err := r.store.Checkpoint(); err != nil {
			t.Fatal(err)
		}
		disk.delay = func() { time.Sleep(syncTime) }
		began := time.Now()
		var fills sync.WaitGroup
		fill := func(i int, batches ...[]byte) {
			if err := r.store.Fill(logID(i), batches); err != nil {
				t.Error(err)
			}
		}
		for i := range logs {
			fills.Go(func() { fill(i, r.at(0, 1, "a", 5)) })
			fills.Go(func() { fill(i, r.at(0, 1, "a", 5), r.at(10, 2, "c", 5)) })
		}
		fills.Wait()
		if rounds := int(time.Since(began) / syncTime); rounds > 2 {
			t.Errorf("%d rounds of syncs, want one for the first fills and one for the rest", rounds)
		}

		disk.delay = nil
		r.fs.Crash()
		r.open()
		for i := range logs {
			if got, missing := r.held(logID(i)); got != "0@1 5@2 10@2" || len(missing) > 0 {
				t.Errorf("log %d has %s and lacks %v", i, got, missing)
			}
		}
	})
}
