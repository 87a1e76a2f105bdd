package wait

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/rs/zerolog"
)

func TestStreakWarnsOfLastingFailures(t *testing.T) {
	for interval, want := range map[time.Duration]int{time.Second: 3, 5 * time.Second: 3, 20 * time.Second: 0} {
		synctest.Test(t, func(t *testing.T) {
			var s Streak
			warnings := 0
			for range 100 * time.Second / interval {
				if s.Fail() == zerolog.WarnLevel {
					warnings++
				}
				time.Sleep(interval)
			}
			if warnings != want {
				t.Errorf("a failure every %v for 100 s gave %d warnings, want %d", interval, warnings, want)
			}
		})
	}
}
