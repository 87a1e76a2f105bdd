package history

import (
	"fmt"
	"testing"
	"time"

	"github.com/google/uuid"
	"github.com/prometheus/client_golang/prometheus"
	"github.com/skeinmq/skein/internal/core/topology"
)

var (
	epoch     = time.UnixMilli(1_800_000_000_000)
	partition = topology.LogID{Topic: uuid.New()}
)

func newQueue(n int) *topology.Queue {
	return &topology.Queue{Name: fmt.Sprint("q", n), ID: uuid.New()}
}

// runJobs records n jobs that wait for one second, and run for two.
func runJobs(s *Store, q *topology.Queue, at time.Time, n int) {
	ms := at.UnixMilli()
	for offset := range topology.Offset(n) {
		s.Record(q, partition, []Event{
			{Kind: Started, Offset: offset, Since: ms - 1000, At: ms},
			{Kind: Acked, Offset: offset, Since: ms, At: ms + 2000, Deliveries: 1, Worker: "w"},
		})
	}
}

func reportOf(s *Store, q *topology.Queue) Report {
	return s.Report(Query{Queue: q.Name, QueueID: q.ID, Topics: []uuid.UUID{partition.Topic}, Endings: 1000})
}

// scrape returns the number of series with a queue label, and the sum of all counters among them.
func scrape(t *testing.T, r *prometheus.Registry) (series, counted int) {
	families, err := r.Gather()
	if err != nil {
		t.Fatal(err)
	}
	for _, family := range families {
		for _, m := range family.Metric {
			switch {
			case m.Label[0].GetName() != "queue":
			case m.Histogram != nil:
				series += len(m.Histogram.Bucket) + 3 // +Inf, the sum and the count
			default:
				series++
				counted += int(m.Counter.GetValue())
			}
		}
	}
	return series, counted
}

// docs/reference/metrics.md states these numbers.
func TestSeriesAreBounded(t *testing.T) {
	for queues, want := range map[int]int{1: 40, 1000: 20_020, 1500: 20_020} {
		registry := prometheus.NewRegistry()
		s := New(epoch, 1<<20, registry)
		for n := range queues {
			runJobs(s, newQueue(n), epoch, 1)
		}
		series, acked := scrape(t, registry)
		if series != want || acked != queues {
			t.Errorf("%d queues have %d series that count %d jobs, want %d series", queues, series, acked, want)
		}

		later := epoch.Add(2 * Span)
		s.Expire(later)
		s.Keep(later, newQueue(0))
		series, _ = scrape(t, registry)
		if series != 40 || s.logs.Used() != 0 {
			t.Errorf("one idle queue is left of %d, with %d series and %d logs", queues, series, s.logs.Used())
		}
	}
}

func TestBusyQueuesShareTheMemory(t *testing.T) {
	const limit = 1 << 20
	s := New(epoch, limit, nil)
	quiet := newQueue(0)
	runJobs(s, quiet, epoch, 3)
	for n := range 20 {
		runJobs(s, newQueue(n+1), epoch, 5000)
	}
	s.Expire(epoch)

	var used int64
	for name, q := range s.queues {
		l := q.logs[partition.Topic]
		used += hourBytes + int64(len(l.endings))*endingBytes
		if last := l.endings[len(l.endings)-1]; name != quiet.Name && last.Offset != 4999 {
			t.Errorf("the last job of %s is %+v", name, last)
		}
	}
	if kept := len(reportOf(s, quiet).Endings); used > limit || kept != 3 {
		t.Errorf("the logs use %d of %d bytes, and the quiet queue has %d of 3 jobs", used, limit, kept)
	}
}

func TestAQueueWithoutALogReportsItsGap(t *testing.T) {
	s := New(epoch, 0, nil)
	for n := range minLogs {
		runJobs(s, newQueue(n), epoch, 1)
	}
	q := newQueue(minLogs)
	missed := epoch.Add(time.Minute)
	runJobs(s, q, missed, 1)
	if report := reportOf(s, q); !report.CompleteSince.Equal(missed) {
		t.Errorf("got %+v, want it complete since %v", report, missed)
	}
}

func TestEarlierHoursAndQueuesAreNotCounted(t *testing.T) {
	s := New(epoch, 1<<20, nil)
	q := newQueue(0)
	now := epoch.Add(Span + time.Minute)
	runJobs(s, q, epoch, 5)
	runJobs(s, q, epoch.Add(time.Minute), 7)
	stale := reportOf(s, q) // as from a broker that has been idle since
	runJobs(s, q, now, 2)

	var sum Hour
	sum.Add(reportOf(s, q).Minutes)
	sum.Add(stale.Minutes)
	minutes := sum.Until(now)
	want := topology.ActivityMinute{At: now.UTC(), Started: 2, Acked: 2, MeanWaitSeconds: 1, MaxWaitSeconds: 1, MeanRunSeconds: 2, MaxRunSeconds: 2}
	if minutes[59] != want || minutes[58].Acked != 0 {
		t.Errorf("the last minutes are %+v", minutes[58:])
	}

	again := newQueue(0)
	s.Keep(now, again)
	if report := reportOf(s, again); len(report.Minutes)+len(report.Endings) > 0 {
		t.Errorf("a queue that was created again has %+v", report)
	}
}

// BenchmarkRecord reports the cost of one job's start and ack.
func BenchmarkRecord(b *testing.B) {
	b.ReportAllocs()
	runJobs(New(epoch, 1<<20, nil), newQueue(0), epoch, b.N)
}
