package links

import (
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/links/source"
	"github.com/twmb/franz-go/pkg/kmsg"
)

type threeBrokers struct{ Cluster }

func (threeBrokers) Live() []topology.Ordinal { return []topology.Ordinal{0, 1, 2} }

// Each response has the records of four mirrors, or one batch if they are blocked. None can be imported.
func TestBlockedMirrorsAreQuiet(t *testing.T) {
	for _, partitions := range []topology.Partition{1, 4, 400} {
		synctest.Test(t, func(t *testing.T) {
			l, _ := idleLink(source.Link{})
			l.s.cfg.Cluster = threeBrokers{}
			for p := range partitions {
				m := &mirror{topic: following, index: p}
				l.mirrors[m.log()] = m
			}
			records := make([]byte, fetchBytes/4)
			fetchFor := func(d time.Duration) (received int) {
				for end := time.Now().Add(d); time.Now().Before(end); time.Sleep(retryDelay / 4) {
					fetches, _ := l.claimFetches(0)
					slices.SortStableFunc(fetches, func(a, b *fetch) int { return a.m.blockedSince.Compare(b.m.blockedSince) })
					for i, f := range fetches {
						f.response = &kmsg.FetchResponseTopicPartition{HighWatermark: 100, LastStableOffset: 100}
						fits := i < 4 && !f.blocked
						if i == 0 || fits {
							f.response.RecordBatches = records
							f.err = topology.ErrDiskFull
							received += len(records)
						}
					}
					l.finish(fetches, fetchBytes, 0)
				}
				return received
			}
			fetchFor(time.Minute)
			const seconds = 300
			rate := 3 * fetchFor(seconds*time.Second) / seconds
			if rate == 0 || rate >= 2_000_000 {
				t.Errorf("with %d partitions, three brokers fetch %d bytes a second", partitions, rate)
			}
			for _, m := range l.mirrors {
				if m.status().Problem == "" {
					t.Fatalf("of %d partitions, number %d reports no problem", partitions, m.index)
				}
			}
		})
	}
}
