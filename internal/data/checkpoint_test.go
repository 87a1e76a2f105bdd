package data_test

import (
	"errors"
	"strings"
	"syscall"
	"testing"

	"github.com/skeinmq/skein/internal/data"
	"github.com/skeinmq/skein/internal/data/memfs"
	"github.com/skeinmq/skein/internal/data/vfs"
)

type oldKernelFS struct{ vfs.FS }

func (oldKernelFS) CanSyncAll() bool { return false }

func TestLargeCheckpointReportsErrorsOnOldKernel(t *testing.T) {
	r := newRig(t, func(cfg *data.Config) { cfg.FS, cfg.Flush = oldKernelFS{cfg.FS}, data.FlushInterval })
	for i := range 300 {
		r.put(logID(i), "x", 1)
	}
	r.fs.Fail(func(op memfs.Op) error {
		if op.Kind == memfs.OpSync && strings.HasSuffix(op.Name, ".log") {
			return syscall.EIO
		}
		return nil
	})
	if err := r.store.Checkpoint(); !errors.Is(err, syscall.EIO) {
		t.Errorf("Checkpoint returned %v, want EIO", err)
	}
}
