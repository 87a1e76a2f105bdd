//go:build cluster

package libraries

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"iter"
	"log"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/skeinmq/skein/client"
)

// goTourEnv makes the test binary run the Go tour. See wantTour.
const goTourEnv = "GO_TOUR"

type goTour struct {
	*client.Client
	queue string
}

func runGoTour() {
	ctx := context.Background()
	cfg := client.Config{Servers: []string{os.Getenv("SKEIN_URL")}, Via: client.Through, WorkerName: "bäcker 1%"}
	t := goTour{Client: must(client.New(cfg)), queue: os.Getenv("QUEUE")}
	must(0, t.DeclareQueue(ctx, t.queue, t.queue, client.QueueSettings{MaxPerKey: 2, MaxRate: "1000/s"}))
	t.jobs(ctx)
	t.deadLetters(ctx)
	t.schedules(ctx)
}

func must[T any](v T, err error) T {
	if err != nil {
		log.Panic(err)
	}
	return v
}

func collect[T any](items iter.Seq2[T, error]) (all []T) {
	for item, err := range items {
		all = append(all, must(item, err))
	}
	return all
}

func describe[T any](items []T, format func(T) string) string {
	var parts []string
	for _, item := range items {
		parts = append(parts, format(item))
	}
	return strings.Join(parts, ", ")
}

// failure names the only one of these sentinels that err matches.
func failure(_ any, err error) string {
	var names []string
	for name, sentinel := range map[string]error{
		"unknown-job": client.ErrUnknownJob, "job-running": client.ErrJobRunning, "job-finished": client.ErrJobFinished,
		"unknown-schedule": client.ErrUnknownSchedule, "unknown-topic": client.ErrUnknownTopic, "outcome unknown": client.ErrOutcomeUnknown,
	} {
		if errors.Is(err, sentinel) {
			names = append(names, name)
		}
	}
	if len(names) != 1 {
		return fmt.Sprint(names, err)
	}
	return names[0]
}

func (t goTour) enqueue(ctx context.Context, n int, headers ...client.Header) string {
	value := fmt.Sprint("job ", n)
	record := client.Record{Topic: t.queue, Value: []byte(value), Headers: headers}
	return must(t.Enqueue(ctx, record, client.EnqueueOptions{IdempotencyKey: value}))
}

func (t goTour) receive(ctx context.Context, queue, topic string) *client.Job {
	return must(t.Receive(ctx, client.ReceiveRequest{Queue: queue, Topic: topic, Wait: 25 * time.Second, Lease: time.Hour}))[0]
}

func (t goTour) jobs(ctx context.Context) {
	q := t.queue
	ids := []string{t.enqueue(ctx, 0), t.enqueue(ctx, 1), t.enqueue(ctx, 2), t.enqueue(ctx, 3, client.Delay(time.Hour))}
	fmt.Println("same id for a repeated key:", t.enqueue(ctx, 0) == ids[0])
	job := t.receive(ctx, q, q)
	fmt.Println("same id in the worker:", job.ID() == ids[0])
	status := must(t.GetJob(ctx, q, client.Receipt{Topic: q}.JobID()))
	fmt.Printf("get: %s, delivery %d, %s, %s\n", status.State, status.Deliveries, status.Worker, status.Record.Value)
	fmt.Println("workers:", describe(must(t.ListWorkers(ctx, q)), func(w client.WorkerStatus) string {
		return fmt.Sprint(w.Name, " has ", w.Leased)
	}))

	fmt.Println("cancel a running job:", failure(t.CancelJob(ctx, q, ids[0], client.CancelOptions{})))
	must(0, job.Ack(ctx))
	fmt.Println("cancel a finished job:", failure(t.CancelJob(ctx, q, ids[0], client.CancelOptions{Force: true})))
	fmt.Println("get a missing job:", failure(t.GetJob(ctx, q, q+":0:99")))
	fmt.Println("cancel:", must(t.CancelJob(ctx, q, ids[1], client.CancelOptions{})).State)
	fmt.Println("retry in an hour:", must(t.RetryJob(ctx, q, ids[1], client.RetryOptions{Delay: time.Hour})).State)
	past := client.RetryOptions{DeliverAt: time.Now().Add(-time.Minute)}
	fmt.Println("retry at a past time:", must(t.RetryJob(ctx, q, ids[3], past)).State)
	fmt.Println("retry with a lost response:", failure(t.RetryJob(ctx, q, ids[2], client.RetryOptions{})))
	fmt.Println("list:", describe(collect(t.ListJobs(ctx, q, client.JobFilter{Records: true})), func(j client.JobStatus) string {
		return fmt.Sprintf("%s %s", j.State, j.Record.Value)
	}))
	fmt.Println("list acked:", len(collect(t.ListJobs(ctx, q, client.JobFilter{State: client.StateAcked, Topic: q}))))

	must(0, t.PauseQueue(ctx, q))
	c := must(t.DescribeQueue(ctx, q))
	fmt.Printf("counts: paused %t, backlog %d, delayed %d, acked %d, canceled %d\n", c.Paused, c.Backlog, c.Delayed, c.Acked, c.Canceled)
	must(0, t.ResumeQueue(ctx, q))
	purge := must(t.PurgeQueue(ctx, q, client.PurgeOptions{DryRun: true}))
	fmt.Printf("dry purge: %d purged, %d retrying\n", purge.Purged, purge.Retrying)
	purge = must(t.PurgeQueue(ctx, q, client.PurgeOptions{Topic: q, Scheduled: true, Retrying: true}))
	fmt.Printf("purge: %d purged, %d scheduled\n", purge.Purged, purge.Scheduled)
}

func (t goTour) deadLetters(ctx context.Context) {
	q := t.queue
	var id string
	for i, reason := range []string{"boom 4", "boom 5", "corrupt"} {
		id = t.enqueue(ctx, 4+i)
		must(0, t.receive(ctx, q, q).DeadLetter(ctx, reason))
	}
	var letters []client.DeadJob
	for ; len(letters) < 3; time.Sleep(50 * time.Millisecond) {
		letters = collect(t.ListDeadLetters(ctx, q, client.DeadLetterFilter{}))
	}
	slices.SortFunc(letters, func(a, b client.DeadJob) int { return bytes.Compare(a.Value, b.Value) })
	fmt.Println("dead letters:", describe(letters, func(j client.DeadJob) string { return fmt.Sprintf("%s %s", j.Value, j.Error) }))
	fmt.Println("groups:", describe(must(t.GroupDeadLetters(ctx, q)), func(g client.ErrorGroup) string {
		return fmt.Sprint(g.Count, " ", g.Error)
	}))

	result := must(t.DiscardDeadLetters(ctx, q, client.DeadLetterAction{IDs: []string{id}}))
	fmt.Printf("discard one: %d matched, %d discarded\n", result.Matched, result.Discarded)
	result = must(t.RetryDeadLetters(ctx, q, client.DeadLetterAction{Error: "boom 4"}))
	fmt.Printf("retry a group: %d matched, %d retried\n", result.Matched, result.Retried)
	fmt.Println("retry that fails midway:", failure(t.RetryDeadLetters(ctx, q, client.DeadLetterAction{IDs: []string{"malformed"}})))
	fmt.Println("dead letters left:", len(collect(t.ListDeadLetters(ctx, q, client.DeadLetterFilter{}))))
}

func (t goTour) schedules(ctx context.Context) {
	topic := t.queue + ".ticks"
	first := client.Schedule{
		Topic: topic, Key: []byte("k"), Value: []byte(`{"n":1}`), Headers: []client.Header{{Name: "h", Value: []byte("v")}},
		Every: 48 * time.Hour,
	}
	s := must(t.PutSchedule(ctx, t.queue+" 1", first))
	fmt.Printf("schedule: every %.0f s, key %s, header %s, paused %t, next run %t\n",
		s.Every.Seconds(), s.Key, s.Headers[0].Value, *s.Paused, !s.NextRun.IsZero())
	second := client.Schedule{Topic: topic, Value: []byte{0xff}, Cron: "0 3 * * *", TimeZone: "Europe/Berlin", Paused: new(true)}
	must(t.PutSchedule(ctx, t.queue+" 2", second))
	s = must(t.GetSchedule(ctx, t.queue+" 2"))
	fmt.Printf("schedule: %s %s, paused %t, next run %t\n", s.Cron, s.TimeZone, *s.Paused, !s.NextRun.IsZero())
	all := collect(t.ListSchedules(ctx, client.ScheduleFilter{Topic: topic}))
	fmt.Printf("schedules: %d, with their values: %t\n", len(all), bytes.Equal(all[0].Value, first.Value) && bytes.Equal(all[1].Value, second.Value))
	must(0, t.DeleteSchedule(ctx, t.queue+" 2"))
	fmt.Println("get a deleted schedule:", failure(t.GetSchedule(ctx, t.queue+" 2")))

	value := []byte(`{"$base64": "<ä>"}`)
	s = must(t.PutSchedule(ctx, t.queue+" 1", client.Schedule{Topic: topic, Value: value, Every: time.Second}))
	fmt.Println("scheduled value is the produced one:", bytes.Equal(t.receive(ctx, topic, topic).Value, value) && bytes.Equal(s.Value, value))
	must(0, t.DeleteSchedule(ctx, t.queue+" 1"))
}
