package health

import (
	"errors"
	"os"

	"github.com/skeinmq/skein/internal/data/vfs"
)

// FileProbe returns a Config.Probe that overwrites and syncs one sector of a file. It shows the state
// of a disk that has no other work, such as that of a broker whose ranges have moved.
func FileProbe(fs vfs.FS, name string) func() error {
	sector := make([]byte, 512)
	return func() error {
		f, err := fs.Open(name, os.O_RDWR|os.O_CREATE)
		if err != nil {
			return err
		}
		err = f.WriteSync([][]byte{sector}, 0)
		return errors.Join(err, f.Close())
	}
}
