package data_test

import (
	"os"
	"strings"
	"syscall"
	"testing"

	"github.com/skeinmq/skein/internal/data"
	"github.com/skeinmq/skein/internal/data/memfs"
	"github.com/skeinmq/skein/internal/data/vfs"
)

// hooked is a file system that tells before a file takes the place of another one, and before one is opened.
type hooked struct {
	vfs.FS
	rename, open func(name string)
}

func (f *hooked) Rename(from, to string) error {
	if f.rename != nil {
		f.rename(to)
	}
	return f.FS.Rename(from, to)
}

func (f *hooked) Open(name string, flag int) (vfs.File, error) {
	if f.open != nil && flag&os.O_CREATE == 0 {
		f.open(name)
	}
	return f.FS.Open(name, flag)
}

// F21, P7: a segment that cannot be flushed gets a new file. Somebody who reads while that takes its place does not bring the old
// one back, into which all that follows would be written: it would be gone with it.
func TestReadWhileASegmentGetsANewFile(t *testing.T) {
	fs := &hooked{}
	r := newRig(t, func(c *data.Config) { fs.FS, c.FS = c.FS, fs })
	id := logID(0)
	r.put(id, "one", 1)
	r.fs.Fail(func(op memfs.Op) error {
		if op.Kind == memfs.OpSync && strings.HasSuffix(op.Name, ".log") { // the new one has another name
			return syscall.EIO
		}
		return nil
	})
	read := 0
	fs.rename = func(string) {
		if res, _, err := r.store.Read(id, 0, 1000, nil); err != nil || len(res.Batches) != 1 {
			t.Errorf("%+v, %v", res, err)
		}
		read++
	}
	_ = r.store.Checkpoint() // which finds that out
	for range 10 {
		if r.store.Repair() {
			break
		}
	}
	if read != 1 {
		t.Fatalf("%d files took the place of others", read)
	}
	r.fs.Fail(nil)
	r.put(id, "two", 1)
	if err := r.store.Checkpoint(); err != nil {
		t.Fatal(err)
	}
	r.fs.Crash()
	r.open()
	defer r.close()
	if got, damaged := readAll(t, r.store, id); len(got) != 2 || len(damaged) > 0 {
		t.Errorf("after a crash there are %v, damaged %v", got, damaged)
	}
}
