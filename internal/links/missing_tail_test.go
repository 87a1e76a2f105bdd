package links

import (
	"errors"
	"testing"
	"time"

	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/links/source"
	"github.com/skeinmq/skein/internal/producing/importing"
)

// uncopiedLog is a log that only other brokers store.
type uncopiedLog struct {
	memoryLog
	last time.Time
	err  error
}

func (l *uncopiedLog) LastAppend(topology.LogID) (time.Time, error) { return l.last, l.err }

// With an older time, a promotion would overlook a recent write to the source, and a compacted mirror would
// stop for having missed tombstones.
func TestNewLeaderTakesItsTimesFromTheWholeLog(t *testing.T) {
	log := &uncopiedLog{err: topology.ErrUnavailable}
	l, _ := idleLink(source.Link{})
	l.s.cfg.Importer, l.s.cfg.Led = importing.New(log), log
	l.s.cfg.Recoveries = func() []topology.Decision { return nil }
	if _, err := l.openMirror(following, 0); !errors.Is(err, topology.ErrUnavailable) {
		t.Errorf("while no broker can supply the last batch: %v, want ErrUnavailable", err)
	}

	log.last, log.err = time.Now(), nil
	m, err := l.openMirror(following, 0)
	if err != nil {
		t.Fatal(err)
	}
	if !m.foreign.Equal(log.last) || !m.caughtUp.Equal(log.last) {
		t.Errorf("last written at %v and caught up at %v, want %v", m.foreign, m.caughtUp, log.last)
	}
}
