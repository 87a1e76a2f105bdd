package localdb

import (
	"errors"
	"os"

	"github.com/skeinmq/skein/internal/data/vfs"
	"golang.org/x/sys/unix"
)

// overwriteInPlace keeps the preallocated space of new files in dir valid for more than one write.
func overwriteInPlace(dir string) error { return vfs.DisableCopyOnWrite(dir) }

// allocate takes space on disk for the first size bytes of f. With keepSize the file does not grow: the space is there for
// when it does. It reports false when the file system cannot do that.
func allocate(f *os.File, size int64, keepSize bool) (bool, error) {
	for {
		var err error
		if keepSize {
			err = unix.Fallocate(int(f.Fd()), unix.FALLOC_FL_KEEP_SIZE, 0, size)
		} else {
			err = vfs.Fallocate(int(f.Fd()), size)
		}
		switch {
		case errors.Is(err, unix.EINTR):
			continue
		case errors.Is(err, unix.EOPNOTSUPP), errors.Is(err, unix.ENOSYS):
			return false, nil
		default:
			return err == nil, err
		}
	}
}
