package localdb

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"

	"github.com/skeinmq/skein/internal/core/topology"
)

// Levels returns the feature levels of the directory.
func (id Identity) Levels() topology.FeatureLevels {
	return topology.FeatureLevels{
		Active: max(id.Level, topology.Level1), Required: topology.FeatureLevel(id.Schema), Supported: topology.LatestLevel,
	}
}

// RaiseLevels durably raises the active and required levels to at least those of to, and reports
// whether either changed.
func (db *DB) RaiseLevels(to topology.FeatureLevels) (raised bool, _ error) {
	db.identityMu.Lock()
	defer db.identityMu.Unlock()
	id := db.Identity()
	if have := id.Levels(); to.Active <= have.Active && to.Required <= have.Required {
		return false, nil
	}
	if to.Active > to.Required || to.Required > topology.LatestLevel {
		return false, fmt.Errorf("%w feature levels: active %d, required %d; this release supports up to %d",
			topology.ErrInvalid, to.Active, to.Required, topology.LatestLevel)
	}
	if err := db.enter(); err != nil {
		return false, err
	}
	defer db.leave()
	id.Level, id.Schema = max(id.Level, to.Active), max(id.Schema, int(to.Required))
	// The file goes first, because it is all that an older release checks.
	if err := db.raiseSchema(id.Schema); err != nil {
		return false, err
	}
	err := db.setIdentity(id)
	return err == nil, err
}

// raiseSchema atomically replaces the SCHEMA file unless it already names version.
func (db *DB) raiseSchema(version int) error {
	path, text := filepath.Join(db.dir, "SCHEMA"), fmt.Appendf(nil, schemaFormat, version)
	if have, err := os.ReadFile(path); err == nil && bytes.Equal(have, text) {
		return nil
	}
	if err := writeFile(path+".tmp", text); err != nil {
		return err
	}
	if err := os.Rename(path+".tmp", path); err != nil {
		return err
	}
	return syncDir(db.dir)
}
