package localdb

import (
	"bytes"
	"errors"
	"flag"
	"fmt"
	"io/fs"
	"maps"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/dgraph-io/badger/v4"
	"github.com/google/uuid"
	"github.com/skeinmq/skein/internal/base/integration"
)

var damageSamples = flag.Int("damage.samples", 2, "random positions per file in TestDamagedFiles")

func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// image holds the files of a database directory by relative path.
type image map[string][]byte

// capture reads dir as a kill would leave it, shortening long runs of trailing zeros.
func capture(t *testing.T, dir string) image {
	t.Helper()
	im := image{}
	must(t, fs.WalkDir(os.DirFS(dir), ".", func(name string, e fs.DirEntry, err error) error {
		if err != nil || e.IsDir() {
			return err
		}
		b, err := os.ReadFile(filepath.Join(dir, name))
		im[name] = b[:min(len(b), written(b)+8<<10)]
		return err
	}))
	return im
}

func written(b []byte) int { return len(bytes.TrimRight(b, "\x00")) }

// with returns a copy in which one file is replaced, or deleted if content is nil.
func (im image) with(name string, content []byte) image {
	im = maps.Clone(im)
	if im[name] = content; content == nil {
		delete(im, name)
	}
	return im
}

// restore replaces dir with the image and returns dir.
func (im image) restore(t *testing.T, dir string) string {
	t.Helper()
	must(t, os.RemoveAll(dir))
	must(t, os.MkdirAll(filepath.Join(dir, "kv"), 0o750))
	for name, b := range im {
		must(t, os.WriteFile(filepath.Join(dir, name), b, 0o600))
	}
	return dir
}

func walName(db *DB) string { return "kv/" + filepath.Base(db.walPath(db.wal.id)) }

// withTwoTables returns an open database with two tables and a log, each of which adds, overwrites
// and deletes keys.
func withTwoTables(t *testing.T) *DB {
	dir := t.TempDir()
	for run := 0; ; run++ {
		db := openDB(t, dir)
		for i := range 5 {
			promise(t, db, true, fmt.Sprintf("g/%d/%d", run, i), "with\x00zeros\x00\x00")
		}
		must(t, db.Update(true, func(put func(k, v []byte), del func(k []byte)) {
			put([]byte("g/run"), []byte{byte(run)})
			del(fmt.Appendf(nil, "g/%d/0", run-1))
		}))
		if run == 2 {
			return db
		}
		mustClose(t, db)
	}
}

// wantDamaged requires two consecutive opens to fail with the given cause.
func wantDamaged(t *testing.T, cfg Config, cause string) {
	t.Helper()
	for range 2 {
		db, err := Open(cfg)
		if err == nil {
			mustClose(t, db)
		}
		if !errors.Is(err, ErrDamaged) || !strings.Contains(err.Error(), cause) {
			t.Fatalf("Open returned %v, want ErrDamaged with %q", err, cause)
		}
	}
}

// corruptions returns damaged versions of a file by description; nil stands for a deleted file.
func corruptions(b []byte, random *rand.Rand) map[string][]byte {
	all := map[string][]byte{"deleted": nil, "emptied": {}}
	n := max(written(b), min(len(b), 1))
	positions := append(random.Perm(n)[:min(n, *damageSamples)], 0, n-9, n-3) // headers and footers
	for _, at := range positions {
		if at < 0 || at >= n {
			continue
		}
		flipped, bit := bytes.Clone(b), random.IntN(8)
		flipped[at] ^= 1 << bit
		all[fmt.Sprintf("bit %d of byte %d flipped", bit, at)] = flipped
		if at > 0 {
			all[fmt.Sprintf("truncated to %d bytes", at)] = b[:at]
		}
	}
	return all
}

// Damage to any one file ends in all data or in a refusal that repeats.
func TestDamagedFiles(t *testing.T) {
	integration.Test(t)
	db := withTwoTables(t)
	want, disk := dump(t, db), db.Identity().Disk
	killed := capture(t, db.dir)
	mustClose(t, db)
	for stop, im := range map[string]image{"kill": killed, "clean stop": capture(t, db.dir)} {
		t.Run(stop, func(t *testing.T) {
			t.Parallel()
			dir, random := t.TempDir(), rand.New(rand.NewPCG(1, 0))
			var intact, refused int
			for _, name := range slices.Sorted(maps.Keys(im)) {
				for how, content := range corruptions(im[name], random) {
					db, err := Open(Config{Dir: im.with(name, content).restore(t, dir)})
					if err == nil {
						intact++
						if got := dump(t, db); !maps.Equal(got, want) || db.Identity().Disk != disk {
							t.Errorf("%s %s: opened with %q, want %q", name, how, got, want)
						}
						mustClose(t, db)
						continue
					}
					refused++
					_, again := Open(Config{Dir: dir})
					for _, err := range []error{err, again} {
						named := errors.Is(err, ErrDamaged) || name == "SCHEMA" && errors.Is(err, ErrNewer)
						if !named || !strings.Contains(err.Error(), dir) {
							t.Fatalf("%s %s: Open returned %v", name, how, err)
						}
					}
				}
			}
			t.Logf("%d files: %d cases opened with all data, %d were refused", len(im), intact, refused)
		})
	}
}

func TestLostOlderTable(t *testing.T) {
	db := withTwoTables(t)
	im := capture(t, db.dir)
	manifest := im["kv/MANIFEST"]
	for _, damaged := range []image{
		im.with("kv/MANIFEST", manifest[:len(manifest)-1]),
		im.with("kv/000001.sst", im["kv/000002.sst"]),
	} {
		wantDamaged(t, Config{Dir: damaged.restore(t, t.TempDir())}, "entries are missing or stale")
	}
}

func TestReplacedDirectory(t *testing.T) {
	cfg := Config{Dir: filepath.Join(t.TempDir(), "db[0]"), Witness: filepath.Join(t.TempDir(), "witness")}
	run := func() image {
		db, err := Open(cfg)
		must(t, err)
		mustClose(t, db)
		return capture(t, cfg.Dir)
	}
	older, newer := run(), run()
	older.restore(t, cfg.Dir)
	wantDamaged(t, cfg, "rolled back")
	must(t, os.RemoveAll(filepath.Join(cfg.Dir, "kv")))
	wantDamaged(t, cfg, "rolled back")

	must(t, os.RemoveAll(cfg.Dir))
	run()
	newer.restore(t, cfg.Dir)
	wantDamaged(t, cfg, "not the database")

	must(t, os.RemoveAll(cfg.Dir))
	writeAsOlderRelease(t, cfg.Dir, string(identityKey), fmt.Sprintf(`{"disk":%q}`, uuid.New()))
	beforeUpgrade := capture(t, cfg.Dir)
	run()
	beforeUpgrade.restore(t, cfg.Dir)
	wantDamaged(t, cfg, "rolled back")
}

// writeAsOlderRelease stores a key without updating the summary or the witness.
func writeAsOlderRelease(t *testing.T, dir, key, value string) {
	t.Helper()
	b, err := badger.Open(badgerOptions(filepath.Join(dir, "kv"), badgerLog{}))
	must(t, err)
	must(t, b.Update(func(txn *badger.Txn) error { return txn.Set([]byte(key), []byte(value)) }))
	must(t, b.Close())
}

func TestAlternatingReleases(t *testing.T) {
	dir := t.TempDir()
	for i := range 3 {
		writeAsOlderRelease(t, dir, fmt.Sprint("old/", i), "v")
		im := capture(t, dir)
		short := im.with("kv/MANIFEST", im["kv/MANIFEST"][:len(im["kv/MANIFEST"])-1])
		wantDamaged(t, Config{Dir: short.restore(t, t.TempDir())}, "MANIFEST does not list table")

		db := openDB(t, dir)
		put(t, db, fmt.Sprint("new/", i), "v")
		if got := dump(t, db); len(got) != 2*(i+1) {
			t.Fatalf("round %d: database holds %q", i, got)
		}
		mustClose(t, db)
	}
}

func TestStaleSummaryIsDamageAboveTheFirstSchema(t *testing.T) {
	dir := t.TempDir()
	db := openDB(t, dir)
	_, err := db.RaiseLevels(db.Identity().Levels())
	must(t, err)
	mustClose(t, db)
	writeAsOlderRelease(t, dir, "stray", "v")
	wantDamaged(t, Config{Dir: dir}, "entries that are newer")
}

// Whichever unsynced sectors reach the disk, the database opens with a prefix of its updates that
// includes the synced ones.
func TestPowerCut(t *testing.T) {
	integration.Test(t)
	const sector = 512
	random := rand.New(rand.NewPCG(2, 0))
	db, dir := openDB(t, t.TempDir()), t.TempDir()
	for round := range 4 {
		var logs [][]byte
		var states []map[string]string
		for i := range 6 {
			promise(t, db, i == 0, fmt.Sprint("k/", random.IntN(8)), strings.Repeat("\xff", random.IntN(700)))
			b, err := os.ReadFile(db.walPath(db.wal.id))
			must(t, err)
			logs, states = append(logs, b), append(states, dump(t, db))
		}
		im := capture(t, db.dir)
		for range 10 {
			log := bytes.Clone(im[walName(db)])
			for at := 0; at < len(log); at += sector {
				if random.IntN(2) == 0 {
					copy(log[at:], logs[random.IntN(len(logs))][at:at+sector])
				}
			}
			again := openDB(t, im.with(walName(db), log).restore(t, dir))
			got := dump(t, again)
			if !slices.ContainsFunc(states, func(s map[string]string) bool { return maps.Equal(s, got) }) {
				t.Fatalf("round %d: recovered a state that did not exist since the last sync", round)
			}
			mustClose(t, again)
		}
	}
}

// The first transaction of a new log reaches the disk, but the unsynced tail of the old log does not.
func TestPowerCutDuringLogSwitch(t *testing.T) {
	db := withTwoTables(t)
	want, im := dump(t, db), capture(t, db.dir)
	for first := db.wal.id; db.wal.id == first; {
		must(t, db.Update(false, func(put func(k, v []byte), del func(k []byte)) {
			put(fmt.Append(nil, "added/", db.summary.Seq), make([]byte, 100<<10))
			put([]byte("g/run"), []byte("overwritten"))
			del([]byte("g/0/1"))
		}))
	}
	next, err := os.ReadFile(db.walPath(db.wal.id))
	must(t, err)
	dir := im.with(walName(db), next).restore(t, t.TempDir())
	for range 2 {
		again := openDB(t, dir)
		if got := dump(t, again); !maps.Equal(got, want) {
			t.Fatalf("recovered keys %q, want %q", slices.Sorted(maps.Keys(got)), want)
		}
		mustClose(t, again)
	}
}
