package localdb

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"

	"github.com/google/uuid"
	"github.com/skeinmq/skein/internal/core/topology"
)

// schema is the format version of a new directory. RaiseLevels raises it to the required feature
// level, which older releases refuse to open. Open never raises it, so a broker that was started by
// mistake and has written nothing can be rolled back.
const schema = 1

const schemaFormat = "skein local database, schema %d\n"

// checkSchema refuses a folder of a newer layout, before anything in it is touched, and marks a new one.
func checkSchema(dir string) error {
	path := filepath.Join(dir, "SCHEMA")
	text, err := os.ReadFile(path)
	if errors.Is(err, fs.ErrNotExist) || err == nil && len(text) == 0 {
		return writeFile(path, fmt.Appendf(nil, schemaFormat, schema))
	}
	if err != nil {
		return err
	}
	var found int
	if _, err := fmt.Sscanf(string(text), schemaFormat, &found); err != nil {
		return fmt.Errorf("%w: %s has invalid content %q", ErrDamaged, path, text[:min(len(text), 60)])
	}
	if found > int(topology.LatestLevel) {
		return fmt.Errorf("%w: %s has schema %d, but this version supports up to %d; start the newer version, "+
			"or delete that file if no newer version has used this directory", ErrNewer, path, found, topology.LatestLevel)
	}
	return nil
}

// writeFile writes a small file durably.
func writeFile(path string, text []byte) error {
	f, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_TRUNC, 0o640)
	if err != nil {
		return err
	}
	_, err = f.Write(text)
	if err := errors.Join(err, f.Sync(), f.Close()); err != nil {
		_ = os.Remove(path)
		return diskFull(err, "write "+path)
	}
	return syncDir(filepath.Dir(path))
}

var identityKey = []byte("m/identity")

// begin reads or makes the identity, counts the start, and makes both durable.
func (db *DB) begin(ordinal topology.Ordinal) error {
	text, err := db.get(identityKey)
	if err != nil {
		return err
	}
	id := Identity{Ordinal: ordinal, Schema: schema}
	if text == nil {
		id.Disk = uuid.New()
	} else if err := json.Unmarshal(text, &id); err != nil {
		return fmt.Errorf("%w: identity %q: %w", ErrDamaged, text, err)
	}
	if id.Schema > int(topology.LatestLevel) { // the SCHEMA file was deleted
		return fmt.Errorf("%w: %s has schema %d; start the newer version", ErrNewer, db.dir, id.Schema)
	}
	if id.Ordinal != ordinal {
		return fmt.Errorf("%w: %s belongs to ordinal %d, but this broker is %d; use a separate data directory", ErrOtherOrdinal, db.dir, id.Ordinal, ordinal)
	}
	if err := db.raiseSchema(id.Schema); err != nil { // in case the file was lost
		return err
	}
	id.Start++
	id.Since = cmp.Or(id.Since, id.Start)
	return db.setIdentity(id)
}

// Identity is that of this open database.
func (db *DB) Identity() Identity { return *db.identity.Load() }

// RenewDisk gives the folder a new disk id, durably, and returns it: to those who know the old one, this counts as a
// replica that has lost its disk (P5).
func (db *DB) RenewDisk() (uuid.UUID, error) {
	if err := db.enter(); err != nil {
		return uuid.Nil, err
	}
	defer db.leave()
	db.identityMu.Lock()
	defer db.identityMu.Unlock()
	id := db.Identity()
	id.Disk, id.Former = uuid.New(), append(slices.Clip(id.Former), id.Disk)
	if err := db.setIdentity(id); err != nil {
		return uuid.Nil, fmt.Errorf("local database: renew disk id: %w", err)
	}
	return id.Disk, nil
}

func (db *DB) setIdentity(id Identity) error {
	text, err := json.Marshal(id)
	if err != nil {
		return err
	}
	if err := db.update(true, &batch{ops: []op{{key: identityKey, value: text}}}); err != nil {
		return err
	}
	db.identity.Store(&id)
	return nil
}
