package data_test

import (
	"strings"
	"testing"

	"github.com/skeinmq/skein/internal/data"
)

// P5, P6: a log that begins with a gap, none of it checkpointed yet (flush=interval), keeps what was acknowledged behind the gap when
// the process is killed in the middle of the first fill below it, and may be filled again.
func TestKilledInTheFirstFill(t *testing.T) {
	for _, known := range []bool{false, true} { // whether there is a checkpoint, of an empty log
		for step, done := 1, false; !done; step++ {
			r := newRig(t, func(cfg *data.Config) { cfg.Flush = data.FlushInterval })
			log := logID(1)
			if known {
				r.store.SetHighWatermark(log, 3)
				r.close()
				r.open()
			}
			r.mustPlace(log, 399, 3, "x", 1)
			r.mustPlace(log, 500, 4, "y", 5)
			fill := [][]byte{r.at(0, 1, "a", 5), r.at(5, 1, "b", 5), r.at(10, 2, "c", 5), r.at(30, 2, "d", 5)}
			r.fs.CrashAt(step)
			done = r.store.Fill(log, fill) == nil
			for _, when := range []string{"", " and again", " and once more"} {
				r.fs.Kill()
				r.open()
				got, missing := r.held(log)
				if filled := strings.HasPrefix(got, "0@1 5@1 10@2 30@2 "); !strings.HasSuffix(got, "399@3 500@4") || done && !filled {
					t.Errorf("known %v, killed in step %d%s: %s, missing %v", known, step, when, got, missing)
				}
				if info := r.store.Info(log); info.End != 505 || r.store.Report().Damaged > 0 || r.store.UncleanReboot() {
					t.Errorf("known %v, killed in step %d%s: %+v, %+v", known, step, when, info, r.store.Report())
				}
			}
			if err := r.store.Fill(log, fill); err != nil {
				t.Errorf("known %v, killed in step %d: fill again: %v", known, step, err)
			}
			if got, _ := r.held(log); got != "0@1 5@1 10@2 30@2 399@3 500@4" {
				t.Errorf("known %v, killed in step %d and filled again: %s", known, step, got)
			}
			r.close()
		}
	}
}
