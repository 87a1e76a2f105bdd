package diskspace_test

import (
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/data/diskspace"
	"github.com/skeinmq/skein/internal/data/memfs"
	"github.com/skeinmq/skein/internal/data/vfs"
)

// countingFS counts the checks at the disk.
type countingFS struct {
	*memfs.FS
	checks int
}

func (f *countingFS) Space(name string) (vfs.Space, error) {
	f.checks++
	return f.FS.Space(name)
}

// TestAmpleSpaceIsRarelyChecked: a disk with far more space than is kept back is not looked at for each write, but soon again, and for each
// once there is less.
func TestAmpleSpaceIsRarelyChecked(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		fs := &countingFS{FS: memfs.New(1, 1<<30)}
		reserve, err := diskspace.Open(diskspace.Config{Dir: "/data", FS: fs, Bytes: 16 << 20})
		if err != nil {
			t.Fatal(err)
		}
		defer reserve.Close()
		admit := func(n int64) (checks int, err error) {
			before := fs.checks
			err = reserve.Admit(n)
			return fs.checks - before, err
		}
		for _, c := range []struct {
			what   string
			n      int64
			after  time.Duration
			checks int
		}{
			{"at once", 1 << 20, 0, 0},
			{"many bytes", 200 << 20, 0, 1},
			{"then few", 100 << 20, 0, 0},
			{"and more", 100 << 20, 0, 1},
			{"a moment later", 1, time.Second, 1},
		} {
			time.Sleep(c.after)
			if checks, err := admit(c.n); checks != c.checks || err != nil {
				t.Errorf("%s: %d checks, %v", c.what, checks, err)
			}
		}
		time.Sleep(time.Second)
		fs.SetForeign(1<<30 - 40<<20)
		for range 3 {
			if checks, err := admit(1 << 20); checks != 1 || err != nil {
				t.Errorf("little space: %d checks, %v", checks, err)
			}
		}
		if _, err := admit(100 << 20); !errors.Is(err, topology.ErrDiskFull) {
			t.Errorf("more than there is: %v", err)
		}
	})
}
