package command

import (
	"testing"
	"time"

	"github.com/skeinmq/skein/internal/base/units"
	"pgregory.net/rapid"
)

// What is shown as a default or setting can be given back as a flag.
func TestShownValuesParse(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		d := time.Duration(rapid.Int64Range(0, int64(10_000*time.Hour)).Draw(t, "d")).Round(time.Millisecond)
		if got, err := units.ParseDuration(FormatDuration(d)); err != nil || got != d {
			t.Fatalf("%s is shown as %q, which is %s, %v", d, FormatDuration(d), got, err)
		}
		n := rapid.Int64Range(0, 1<<50).Draw(t, "n") << rapid.IntRange(0, 10).Draw(t, "shift")
		if got, err := units.ParseSize(units.FormatSize(n)); err != nil || got != n {
			t.Fatalf("%d is shown as %q, which is %d, %v", n, units.FormatSize(n), got, err)
		}
	})
}

func TestFormatBytes(t *testing.T) {
	for n, want := range map[int64]string{0: "0 B", 1023: "1023 B", 1024: "1.0 KiB", 150 << 10: "150 KiB", 1000 << 10: "1.0 MiB", 5 << 40: "5.0 TiB"} {
		if got := FormatBytes(n); got != want {
			t.Errorf("%d is written %q, want %q", n, got, want)
		}
	}
}
