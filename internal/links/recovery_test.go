package links

import (
	"testing"
	"time"

	"github.com/google/uuid"
	"github.com/skeinmq/skein/internal/core/topology"
)

func recoveryAt(ms int64) *topology.Decision {
	return &topology.Decision{Forced: true, Next: []topology.Generation{{Reason: topology.ReasonRecover, Timestamp: ms}}}
}

func TestStoredRecoveryWithoutAMarginDefersTheDefault(t *testing.T) {
	mirror := &topology.Topic{ID: uuid.New(), Created: time.UnixMilli(1000)}
	for decided, want := range map[int64]topology.Offset{999: 0, 1000: 1_000_000} {
		if got := deferredBy(recoveryAt(decided), mirror); got != want {
			t.Errorf("a recovery at %d defers %d offsets, want %d", decided, got, want)
		}
	}
}

func TestDeferredMarginIgnoresClocks(t *testing.T) {
	listed := &topology.Topic{ID: uuid.New(), Created: time.UnixMilli(2000)}
	unlisted := &topology.Topic{ID: uuid.New(), Created: time.UnixMilli(0)}
	d := recoveryAt(1000)
	d.Importing = []uuid.UUID{listed.ID}
	d.DeferredMargin = 7
	if a, b := deferredBy(d, listed), deferredBy(d, unlisted); a != 7 || b != 0 {
		t.Errorf("it defers %d and %d offsets, want 7 and 0", a, b)
	}
}
