package localdb

import (
	"encoding/binary"
	"errors"
	"hash/crc32"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/google/uuid"
	"github.com/skeinmq/skein/internal/base/crc32c"
)

// witness is the file that records the last durable transaction; see integrity.go. It holds one
// syncPoint and its CRC-32C, overwritten in place so that an update needs no free space.
type witness struct {
	path string
	file *os.File // nil until the first write
}

// syncPoint is the content of the witness, stored in big-endian field order.
type syncPoint struct {
	Database uuid.UUID
	Disk     uuid.UUID // recognizes a database that was rolled back to before its first summary
	Seq      uint64
}

// read returns false if the file is missing or corrupt. A power loss can cause either, and neither
// is evidence against the database.
func (w *witness) read() (p syncPoint, ok bool, err error) {
	b, err := os.ReadFile(w.path)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return p, false, err
	}
	n := binary.Size(p)
	if len(b) < n+crc32.Size || binary.BigEndian.Uint32(b[n:]) != crc32c.Checksum(b[:n]) {
		return p, false, nil
	}
	_, err = binary.Decode(b, binary.BigEndian, &p)
	return p, err == nil, err
}

// write stores p durably.
func (w *witness) write(p syncPoint) error {
	b, err := binary.Append(nil, binary.BigEndian, p)
	if err != nil {
		return err
	}
	if w.file == nil {
		if w.file, err = os.OpenFile(w.path, os.O_WRONLY|os.O_CREATE|syncWrites, 0o640); err != nil {
			return err
		}
		if err := syncDir(filepath.Dir(w.path)); err != nil {
			return err
		}
	}
	_, err = w.file.WriteAt(binary.BigEndian.AppendUint32(b, crc32c.Checksum(b)), 0)
	return err
}

// clear durably removes the witness of a previous database. It must precede the first write.
func (w *witness) clear() error {
	err := os.Remove(w.path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	return syncDir(filepath.Dir(w.path))
}

func (w *witness) close() {
	if w.file != nil {
		_ = w.file.Close() // every write was synchronous
	}
}
