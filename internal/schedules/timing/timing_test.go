package timing

import (
	"errors"
	"flag"
	"os"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
)

var cases = flag.String("cases", "testdata/cronsim.txt", "an output of testdata/generate.py")

func mustParse(t *testing.T, expression, zone string) Timing {
	t.Helper()
	normal, err := Normalize(core.ScheduleTiming{Cron: expression, TimeZone: zone}, time.Unix(1e9, 0))
	if err != nil {
		t.Fatal(err)
	}
	parsed, err := Parse(normal)
	if err != nil {
		t.Fatal(err)
	}
	return parsed
}

func millis(t *testing.T, text string) int64 {
	t.Helper()
	parsed, err := time.Parse("2006-01-02T15:04Z07:00", text)
	if err != nil {
		t.Fatal(err)
	}
	return parsed.UnixMilli()
}

func TestNextRunsAgreeWithCronsim(t *testing.T) {
	text, err := os.ReadFile(*cases)
	if err != nil || len(text) == 0 {
		t.Fatalf("no cases: %v", err)
	}
	for line := range strings.Lines(string(text)) {
		parts := strings.Split(line, "|")
		timing := mustParse(t, parts[1], parts[0])
		zone := mustLoad(t, zones(), parts[0])
		var previous int64
		for i, field := range strings.Fields(parts[2]) {
			seconds, _ := strconv.ParseInt(field, 10, 64)
			if got := timing.After(0, max(previous, 1)); i > 0 && got != seconds*1000 {
				t.Errorf("%q in %s after %s: got %s, want %s", parts[1], zone,
					time.UnixMilli(previous).In(zone), time.UnixMilli(got).In(zone), time.Unix(seconds, 0).In(zone))
				break
			}
			previous = seconds * 1000
		}
	}
}

func TestNextRuns(t *testing.T) {
	for _, c := range []struct{ name, cron, zone, times string }{
		{"skipped hour", "30 2 * * *", "Europe/Berlin", "2024-03-30T02:30+01:00 2024-03-31T03:00+02:00 2024-04-01T02:30+02:00"},
		{"skipped and regular", "0 2,3 * * *", "Europe/Berlin", "2024-03-31T01:00+01:00 2024-03-31T03:00+02:00 2024-04-01T02:00+02:00"},
		{"repeated hour", "30 2 * * *", "Europe/Berlin", "2024-10-26T02:30+02:00 2024-10-27T02:30+02:00 2024-10-28T02:30+01:00"},
		{"set in the repeated hour", "30 2 * * *", "Europe/Berlin", "2024-10-27T02:10+01:00 2024-10-28T02:30+01:00"},
		{"hourly, repeated", "@hourly", "Europe/Berlin", "2024-10-27T01:00+02:00 2024-10-27T02:00+02:00 2024-10-27T02:00+01:00 2024-10-27T03:00+01:00"},
		{"hourly, skipped", "30 * * * *", "Europe/Berlin", "2024-03-31T01:30+01:00 2024-03-31T03:30+02:00"},
		{"skipped half hour", "15 2 * * *", "Australia/Lord_Howe", "2024-10-05T02:15+10:30 2024-10-06T02:30+11:00 2024-10-07T02:15+11:00"},
		{"repeated half hour", "45 1 * * *", "Australia/Lord_Howe", "2024-04-06T01:45+11:00 2024-04-07T01:45+11:00 2024-04-08T01:45+10:30"},
		{"skipped midnight", "@daily", "America/Santiago", "2024-09-07T00:00-04:00 2024-09-08T01:00-03:00 2024-09-09T00:00-03:00"},
		{"repeated midnight", "@daily", "America/Havana", "2024-11-02T00:00-04:00 2024-11-03T00:00-04:00 2024-11-04T00:00-05:00"},
		{"skipped day", "0 12 * * *", "Pacific/Apia", "2011-12-29T12:00-10:00 2011-12-31T00:00+14:00 2011-12-31T12:00+14:00"},
		{"end of a leap year", "0 12 * * *", "Europe/Berlin", "2040-12-30T12:00+01:00 2040-12-31T12:00+01:00 2041-01-01T12:00+01:00"},
		{"no leap day in 2100", "0 0 29 2 *", "", "2096-02-29T00:00Z 2104-02-29T00:00Z"},
		{"leap day on a Sunday", "0 0 29 2 */7", "", "2004-02-29T00:00Z 2032-02-29T00:00Z"},
		{"either day", "0 0 13 * fri", "", "2024-10-10T00:00Z 2024-10-11T00:00Z 2024-10-13T00:00Z"},
		{"7 is Sunday", " 0\t9  * * 7\n", " UTC ", "2024-10-10T00:00Z 2024-10-13T09:00Z 2024-10-20T09:00Z"},
		{"range to Sunday", "0 9 ? * Sat-SUN", "", "2024-10-10T00:00Z 2024-10-12T09:00Z 2024-10-13T09:00Z 2024-10-19T09:00Z"},
		{"step to Sunday", "0 9 * * 5/2", "", "2024-10-10T00:00Z 2024-10-11T09:00Z 2024-10-13T09:00Z 2024-10-18T09:00Z"},
		{"last day", "0 23 L * *", "Europe/Berlin", "2024-01-31T23:00+01:00 2024-02-29T23:00+01:00 2024-03-31T23:00+02:00 2024-04-30T23:00+02:00"},
		{"quoted", "'0 9 * * *'", "utc", "2024-10-10T00:00Z 2024-10-10T09:00Z"},
		{"shorthand", "@Weekly", "", "2024-10-10T00:00Z 2024-10-13T00:00Z"},
	} {
		timing := mustParse(t, c.cron, c.zone)
		times := strings.Fields(c.times)
		for i, want := range times[1:] {
			if got := timing.After(0, millis(t, times[i])); got != millis(t, want) {
				t.Errorf("%s: after %s got %s, want %s", c.name, times[i], time.UnixMilli(got).UTC(), want)
			}
		}
	}
}

func TestDailyJobRunsOnceEachDay(t *testing.T) {
	for _, name := range []string{"America/New_York", "America/Santiago", "America/Havana", "Australia/Lord_Howe", "Antarctica/Troll", "Africa/Casablanca"} {
		zone := mustLoad(t, zones(), name)
		for _, expression := range []string{"0 0 * * *", "30 0 * * *", "45 1 * * *", "0 2 * * *", "15 2 * * *", "30 23 * * *"} {
			timing := mustParse(t, expression, name)
			at := time.Date(2023, 12, 31, 23, 59, 0, 0, zone).UnixMilli()
			for day := 1; day <= 366; day++ {
				at = timing.After(0, at)
				if got := time.UnixMilli(at).In(zone); got.YearDay() != day {
					t.Fatalf("%q in %s: run %d is at %s", expression, name, day, got)
				}
			}
		}
	}
}

func TestLatestTickOfAnOutage(t *testing.T) {
	first := millis(t, "2020-01-01T00:00Z")
	for expression, want := range map[string]string{
		"* * * * *":       "2024-10-10T12:34Z",
		"*/20 0 * * *":    "2024-10-10T00:40Z",
		"0 0 1 1 *":       "2024-01-01T00:00Z",
		"0 0 */31 1 3":    "2020-01-01T00:00Z",
		"0,34 0,12 * * *": "2024-10-10T12:34Z",
	} {
		if got := mustParse(t, expression, "").Latest(first, millis(t, "2024-10-10T12:34Z")); got != millis(t, want) {
			t.Errorf("%q: got %s, want %s", expression, time.UnixMilli(got).UTC(), want)
		}
	}
}

func TestIntervalKeepsItsPhase(t *testing.T) {
	timing := Timing{every: 7000}
	first := timing.First(10_400)
	if latest, next := timing.Latest(first, 40_000), timing.After(first, 38_000); first != 17_000 || latest != 38_000 || next != 45_000 {
		t.Errorf("got %d, %d and %d", first, latest, next)
	}
}

func TestErrorsNameTheCause(t *testing.T) {
	const minute = topology.Duration(time.Minute)
	for timing, want := range map[core.ScheduleTiming]string{
		{}:                                           "set every",
		{Every: minute, Cron: "@daily"}:              "not both",
		{Every: minute, TimeZone: "UTC"}:             "only cron has one",
		{Every: minute / 61}:                         "from 1s",
		{Cron: "0 0 30 2 *"}:                         "never fires",
		{Cron: "0 0 31 apr,jun *"}:                   "never fires",
		{Cron: "0 0 3 * * *"}:                        "seconds and years are not supported",
		{Cron: "0 3 * *"}:                            "found 4",
		{Cron: "60 3 * * *"}:                         `the minute is "60"`,
		{Cron: "*/90 * * * *"}:                       `the minute is "*/90"`,
		{Cron: "*/0 * * * *"}:                        `the minute is "*/0"`,
		{Cron: "1,,2 * * * *"}:                       "the minute is",
		{Cron: "0 22-2 * * *"}:                       `the hour is "22-2"`,
		{Cron: "0 *-5 * * *"}:                        "the hour is",
		{Cron: "0 0 LW * *"}:                         "the day of the month is",
		{Cron: "0 0 1 0 *"}:                          "the month is",
		{Cron: "0 0 * * 8"}:                          "the day of the week is",
		{Cron: "0 0 * * mon#2"}:                      "the day of the week is",
		{Cron: "@reboot"}:                            "the shorthands are",
		{Cron: "@every 5m"}:                          "set every",
		{Cron: "TZ=UTC"}:                             "give the zone in timeZone",
		{Cron: "@daily", TimeZone: "Local"}:          "IANA name",
		{Cron: "@daily", TimeZone: "Europe/Nowhere"}: "IANA name",
		{Cron: "@daily", TimeZone: "../UTC"}:         "IANA name",
		{Cron: "* 2 8-14 3 */7", TimeZone: "America/New_York"}: "never fires",
	} {
		_, err := Normalize(timing, time.Unix(1.7e9, 0))
		if !errors.Is(err, topology.ErrInvalid) || !strings.Contains(err.Error(), want) {
			t.Errorf("%+v: got %v, want %q", timing, err, want)
		}
	}
}

func TestOtherDialectsGetAdvice(t *testing.T) {
	for expression, want := range map[string]string{
		"0 22-2 * * *":               "write 22-23,0-2",
		"0 0 * nov-feb *":            "write nov-12,1-feb",
		"0 0 * * fri-mon":            "write fri-6,0-mon",
		"0 22-4/2 * * *":             "list its values",
		"0 3 * * 1, 3":               "without spaces",
		"0 9 - 17 * * *":             "without spaces",
		"0 3 * * 1–5":                "U+2013",
		"0 3 * * * /usr/bin/backup":  `no command; use only "0 3 * * *"`,
		"0 3 * * 1 root cd / && run": `no command; use only "0 3 * * 1"`,
		"@daily backup.sh":           "no command",
		"15 4 * * * Asia/Tokyo":      `set timeZone to "Asia/Tokyo"`,
		"@daily utc":                 `set timeZone to "UTC"`,
		"0 0 3 * * ?":                `Quartz syntax, in which Sunday is 1; if so, write "0 3 * * *"`,
		"0 15 10 ? * 2-6 *":          `"15 10 * * MON-FRI"`,
		"0 15 10 ? * 2/2":            `"15 10 * * MON-SAT/2"`,
		"0 15 10 ? * 6#3":            "has no translation",
		"*/5 * * * * ?":              "seconds and years",
		"cron(0 3 * * ? *)":          `AWS syntax, in which Sunday is 1; if so, write "0 3 * * *"`,
		"cron(0 3 ? * 1,7 *)":        `"0 3 * * SUN,SAT"`,
		"cron(0 3 L * ? *)":          `"0 3 L * *"`,
		"cron(0 3 * * ? 2030)":       "seconds and years",
		"rate(5 minutes)":            "set every",
		"0 3 L * mon":                "must be *",
	} {
		_, err := Normalize(core.ScheduleTiming{Cron: expression}, time.Unix(1.7e9, 0))
		if !errors.Is(err, topology.ErrInvalid) || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: got %v, want %s", expression, err, want)
		}
	}
}
