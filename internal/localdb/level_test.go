package localdb

import (
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"github.com/google/uuid"

	"github.com/skeinmq/skein/internal/core/topology"
)

func TestLowerLevelIsKeptUntilItIsRaised(t *testing.T) {
	base := topology.FeatureLevels{Active: topology.BaseLevel, Required: topology.BaseLevel, Supported: topology.LatestLevel}
	for _, c := range []struct {
		name, fields   string
		schema         int
		ignoredConfigs bool
	}{
		{"absent level", `"schema":1`, 1, true},
		{"level 3", `"schema":3,"level":3`, 3, true},
		{"level 4", `"schema":4,"level":4`, 4, false},
		{"interrupted upgrade", `"schema":8,"level":7`, 8, false},
	} {
		t.Run(c.name, func(t *testing.T) {
			dir := t.TempDir()
			writeAsOlderRelease(t, dir, string(identityKey), fmt.Sprintf(`{"disk":%q,"start":1,"ordinal":0,%s}`, uuid.New(), c.fields))
			wantSchema := func(version int) {
				t.Helper()
				text, err := os.ReadFile(filepath.Join(dir, "SCHEMA"))
				if want := fmt.Sprintf(schemaFormat, version); string(text) != want {
					t.Errorf("SCHEMA holds %q, %v; want %q", text, err, want)
				}
			}

			db := openDB(t, dir)
			if id := db.Identity(); id.Levels() != base || id.Schema != c.schema || id.IgnoredKafkaConfigs() != c.ignoredConfigs {
				t.Errorf("after opening: identity %+v with levels %+v", id, id.Levels())
			}
			wantSchema(c.schema)

			for _, want := range []bool{true, false} {
				if raised, err := db.RaiseLevels(topology.FeatureLevels{}); raised != want || err != nil {
					t.Errorf("RaiseLevels = %v, %v; want %v", raised, err, want)
				}
			}
			wantSchema(int(topology.BaseLevel))
			if id := openDB(t, crashed(t, db)).Identity(); id.Level != topology.BaseLevel || id.Schema != int(topology.BaseLevel) {
				t.Errorf("after a crash: identity %+v", id)
			}
		})
	}
}
