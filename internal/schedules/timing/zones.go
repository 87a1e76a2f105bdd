package timing

import (
	"archive/zip"
	"bytes"
	_ "embed"
	"fmt"
	"io/fs"
	"os"
	"regexp"
	"strings"
	"sync"
	"time"

	"github.com/skeinmq/skein/internal/core"
)

// builtInZones is IANA's database. Go's own copy is only as new as its major release.
// "bash testdata/check_zones.sh -update" replaces it.
//
//go:embed zoneinfo.zip
var builtInZones []byte

const (
	hostZoneDir    = "/usr/share/zoneinfo"
	unknownVersion = "unknown"
)

// zoneSyntax admits only IANA's spellings. Other paths may load on one broker and not on another.
var zoneSyntax = regexp.MustCompile(`^[A-Z][\w+-]*(?:/[A-Z][\w+-]*){0,2}$`)

// zoneSource is one copy of the database.
type zoneSource struct {
	files   fs.FS
	version string // such as "2026f"; later releases sort after it
}

func newZoneSource(files fs.FS) zoneSource {
	source := zoneSource{files: files, version: unknownVersion}
	f, err := files.Open("tzdata.zi")
	if err != nil {
		return source
	}
	defer f.Close()
	_, _ = fmt.Fscanf(f, "# version %20s", &source.version) // it stays unknown after an error
	return source
}

// openZoneSource opens a directory or a zip archive.
func openZoneSource(path string) (zoneSource, error) {
	info, err := os.Stat(path)
	if err != nil {
		return zoneSource{}, err
	}
	files := os.DirFS(path)
	if !info.IsDir() {
		files, err = zip.OpenReader(path) // stays open, because zones are loaded when first used
		if err != nil {
			return zoneSource{}, fmt.Errorf("open %s: %w", path, err)
		}
	}
	return newZoneSource(files), nil
}

// zoneDatabase takes each zone from the first source that has it. It is safe for concurrent use.
type zoneDatabase struct {
	sources   []zoneSource
	problem   error             // with the operator's source
	spellings map[string]string // IANA's names, by their lower-case form
	loaded    sync.Map          // *zone by name; the sources bound it
}

type zone struct {
	*time.Location
	version string // of its source
}

var zones = sync.OnceValue(func() *zoneDatabase {
	return newZoneDatabase(os.Getenv("ZONEINFO"), os.DirFS(hostZoneDir))
})

// newZoneDatabase prefers the operator's source, if there is one, and then the newer of the other two.
func newZoneDatabase(operatorPath string, hostFiles fs.FS) *zoneDatabase {
	archive, err := zip.NewReader(bytes.NewReader(builtInZones), int64(len(builtInZones)))
	if err != nil {
		panic("timing: the built-in time zones are no zip archive")
	}
	db := &zoneDatabase{spellings: map[string]string{}}
	for _, f := range archive.File {
		db.spellings[strings.ToLower(f.Name)] = f.Name
	}

	if operatorPath != "" {
		source, err := openZoneSource(operatorPath)
		db.problem = err
		if err == nil {
			db.sources = append(db.sources, source)
		}
	}
	builtIn := newZoneSource(archive)
	host := newZoneSource(hostFiles)
	if host.version != unknownVersion && host.version > builtIn.version {
		db.sources = append(db.sources, host, builtIn)
	} else {
		db.sources = append(db.sources, builtIn, host)
	}
	return db
}

// ZoneData returns the version of the preferred time zone data. The error says why the data in
// $ZONEINFO is not used.
func ZoneData() (version string, _ error) {
	db := zones()
	return db.sources[0].version, db.problem
}

// canonical corrects the case of a name, and spaces in place of underscores.
func (db *zoneDatabase) canonical(name string) string {
	folded := strings.ToLower(strings.Join(strings.Fields(name), "_"))
	spelling, ok := db.spellings[folded]
	if !ok {
		return name
	}
	return spelling
}

func (db *zoneDatabase) load(name string) (*zone, error) {
	cached, ok := db.loaded.Load(name)
	if ok {
		return cached.(*zone), nil
	}
	if !zoneSyntax.MatchString(name) {
		return nil, unknownZone(name)
	}
	for _, source := range db.sources {
		data, err := fs.ReadFile(source.files, name)
		if err != nil {
			continue
		}
		location, err := time.LoadLocationFromTZData(name, data)
		if err != nil {
			continue
		}
		z := &zone{location, source.version}
		db.loaded.Store(name, z)
		return z, nil
	}
	return nil, unknownZone(name)
}

func unknownZone(name string) error {
	return core.Invalid(`timeZone %.60q: must be the IANA name of a time zone, such as "Europe/Berlin" or "UTC", not an offset or an abbreviation`, name)
}
