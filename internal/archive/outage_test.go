package archive

import (
	"testing"
	"time"

	"github.com/skeinmq/skein/internal/archive/objectstore/storetest"
)

func cleanRarely(c *Config) { c.CleanInterval = 5 * time.Minute }

func (l *leader) wantTrouble(want bool, when string) {
	l.t.Helper()
	if troubles := l.Troubles(); (len(troubles) > 0) != want {
		l.t.Fatalf("%s, the troubles are %v", when, troubles)
	}
}

// The upload has taken effect, so the log needs no further one that could succeed.
func TestTroubleEndsWithoutAnotherUpload(t *testing.T) {
	inWorld(t, func(w *world) {
		w.settings.Local = Limits{}
		l := w.elect(cleanRarely)
		w.produce(1, 100)
		w.pass(settle)
		w.store.SetFaults(func(op storetest.Op, _ string) storetest.Fault {
			if op == storetest.OpPut {
				return storetest.LoseResponse
			}
			return storetest.Fail
		})
		w.produce(5, 1000)
		w.pass(time.Minute)
		l.wantTrouble(true, "during the outage")
		w.store.SetFaults(nil)
		w.pass(maxRetryDelay + 3*stepInterval)
		l.wantTrouble(false, "after the outage")
	})
}

func TestDeletionsAreATroubleFromTheirSecondFailure(t *testing.T) {
	inWorld(t, func(w *world) {
		l := w.elect(cleanRarely)
		w.produce(5, 1000)
		w.pass(settle)
		if err := l.deleteRecords(w.end); err != nil {
			t.Fatal(err)
		}
		w.fail(storetest.OpDelete, storetest.Fail)
		w.pass(7 * time.Minute)
		if n := w.store.Requests(storetest.OpDelete); n != 1 {
			t.Fatalf("%d deletions", n)
		}
		l.wantTrouble(false, "after one failure")
		for range 5 {
			w.produce(5, 1000)
			w.pass(time.Minute)
		}
		l.wantTrouble(true, "after two failures, with uploads between them")
		w.store.SetFaults(nil)
		w.pass(5 * time.Minute)
		l.wantTrouble(false, "after a deletion")
	})
}
