package diskspace_test

import (
	"bytes"
	"os"
	"path/filepath"
	"testing"

	"github.com/skeinmq/skein/internal/data/diskspace"
	"github.com/skeinmq/skein/internal/data/vfs"
)

// copyOnWriteFS reports a copy-on-write file system with some free space.
type copyOnWriteFS struct {
	vfs.OS
	free int64
}

func (f copyOnWriteFS) Space(string) (vfs.Space, error) {
	return vfs.Space{Free: f.free, Total: 1 << 30, CopyOnWrite: true}, nil
}

// A stored reserve may be one extent. It is allocated again, unless that could lose its space.
func TestStoredReserveIsReplacedOnlyWithAmpleSpace(t *testing.T) {
	const size = 2 << 20
	for free, wantKept := range map[int64]bool{1 << 29: false, 2 * size: true} {
		dir := t.TempDir()
		path := filepath.Join(dir, "reserve")
		stored := bytes.Repeat([]byte("x"), size/2)
		if err := os.WriteFile(path, stored, 0o600); err != nil {
			t.Fatal(err)
		}
		reserve, err := diskspace.Open(diskspace.Config{Dir: dir, FS: copyOnWriteFS{free: free}, Bytes: size})
		if err != nil {
			t.Fatal(err)
		}
		defer reserve.Close()
		got, err := os.ReadFile(path)
		if kept := bytes.Equal(got, stored); err != nil || len(got) != len(stored) || kept != wantKept {
			t.Errorf("with %d bytes free: the reserve has %d bytes, kept = %v, %v", free, len(got), kept, err)
		}
	}
}
