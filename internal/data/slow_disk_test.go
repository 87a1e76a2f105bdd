package data_test

import (
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/data"
	"github.com/skeinmq/skein/internal/data/memfs"
)

// What a log has, and how far it may be read, is told and moved also while the disk hangs as the log gets its next file: polls and
// replication ask with locks held that all logs need.
func TestLogAccessWhileTheDiskHangs(t *testing.T) {
	r := newRig(t, func(c *data.Config) { c.Replicated = true })
	defer r.close()
	id := logID(0)
	r.put(id, "first", 200) // fills a segment
	hangs, goOn := make(chan struct{}), make(chan struct{})
	hang := sync.OnceFunc(func() { close(hangs) })
	r.fs.Fail(func(op memfs.Op) error {
		if op.Kind == memfs.OpCreate {
			hang()
			<-goOn
		}
		return nil
	})
	a := &data.Append{Log: id, Version: 1, Batch: r.batch("second", 1)}
	told := make(chan topology.Offset)
	var all sync.WaitGroup
	all.Go(func() { r.store.Commit([]*data.Append{a}) })
	<-hangs
	all.Go(func() {
		defer close(told)
		r.store.SetHighWatermark(id, 100)
		told <- r.store.Info(id).HighWatermark
	})
	select {
	case hw := <-told:
		if hw != 100 {
			t.Errorf("high watermark %d", hw)
		}
	case <-time.After(20 * time.Second):
		t.Error("it waits for the disk")
	}
	close(goOn)
	for range told { // what came late
	}
	all.Wait()
	if a.Err != nil || a.Base != 200 {
		t.Errorf("written at %d: %v", a.Base, a.Err)
	}
}

// Who reads what is old, from a disk that is slow to open files, holds up nobody who appends.
func TestAppendWhileAnOldFileIsOpened(t *testing.T) {
	fs := &hooked{}
	r := newRig(t, func(c *data.Config) { fs.FS, c.FS = c.FS, fs })
	id := logID(0)
	r.put(id, "old", 200) // fills a segment
	r.put(id, "new", 1)
	r.close()
	r.open()
	defer r.close()
	read := false
	fs.open = func(name string) {
		if read || !strings.HasSuffix(name, "/00000000000000000000.log") {
			return
		}
		read = true
		done := make(chan topology.Offset)
		go func() { done <- r.put(id, "newer", 1) }()
		select {
		case at := <-done:
			if at != 201 {
				t.Errorf("written at %d", at)
			}
		case <-time.After(20 * time.Second):
			t.Error("it waits for the reader")
		}
	}
	if res, _, err := r.store.Read(id, 0, 1000, nil); err != nil || len(res.Batches) != 1 {
		t.Errorf("%+v, %v", res, err)
	}
	if !read {
		t.Error("the file was open")
	}
}
