package demo

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math/rand/v2"
	"net/http"
	"time"

	"github.com/skeinmq/skein/client"
	"github.com/skeinmq/skein/internal/apiclient"
	"github.com/skeinmq/skein/internal/base/wait"
)

// A worker runs the jobs of one queue under its own name.
type worker struct {
	name    string
	config  client.WorkConfig
	handler func(context.Context, *client.Job) error
}

var workers = []worker{
	{"warehouse-north", client.WorkConfig{Queue: "shipping", Topic: orders, Concurrency: 4}, ship},
	{"warehouse-south", client.WorkConfig{Queue: "shipping", Topic: orders, Concurrency: 4}, ship},
	{"receipts-1", client.WorkConfig{Queue: "receipts", Topic: orders}, printReceipt},
	{"mailer-1", client.WorkConfig{Queue: "mailer", Topic: customerMail, Concurrency: 2}, sendMail},
	{"mailer-2", client.WorkConfig{Queue: "mailer", Topic: customerMail, Concurrency: 2}, sendMail},
}

// run ignores a failure of the queue, so that the demo goes on if its user deletes or changes it.
func (w worker) run(ctx context.Context, cfg client.Config) error {
	cfg.WorkerName = w.name
	c, err := client.New(cfg)
	if err != nil {
		return err
	}
	defer c.Close()
	// The brokers stop with the demo, and Work would try to report its last jobs for 30 seconds.
	defer context.AfterFunc(ctx, func() { c.Close() })()
	w.config.StopTimeout = time.Millisecond
	_ = c.Work(ctx, w.config, w.handler)
	return nil
}

// prepareJobs creates the queues, and the mailer's schedules.
func prepareJobs(ctx context.Context, api *apiclient.Client) error {
	queues := map[string]map[string]any{
		"shipping": {"topics": []string{orders}, "from": "earliest"},
		"receipts": {"topics": []string{orders}, "from": "earliest"},
		"mailer":   {"topics": []string{customerMail}, "retryDelay": "1m", "maxDeliveries": 4, "maxRate": "20/s"},
	}
	for name, settings := range queues {
		_, err := api.Call(ctx, http.MethodPut, apiclient.QueuePath(name), settings, nil)
		if err != nil && apiclient.StatusOf(err) != http.StatusConflict {
			return err
		}
	}
	schedules := map[string]apiclient.NewSchedule{
		"stock-report":  {Every: "30s", Value: mail{To: "warehouse@example.com", Template: "stock-report"}.encode()},
		"weekly-digest": {Cron: "0 9 * * MON", TimeZone: "Europe/Lisbon", Value: mail{To: "members@example.com", Template: "digest"}.encode()},
	}
	for name, s := range schedules {
		s.Topic = customerMail
		_, _, err := api.PutSchedule(ctx, name, s, apiclient.SchemaChoice{})
		if err != nil {
			return err
		}
	}
	return nil
}

// mail is a job of the mailer.
type mail struct {
	To       string `json:"to"`
	Template string `json:"template"`
	OrderID  int    `json:"orderId,omitempty"`
}

func (m mail) encode() []byte {
	encoded, _ := json.Marshal(m) // strings and numbers always encode
	return encoded
}

// mailFor returns the mailer's jobs for the nth order. Some orders get a reminder, two hours later.
func mailFor(n int, customer []byte) (jobs []client.Record) {
	job := func(template string, headers ...client.Header) client.Record {
		m := mail{To: string(customer) + "@example.com", Template: template, OrderID: firstOrder + n}
		return client.Record{Topic: customerMail, Key: customer, Value: m.encode(), Headers: headers}
	}
	if n%5 == 0 {
		jobs = append(jobs, job("confirmation"))
	}
	if n%50 == 0 {
		jobs = append(jobs, job("review-reminder", client.Delay(2*time.Hour)))
	}
	return jobs
}

const templateError = `render confirmation for order %d: the template has no field "giftNote"
    at mailer.render (render.go:88)
    at mailer.send (send.go:41)`

// sendMail fails by the order's number, so that every kind of error appears in the first seconds.
func sendMail(ctx context.Context, job *client.Job) error {
	var m mail
	if err := json.Unmarshal(job.Value, &m); err != nil {
		return job.DeadLetter(ctx, "the job is not a mail: "+err.Error())
	}
	switch n := m.OrderID - firstOrder; {
	case n%90 == 5:
		return job.DeadLetter(ctx, "the mail server has no user "+m.To)
	case n%175 == 10:
		return job.DeadLetter(ctx, fmt.Sprintf(templateError, m.OrderID))
	case n%65 == 15:
		return errors.New("the mailbox of " + m.To + " is full")
	case n%110 == 20 && job.Deliveries == 1:
		return fmt.Errorf("the mail server did not respond within %d ms", 5000+rand.IntN(50))
	}
	wait.Sleep(ctx, 5*tick+rand.N(15*tick))
	return ctx.Err()
}

func ship(ctx context.Context, job *client.Job) error {
	switch {
	case bytes.Contains(job.Value, []byte(`"expired"`)):
		return job.DeadLetter(ctx, "the order is not paid")
	case !wait.Sleep(ctx, rand.N(10*tick)):
		return ctx.Err()
	case rand.IntN(20) == 0:
		return job.Nack(ctx, client.NackOptions{Delay: 15 * time.Second, Reason: "the label printer is jammed"})
	}
	return nil
}

func printReceipt(context.Context, *client.Job) error {
	return errors.New("the tax service rejects our password")
}
