package localdb

import (
	"encoding/binary"
	"errors"
	"io"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/dgraph-io/badger/v4"
	"github.com/dgraph-io/badger/v4/pb"
	"github.com/skeinmq/skein/internal/base/crc32c"
	"google.golang.org/protobuf/proto"
)

// Badger's manifest is a log of the tables that were created and deleted:
//
//	header:8 | { length:4 | crc32c:4 | ManifestChangeSet }...
//
// Badger rewrites it only after one process has deleted 10,000 tables, and forgets the count at each
// start. Open therefore rewrites it, in the same way and through the same temporary file.
const (
	manifestHeaderBytes = 8
	manifestDraftName   = "MANIFEST-REWRITE"
	maxDeletedTables    = 2 * compactAlways // in the manifest, at a start
)

// readManifest returns an empty manifest if the database is new.
func (db *DB) readManifest() (badger.Manifest, error) {
	f, err := os.Open(filepath.Join(db.kv, badger.ManifestFilename))
	if errors.Is(err, fs.ErrNotExist) {
		return badger.Manifest{}, nil
	}
	if err != nil {
		return badger.Manifest{}, err
	}
	defer f.Close()
	opt := badgerOptions(db.kv, badgerLog{log: db.log})
	manifest, _, err := badger.ReplayManifestFile(f, opt.ExternalMagicVersion, opt)
	if err != nil {
		return badger.Manifest{}, db.damaged("read %s: %w", badger.ManifestFilename, err)
	}
	return manifest, nil
}

// trimManifest drops the deleted tables from the manifest if it lists many. Badger must not be open.
// If the new manifest cannot be written, as on a full disk, the old one stays in use.
func (db *DB) trimManifest(manifest badger.Manifest) error {
	if manifest.Deletions <= maxDeletedTables || db.checkFree(compactMargin) != nil {
		return nil
	}
	path, draft := filepath.Join(db.kv, badger.ManifestFilename), filepath.Join(db.kv, manifestDraftName)
	if err := writeManifest(draft, path, manifest.Tables); err != nil {
		db.log.Warn().Err(err).Msg("failed to rewrite the local database's manifest; will retry at the next start")
		_ = os.Remove(draft)
		return nil
	}
	if err := os.Rename(draft, path); err != nil {
		return err
	}
	return syncDir(db.kv) // a power loss must not bring back a manifest that lacks later tables
}

// writeManifest durably writes a manifest that lists the tables, with the header of the one at oldPath.
func writeManifest(path, oldPath string, tables map[uint64]badger.TableManifest) error {
	old, err := os.Open(oldPath)
	if err != nil {
		return err
	}
	defer old.Close()
	content := make([]byte, manifestHeaderBytes)
	if _, err := io.ReadFull(old, content); err != nil {
		return err
	}

	var set pb.ManifestChangeSet
	for id, t := range tables {
		set.Changes = append(set.Changes, &pb.ManifestChange{
			Op: pb.ManifestChange_CREATE, Id: id, Level: uint32(t.Level), KeyId: t.KeyID, Compression: uint32(t.Compression),
		})
	}
	changes, err := proto.Marshal(&set)
	if err != nil {
		return err
	}
	content = binary.BigEndian.AppendUint32(content, uint32(len(changes)))
	content = binary.BigEndian.AppendUint32(content, crc32c.Checksum(changes))
	content = append(content, changes...)

	f, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_TRUNC, 0o640)
	if err != nil {
		return err
	}
	_, err = f.Write(content)
	return errors.Join(err, f.Sync(), f.Close())
}
