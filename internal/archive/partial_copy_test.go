package archive

import (
	"sync/atomic"
	"testing"
	"time"

	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/data"
)

// repairingLogs is a leader whose local copy lacks some bytes of its log.
type repairingLogs struct {
	Logs
	missing atomic.Int64
}

func (r *repairingLogs) Info(log topology.LogID) data.LogInfo {
	info := r.Logs.Info(log)
	info.Bytes = max(0, info.Bytes-r.missing.Load())
	return info
}

// The records that repair copies are archived already, and must not count a second time.
func TestRepairExpiresNoObjects(t *testing.T) {
	inWorld(t, func(w *world) {
		w.settings.Local = Limits{Bytes: 60_000}
		w.settings.Retention = Limits{Bytes: 120_000}
		l := w.elect()
		for range 20 {
			w.produce(5, 1000)
			w.pass(2 * time.Second)
		}
		start, local := l.bounds()
		if start != 0 || local == 0 {
			t.Fatalf("logical start %d and local start %d, want only evictions", start, local)
		}
		l.stop()

		w.produce(1, 100) // too little for an upload
		logs := &repairingLogs{}
		logs.missing.Store(60_000)
		l = w.elect(func(cfg *Config) { logs.Logs, cfg.Logs = cfg.Logs, logs })
		w.pass(3 * time.Second)
		logs.missing.Store(0)
		w.pass(3 * time.Second)
		l.wantBounds(0, local)

		w.produce(30, 1000)
		w.pass(10 * time.Second)
		if start, _ := l.bounds(); start == 0 {
			t.Error("new records did not make the oldest objects expire")
		}
	})
}
