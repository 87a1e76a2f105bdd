package lag

import (
	"strings"
	"testing"
	"time"
)

// sampleQueue reports the queue "g" on both partitions of the topic, n times at the usual interval.
func (w *world) sampleQueue(n int, set func(i int64, a, b *QueueSample)) {
	for i := range int64(n) {
		w.now = w.now.Add(10 * time.Second)
		a := QueueSample{Group: "g", At: w.now}
		a.Topic, a.End, a.LastReceive = "t", 1_000_000, w.now
		b := a
		b.Partition = 1
		set(i, &a, &b)
		w.Observe(a, b)
	}
}

func TestQueueVerdicts(t *testing.T) {
	age := func(i int64) float64 { return float64(10 * i) }
	for name, c := range map[string]struct {
		set    func(i int64, a, b *QueueSample)
		status Status
		cause  string
	}{
		"idle without workers": {func(_ int64, a, b *QueueSample) { a.LastReceive, b.LastReceive = time.Time{}, time.Time{} }, OK, ""},
		"only delayed records": {func(_ int64, a, _ *QueueSample) { a.Delayed = 900 }, OK, ""},
		"one long job":         {func(i int64, a, _ *QueueSample) { a.Backlog, a.Leased, a.OldestSeconds = 1, 1, age(i) }, OK, ""},
		"one record that keeps failing": {func(i int64, a, _ *QueueSample) {
			a.Acked, a.Backlog, a.Retrying, a.OldestSeconds = 99, 1, 1, age(i)
		}, OK, ""},
		"a stuck key while others flow": {func(i int64, a, b *QueueSample) {
			a.Backlog, a.Leased, a.OldestSeconds, b.Acked = 500, 1, age(i), i
		}, OK, ""},
		"all workers busy on another partition": {func(i int64, a, b *QueueSample) {
			a.Backlog, a.OldestSeconds, a.LastReceive, b.Backlog, b.Leased, b.LastReceive = 9, age(i), time.Time{}, 4, 4, time.Time{}
			b.Acked = i
		}, OK, ""},
		"workers that never finish a job": {func(i int64, a, b *QueueSample) {
			a.Backlog, a.Leased, a.OldestSeconds = 10, 1, age(i)
			a.LastReceive, b.LastReceive = time.Time{}, time.Time{}
		}, Warn, "acknowledged none for 3m10s, while 9 wait"},
		"a full partition while another flows": {func(i int64, a, b *QueueSample) {
			a.Backlog, a.Limit = 100, "queue-memory"
			b.Acked = i
		}, Stall, "the limit queue-memory"},
		"a full partition whose delayed jobs trickle out": {func(i int64, a, _ *QueueSample) {
			a.Acked, a.Backlog, a.Leased, a.Runnable, a.Limit = i, 100, 1, 1, "queue-memory"
		}, Warn, "the limit queue-memory"},
		"a delayed job that keeps too many records": {func(_ int64, a, _ *QueueSample) {
			a.Delayed, a.Start, a.BacklogFull = 1, 17, true
		}, Warn, "producers are rejected"},
		"a compacted topic": {func(_ int64, a, _ *QueueSample) {
			a.Compacted = true
		}, Warn, "the topic is compacted"},
		"busy workers at maxLeased": {func(i int64, a, _ *QueueSample) {
			a.Acked, a.Backlog, a.Leased, a.Runnable, a.Limit = i, 100, 1, 1, "maxLeased"
		}, OK, ""},
		"busy workers at maxPerKey": {func(i int64, a, _ *QueueSample) {
			a.Acked, a.Backlog, a.Leased, a.Runnable, a.Limit = i, 100, 4, 4, "maxPerKey"
		}, OK, ""},
		"a long job at maxPerKey": {func(i int64, a, _ *QueueSample) {
			a.Backlog, a.Leased, a.Runnable, a.Limit, a.OldestSeconds = 4, 1, 1, "maxPerKey", age(i)
		}, OK, ""},
		"a long job in key order": {func(i int64, a, _ *QueueSample) {
			a.Backlog, a.Leased, a.Runnable, a.OldestSeconds = 4, 1, 1, age(i)
		}, OK, ""},
		"workers that are busy with a higher priority": {func(i int64, a, b *QueueSample) {
			a.Backlog, a.Runnable, a.OldestSeconds, a.LastReceive = 1, 1, age(i), time.Time{}
			b.Topic, b.Backlog, b.Leased, b.Acked = "urgent", 50, 1, i
		}, Warn, "busy with topic urgent"},
		"workers that wait for a slow rate": {func(i int64, a, _ *QueueSample) {
			a.Backlog, a.Runnable, a.Limit, a.OldestSeconds = 100, 1, "maxRate", age(i)
		}, OK, ""},
		"a long job while other workers wait for the rate": {func(i int64, a, _ *QueueSample) {
			a.Backlog, a.Leased, a.Runnable, a.Limit, a.OldestSeconds = 100, 1, 2, "maxRate", age(i)
		}, OK, ""},
		"a job that has just started after a long wait for the rate": {func(i int64, a, _ *QueueSample) {
			a.Backlog, a.Runnable, a.Limit, a.OldestSeconds = 100, 1, "maxRate", age(i)
			if i == 19 {
				a.Leased, a.Limit = 1, ""
			}
		}, OK, ""},
		"more jobs than the rate allows": {func(i int64, a, _ *QueueSample) {
			a.Acked, a.Backlog, a.Runnable, a.Limit = i, 5*i, 1, "maxRate"
		}, Warn, "grown from 50 to 95; the limit maxRate is reached"},
		"all jobs fail at the rate": {func(i int64, a, _ *QueueSample) {
			a.Backlog, a.Runnable, a.Retrying, a.Limit = 100, 1, i, "maxRate"
		}, Stall, "records have failed"},
		"a full partition without due jobs": {func(_ int64, a, _ *QueueSample) { a.Limit = "queue-memory" }, Warn, "the limit queue-memory"},
		"a recent loss":                     {func(_ int64, a, _ *QueueSample) { a.Lost, a.LostAt = 20, a.At.Add(-time.Minute) }, Warn, "has lost 20"},
		"a dropped job":                     {func(i int64, a, _ *QueueSample) { a.Acked, a.Dead, a.DroppedAt = 9*i, 1, a.At.UnixMilli() }, Warn, "are dropped"},
		"a job dropped long ago": {func(i int64, a, _ *QueueSample) {
			a.Acked, a.Dead, a.DroppedAt = 9*i, 1, a.At.Add(-dropWarning).UnixMilli()
		}, OK, ""},
		"an old loss":                         {func(_ int64, a, _ *QueueSample) { a.Lost, a.LostAt = 20, a.At.Add(-lossWarning) }, OK, ""},
		"a few failures among many successes": {func(i int64, a, _ *QueueSample) { a.Acked, a.Dead, a.Retrying = 1000*i, 10*i, 20 }, OK, ""},
		"no workers": {func(i int64, a, b *QueueSample) {
			a.Backlog, a.OldestSeconds, a.LastReceive, b.LastReceive = 7, age(i), time.Time{}, time.Time{}
		}, Stop, "no worker asks for records: none is running, or all back off; backlog is 7"},
		"paused": {func(_ int64, a, b *QueueSample) { a.Backlog, a.Paused, b.Paused = 1, true, true }, Stop, "paused"},
		"a limit": {func(i int64, a, _ *QueueSample) {
			a.Backlog, a.Leased, a.Limit, a.OldestSeconds = 50, 10, "maxLeased", age(i)
		}, Stall, "the limit maxLeased"},
		"a stuck key and nothing else": {func(i int64, a, _ *QueueSample) {
			a.Backlog, a.Leased, a.Start, a.OldestSeconds = 50, 1, 17, age(i)
		}, Stall, "offset 17 of partition 0"},
		"all jobs wait for a retry": {func(_ int64, a, _ *QueueSample) { a.Acked, a.Delayed, a.Retrying = 5, 900, 900 }, Stall, "900 records have failed"},
		"all jobs die":              {func(i int64, a, _ *QueueSample) { a.Acked, a.Dead = 5, i }, Stall, "none has succeeded"},
		"all jobs died long ago":    {func(_ int64, a, _ *QueueSample) { a.Dead = 900 }, Warn, "0 retrying, 900 dead in all"},
		"letters were resolved":     {func(i int64, a, _ *QueueSample) { a.Dead, a.Resolved = 900, 900*(i/19) }, OK, ""},
		"some are left":             {func(_ int64, a, _ *QueueSample) { a.Dead, a.Resolved = 900, 890 }, Warn, "more records fail"},
		"retried jobs die again":    {func(i int64, a, _ *QueueSample) { a.Dead, a.Resolved = 9*i+9, 9*i }, Stall, "9 records have failed"},
		"most jobs fail":            {func(i int64, a, _ *QueueSample) { a.Acked, a.Retrying = i, 100*i }, Warn, "more records fail"},
		"the only job fails":        {func(_ int64, a, _ *QueueSample) { a.Delayed, a.Retrying = 1, 1 }, Warn, "1 retrying, 0 dead in all"},
		"success after failures":    {func(i int64, a, b *QueueSample) { a.Dead, b.Acked = 900, i/19 }, OK, ""},
		"too few workers":           {func(i int64, a, _ *QueueSample) { a.Acked, a.Backlog = 10*i, 5*i }, Warn, "grown from 50 to 95"},
		"a webhook's outage": {func(i int64, a, b *QueueSample) {
			a.Backlog, a.OldestSeconds, a.Push, b.Push, a.PushError, a.PushErrorAt = 3, age(i), true, true, "status 502", a.At
			a.LastReceive, b.LastReceive = time.Time{}, time.Time{}
		}, Stall, "last push error: status 502"},
	} {
		t.Run(name, func(t *testing.T) {
			w := newWorld(t, Config{})
			w.sampleQueue(20, c.set)
			if g := w.expect(c.status, name); !strings.Contains(g.Cause, c.cause) || g.Queue == nil || g.Lag != g.Queue.Backlog ||
				g.Retries != g.Queue.Retrying || g.DeadLetters != g.Queue.Dead {
				t.Errorf("cause %q, want %q; lag %d; counts %+v", g.Cause, c.cause, g.Lag, g.Queue)
			}
		})
	}
}

// A monitor that has restarted, or has taken the queue over, has only one sample.
func TestFirstSampleOfAnOldQueue(t *testing.T) {
	const hour = 3_600_000 // ms
	for name, c := range map[string]struct {
		set    func(a, b *QueueSample)
		status Status
	}{
		"stalled": {func(a, _ *QueueSample) { a.Backlog, a.Runnable, a.OldestSeconds = 9, 9, 3600 }, Stall},
		"hung": {func(a, _ *QueueSample) {
			a.LongestRunSeconds = 1
			a.run(time.Hour)
		}, Warn},
		"failing": {func(a, _ *QueueSample) { a.Delayed, a.Retrying = 9, 9 }, Stall},
		"draining": {func(a, _ *QueueSample) {
			a.Backlog, a.Runnable, a.Retrying, a.OldestSeconds, a.AckedAt = 900, 900, 20, 3600, a.At.UnixMilli()
		}, OK},
		"after a short outage": {func(a, _ *QueueSample) {
			a.Backlog, a.Runnable, a.OldestSeconds, a.AckedAt = 9, 9, 3600, a.At.Add(-2*time.Minute).UnixMilli()
		}, OK},
		"without the times of its work": {func(a, _ *QueueSample) {
			a.Backlog, a.Runnable, a.OldestSeconds, a.AckedAt, a.BusyAt = 9, 9, 3600, 0, 0
		}, OK},
		"with old deaths in a partition without successes": {func(_, b *QueueSample) { b.Dead = 2 }, OK},
	} {
		t.Run(name, func(t *testing.T) {
			w := newWorld(t, Config{})
			w.sampleQueue(1, func(_ int64, a, b *QueueSample) {
				a.Acked = 100
				a.AckedAt = a.At.UnixMilli() - hour
				a.BusyAt = a.AckedAt
				c.set(a, b)
			})
			w.expect(c.status, name)
		})
	}
}

func TestMostlyFailingQueueWarnsThroughALongGrace(t *testing.T) {
	w := newWorld(t, Config{Limits: Limits{StopAfterLeast: 5 * time.Minute}})
	w.sampleQueue(1, func(int64, *QueueSample, *QueueSample) {})
	for range 40 {
		w.sampleQueue(1, func(_ int64, a, _ *QueueSample) { a.Acked, a.Delayed, a.Retrying = 1, 3, 3 })
		w.expect(Warn, "three jobs have failed, and one has succeeded")
	}
}

func TestDeathsWarnUntilTheNextSuccess(t *testing.T) {
	w := newWorld(t, Config{})
	w.sampleQueue(20, func(i int64, a, _ *QueueSample) { a.Acked, a.Dead = 5, 2*min(i, 1) })
	w.expect(Warn, "the last two jobs have died")
	w.sampleQueue(50, func(_ int64, a, _ *QueueSample) { a.Acked, a.Dead = 5, 2 })
	w.expect(Warn, "nothing has happened since")
	w.sampleQueue(1, func(_ int64, a, _ *QueueSample) { a.Acked, a.Dead = 6, 2 })
	w.expect(OK, "the next job succeeds")
}

func TestQueueAndGroupOfOneNameShareNoWindow(t *testing.T) {
	w := newWorld(t, Config{})
	failing := func(_ int64, a, _ *QueueSample) { a.Acked, a.Retrying = 500, 900 }
	w.sampleQueue(10, failing)
	snapshot, err := w.Snapshot()
	if restored := newWorld(t, Config{}); err != nil || restored.Restore(snapshot) != nil || len(restored.Groups()) != 0 {
		t.Errorf("a snapshot holds the queue's counts as commits: %v\n%s", err, snapshot)
	}
	w.pass(1, 3, func() int64 { return 1 })
	if g := w.expect(OK, "a group replaces the queue"); g.Queue != nil || g.Lag != 2 {
		t.Errorf("got %+v, want a group with lag 2", g)
	}
	w.sampleQueue(10, failing)
	w.expect(Stall, "a queue replaces the group")
	w.sampleQueue(1, func(_ int64, _, _ *QueueSample) {})
	w.expect(OK, "the queue is created again")

	w.sampleQueue(10, failing)
	w.sampleQueue(7, func(_ int64, a, b *QueueSample) { a.Topic, b.Topic = "other", "other" })
	if g := w.expect(OK, "the failing topic is removed"); len(g.Partitions) != 2 {
		t.Errorf("partitions: %+v", g.Partitions)
	}
}
