package client_test

import (
	"context"
	"errors"
	"fmt"
	"log"
	"os"
	"os/signal"
	"syscall"
	"time"

	"github.com/skeinmq/skein/client"
)

func resize(ctx context.Context, job *client.Job) error {
	switch string(job.Value) {
	case "":
		return job.DeadLetter(ctx, "no file name")
	case "uploading.png":
		return job.Postpone(ctx, client.NackOptions{Delay: time.Minute})
	case "missing.png":
		return errors.New("no such file")
	}
	return job.Ack(ctx, client.Record{Topic: "thumbnails", Value: job.Value})
}

func ExampleClient_Work() {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	c, err := client.New(client.Config{Servers: []string{"127.0.0.1:9250"}})
	if err != nil {
		log.Fatal(err)
	}
	defer c.Close()

	if err := c.DeclareQueue(ctx, "resize", "images", client.QueueSettings{MaxRate: "100/1m"}); err != nil {
		log.Fatal(err)
	}
	cfg := client.WorkConfig{Queue: "resize", Topic: "images", Concurrency: 8, JobTimeout: time.Minute, StopTimeout: 25 * time.Second}
	if err := c.Work(ctx, cfg, resize); err != nil {
		log.Fatal(err)
	}
}

func ExampleTryHandler() {
	for _, name := range []string{"cat.png", "uploading.png", "missing.png", ""} {
		result := client.TryHandler(context.Background(), client.Record{Value: []byte(name)}, resize)
		fmt.Printf("%s %q, %d outputs, delay %v\n", result.Verdict, result.Reason, len(result.Outputs), result.Delay)
	}
	// Output:
	// acked "", 1 outputs, delay 0s
	// postponed "", 0 outputs, delay 1m0s
	// nacked "no such file", 0 outputs, delay 0s
	// dead "no file name", 0 outputs, delay 0s
}
