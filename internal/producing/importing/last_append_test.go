package importing

import (
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/skeinmq/skein/internal/core/recordbatch"
	"github.com/skeinmq/skein/internal/core/topology"
)

// inheritedLog is a log whose last batch only other brokers have.
type inheritedLog struct {
	placedLog
	last time.Time
	err  error
}

func (l *inheritedLog) LastAppend(topology.LogID) (time.Time, error) { return l.last, l.err }

// Searches and retention take a batch for at least as recent as those before it.
func TestAppendTimesAscendAfterAMissingTail(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		anHourAgo := time.Now().Add(-time.Hour)
		for want, log := range map[time.Time]*inheritedLog{
			anHourAgo:  {last: anHourAgo},
			time.Now(): {err: topology.ErrUnavailable},
		} {
			p, err := New(log).Open(topology.Topic{Partitions: 1}, 0)
			if err := errors.Join(err, p.SkipTo(5)); err != nil {
				t.Fatal(err)
			}
			p.bufferHole()
			if h, _ := recordbatch.ParseHeader(p.buf); h.AppendTime() != want.UnixMilli() {
				t.Errorf("the next batch has the time %d, want %d", h.AppendTime(), want.UnixMilli())
			}
			if last, err := p.LastAppend(); !last.Equal(log.last) || !errors.Is(err, log.err) {
				t.Errorf("LastAppend = %v, %v, want %v, %v", last, err, log.last, log.err)
			}
		}
	})
}
