package timing

import (
	"io/fs"
	"os"
	"testing"
	"testing/fstest"
	"time"

	"github.com/skeinmq/skein/internal/core"
)

func mustLoad(t *testing.T, db *zoneDatabase, name string) *time.Location {
	t.Helper()
	z, err := db.load(name)
	if err != nil {
		t.Fatal(err)
	}
	return z.Location
}

func TestNewestZoneDataIsUsed(t *testing.T) {
	const name = "America/Vancouver"
	tokyo, err := fs.ReadFile(newZoneDatabase("", fstest.MapFS{}).sources[0].files, "Asia/Tokyo")
	if err != nil {
		t.Fatal(err)
	}
	moved := func(header string) fs.FS {
		return fstest.MapFS{name: {Data: tokyo}, "tzdata.zi": {Data: []byte(header)}}
	}
	supplied := t.TempDir()
	err = os.CopyFS(supplied, moved("# version 2020a\n"))
	if err != nil {
		t.Fatal(err)
	}

	for _, c := range []struct {
		what, operator string
		host           fs.FS
		offset         string
		hasProblem     bool
	}{
		{"no host files", "", fstest.MapFS{}, "-07", false},
		{"an older host", "", moved("# version 2025b\n"), "-07", false},
		{"a host without a version", "", moved(""), "-07", false},
		{"a newer host", "", moved("# version 2099a\n"), "+09", false},
		{"the operator's directory", supplied, fstest.MapFS{}, "+09", false},
		{"the operator's archive", "zoneinfo.zip", moved("# version 2099a\n"), "-07", false},
		{"a mistyped path", supplied + "x", fstest.MapFS{}, "-07", true},
	} {
		db := newZoneDatabase(c.operator, c.host)
		offset := time.Date(2027, 1, 1, 9, 0, 0, 0, mustLoad(t, db, name)).Format("-07")
		if offset != c.offset || (db.problem != nil) != c.hasProblem {
			t.Errorf("%s: got %s and %v, want %s", c.what, offset, db.problem, c.offset)
		}
		mustLoad(t, db, "Europe/Berlin") // only the built-in source has it
	}
}

func TestZonesAreStoredAsIANASpellsThem(t *testing.T) {
	for typed, want := range map[string]string{
		"utc": "UTC", "EUROPE/BERLIN": "Europe/Berlin", " america/new york": "America/New_York", "'Asia/Tokyo'": "Asia/Tokyo",
	} {
		got, err := Normalize(core.ScheduleTiming{Cron: "@daily", TimeZone: typed}, time.Unix(1.7e9, 0))
		if err != nil || got.TimeZone != want {
			t.Errorf("%q: got %q, %v", typed, got.TimeZone, err)
		}
	}
}

func TestRealign(t *testing.T) {
	for _, c := range []struct{ what, cron, fired, now, next, want string }{
		{"unchanged", "0 9 * * *", "01T09:00", "01T12:00", "02T09:00", "02T09:00"},
		{"unchanged and overdue", "* * * * *", "01T09:00", "01T12:00", "01T09:01", "01T09:01"},
		{"earlier", "0 9 * * *", "01T10:00", "01T12:00", "02T10:00", "02T09:00"},
		{"earlier, and due by now", "0 9 * * *", "01T10:00", "02T09:30", "02T10:00", "02T09:00"},
		{"earlier, from another tick", "0 9,10 * * *", "01T11:00", "01T12:00", "02T10:00", "02T09:00"},
		{"later", "0 9 * * *", "01T08:00", "01T12:00", "02T08:00", "02T09:00"},
		{"later, just after a run", "0 9 * * *", "01T08:00", "01T08:30", "02T08:00", "02T09:00"},
	} {
		at := func(text string) int64 { return millis(t, "2024-01-"+text+"Z") }
		got := mustParse(t, c.cron, "").Realign(at(c.next), at(c.fired), at(c.now))
		if got != at(c.want) {
			t.Errorf("%s: got %s, want %s", c.what, time.UnixMilli(got).UTC(), c.want)
		}
	}
}
