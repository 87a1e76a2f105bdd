package units

import (
	"errors"
	"io"
	"math"
	"math/rand/v2"
	"strings"
	"testing"
	"testing/iotest"
	"time"
)

func check[T comparable](t *testing.T, parse func(string) (T, error), valid map[string]T, invalid ...string) {
	t.Helper()
	for text, want := range valid {
		if got, err := parse(text); err != nil || got != want {
			t.Errorf("%q = %v, %v; want %v", text, got, err, want)
		}
	}
	for _, text := range invalid {
		if got, err := parse(text); err == nil {
			t.Errorf("%q = %v; want an error", text, got)
		}
	}
}

func TestParseSize(t *testing.T) {
	check(t, ParseSize, map[string]int64{
		"0": 0, "4096": 4096, "010": 10, "7b": 7, "64KiB": 64 << 10, "64k": 64 << 10, "1.5M": 3 << 19, "64mib": 64 << 20,
		"1Gi": 1 << 30, "1G": 1 << 30, "1GB": 1e9, "1.5GiB": 3 << 29, " 1 GiB ": 1 << 30, "2t": 2 << 40,
		"10 B": 10, "10 bytes": 10, "1.5\u00a0GiB": 3 << 29, "4.1MB": 4_100_000, ".5k": 512, "1.k": 1024, "9223372036854775807": math.MaxInt64,
	}, "", "k", "-1", "+1", "1.2.3", "10XB", "1e3", "0x10", "1,5G", "9223372036854775808", "8388608TiB")
}

func TestParseDuration(t *testing.T) {
	check(t, ParseDuration, map[string]time.Duration{
		"0": 0, "500us": 500 * time.Microsecond, "1h30m": 90 * time.Minute, "7d": 7 * day, "2w": 14 * day, " 1s ": time.Second,
		"1.5d": 36 * time.Hour, "1w1d1h": 193 * time.Hour, "-1d12h": -36 * time.Hour, "+5s": 5 * time.Second,
	}, "", "-", "7", "d", "1x", "1M", "--1h", "-+1h", "1h2d", "1d-2h", "1d1d", "999999w", "106751d24h", "NaNd")
	check(t, ParseDurationOrMillis, map[string]time.Duration{"500": 500 * time.Millisecond, "1d": day},
		"1.5", "9223372036854775807", "-9223372036854775807")
}

func TestAbbreviate(t *testing.T) {
	parse := func(s string) (time.Duration, error) { return ParseDuration(Abbreviate(s)) }
	check(t, parse, map[string]time.Duration{
		"5 minutes": 5 * time.Minute, "5min": 5 * time.Minute, "5\u00a0m": 5 * time.Minute, "1 Hour, 30 mins": 90 * time.Minute,
		"1h 30m": 90 * time.Minute, "1 week and 1.5 days": 204 * time.Hour, "500 ms": 500 * time.Millisecond, "2h": 2 * time.Hour,
	}, "1 month", "1 M", "1 year", "1,5 hours", "1 000 ms", "1 hour 30", "minutes", "5 minutes ago")
}

func TestFormatRoundTrips(t *testing.T) {
	rng := rand.New(rand.NewPCG(1, 2))
	for range 1000 {
		n := rng.Int64() << rng.IntN(50) & math.MaxInt64
		check(t, ParseSize, map[string]int64{FormatSize(n): n})
		for _, unit := range []time.Duration{1, time.Minute, day} {
			d := time.Duration(rng.Uint64()).Truncate(unit)
			check(t, ParseDuration, map[string]time.Duration{FormatDuration(d): d, FormatDays(d): d})
		}
	}
	for _, text := range []string{"0", "500us", "25s", "10m", "1h", "1h30m", "36h", "7d"} {
		if d, _ := ParseDuration(text); FormatDuration(d) != text {
			t.Errorf("%s is formatted as %s", text, FormatDuration(d))
		}
	}
}

func TestParseTime(t *testing.T) {
	now := time.Date(2026, 3, 1, 8, 15, 0, 0, time.UTC)
	valid := map[string]string{"2026-03-01": "2026-02-28T23:00:00Z", "2026-03-01T08:00:00.5Z": "2026-03-01T08:00:00.5Z"}
	for _, text := range []string{
		"2026-03-01T10:00:00+02:00", "2026-03-01t08:00:00z", "2026-03-01 09:00", "2026-03-01T09:00:00", "2026-03-01T08:00Z",
		"2026-03-01 08:00:00+00", "2026-03-01 03:00:00 -0500", "1772352000000", "@1772352000000", "15m", "-15m",
		"2026-03-01 08:00 UTC", "2026-03-01\u00a008:00:00 utc\n", "2026-03-01 08:00:00 +0000 UTC", "2026-03-01T08:00GMT",
		"2026-03-01 08:00:00 UTC (5m 3s ago)", "15m 0s ago", "15 minutes ago",
	} {
		valid[text] = "2026-03-01T08:00:00Z"
	}
	check(t, func(s string) (string, error) {
		at, err := ParseTimeOrAgo(s, time.FixedZone("", 3600), now)
		return at.UTC().Format(time.RFC3339Nano), err
	}, valid, "", "@x", "tomorrow", "2026-13-01", "01/02/2026", "1e9", "+15m",
		"in 15m", "15 ago", "2026-03-01 08:00 CET", "2026-03-01 08:00 UTC+2", "2026-03-01 08:00+02:00 UTC", "2026-03-01 8 UTC")
	if _, err := ParseTime("15m", time.UTC); err == nil {
		t.Error("ParseTime accepted a relative time")
	}
}

func TestTimeWarning(t *testing.T) {
	for text, want := range map[string]string{
		"0": "", "1767225600000": "", "1970-01-02": "", "15m": "",
		"@1767225600":      "it looks like seconds (2026-01-01T00:00:00Z)",
		"1767225600000000": "it looks like microseconds (2026-01-01T00:00:00Z)",
		"20300101":         "write a date as 2030-01-01",
		"50":               "50 is read as milliseconds since the epoch, which is 1970-01-01T00:00:00Z",
	} {
		if got := TimeWarning(text); !strings.HasSuffix(got, want) || want == "" && got != "" {
			t.Errorf("TimeWarning(%q) = %q, want suffix %q", text, got, want)
		}
	}
}

func TestParseEnum(t *testing.T) {
	check(t, func(s string) (string, error) { return ParseEnum(s, Earliest, "info", "warn", "start") }, map[string]string{
		"INFO": "info", "Warning": "warn", "startFromEarliest": Earliest, "START_FROM_EARLIEST": Earliest, "start": "start",
	}, "", "-", "end", "inf")
	check(t, ParseBool, map[string]bool{"True": true, "yes": true, "0": false, "OFF": false}, "", "-1", "maybe")
}

func TestText(t *testing.T) {
	const bomUTF8, bomUTF16LE, bomUTF16BE = "\xef\xbb\xbf", "\xff\xfe", "\xfe\xff"
	valid := map[string]string{
		"": "", "a": "a", "\xff": "\xff", "\xef\xbb": "\xef\xbb", bomUTF8: "", bomUTF16LE: "", bomUTF8 + "a\xe9": "a\xe9",
		"a" + bomUTF8: "a" + bomUTF8, bomUTF16LE + "a\x00\xe9\x00": "aé", bomUTF16BE + "\xd8\x3d\xde\x00": "😀",
	}
	check(t, func(s string) (string, error) {
		b, err := DecodeText([]byte(s))
		return string(b), err
	}, valid)
	check(t, func(s string) (string, error) {
		b, err := io.ReadAll(NewTextReader(iotest.OneByteReader(strings.NewReader(s))))
		return string(b), err
	}, valid)
	if _, err := io.ReadAll(NewTextReader(iotest.TimeoutReader(strings.NewReader("\xef")))); !errors.Is(err, iotest.ErrTimeout) {
		t.Errorf("a read error inside the byte order mark became %v", err)
	}
}

func FuzzParse(f *testing.F) {
	for _, s := range []string{"64MiB", "7d", "1d12h", "500us", "-1"} {
		f.Add(s)
	}
	f.Fuzz(func(t *testing.T, s string) {
		if n, err := ParseSize(s); err == nil {
			check(t, ParseSize, map[string]int64{FormatSize(n): n})
		}
		if d, err := ParseDuration(s); err == nil {
			check(t, ParseDuration, map[string]time.Duration{FormatDuration(d): d})
		}
	})
}

func TestThousands(t *testing.T) {
	for n, want := range map[int]string{0: "0", 999: "999", 1000: "1,000", -123: "-123", -123456: "-123,456", 1234567: "1,234,567"} {
		if got := Thousands(n); got != want {
			t.Errorf("Thousands(%d) = %s, want %s", n, got, want)
		}
	}
}
