package localdb

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"

	"github.com/skeinmq/skein/internal/core/topology"
)

// Levels returns the feature levels at which a broker runs on this directory. They are at least
// topology.BaseLevel, even while the directory stores lower ones and so still admits the release that
// wrote it.
func (id Identity) Levels() topology.FeatureLevels {
	return topology.FeatureLevels{
		Active:    max(id.Level, topology.BaseLevel),
		Required:  max(topology.FeatureLevel(id.Schema), topology.BaseLevel),
		Supported: topology.LatestLevel,
	}
}

// IgnoredKafkaConfigs reports whether the stored level is one at which topics stored the configs of
// topology.TopicConfig.StoredRules without applying them.
func (id Identity) IgnoredKafkaConfigs() bool { return id.Level < 4 }

// RaiseLevels durably raises the stored active and required levels to at least those of to and
// topology.BaseLevel, and reports whether either changed.
func (db *DB) RaiseLevels(to topology.FeatureLevels) (raised bool, _ error) {
	to.Active = max(to.Active, topology.BaseLevel)
	to.Required = max(to.Required, topology.BaseLevel)
	db.identityMu.Lock()
	defer db.identityMu.Unlock()
	id := db.Identity()
	if to.Active <= id.Level && int(to.Required) <= id.Schema {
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
