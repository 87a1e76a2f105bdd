//go:build cluster

package libraries

import (
	"context"
	"errors"
	"fmt"
	"log"
	"os"
	"os/signal"
	"strconv"
	"syscall"
	"time"

	"github.com/skeinmq/skein/client"
)

// goWorkerEnv makes the test binary run the Go worker of workerPrograms.
const goWorkerEnv = "GO_WORKER"

func runGoWorker() {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	context.AfterFunc(ctx, stop)
	c, err := client.New(client.Config{Servers: []string{os.Getenv("SKEIN_URL")}})
	if err != nil {
		log.Fatal(err)
	}
	cfg := client.WorkConfig{Queue: os.Getenv("QUEUE"), Topic: os.Getenv("TOPICS")}
	cfg.Concurrency, _ = strconv.Atoi(os.Getenv("CONCURRENCY"))
	cfg.JobTimeout, _ = time.ParseDuration(os.Getenv("JOB_TIMEOUT") + "s")
	cfg.StopTimeout, _ = time.ParseDuration(os.Getenv("STOP_TIMEOUT") + "s")
	if err := c.Work(ctx, cfg, handleInGo); err != nil {
		log.Fatal(err)
	}
}

func handleInGo(ctx context.Context, job *client.Job) error {
	fmt.Printf("start %s %s %s\n", job.Value, job.Receipt, job.ID())
	switch string(job.Value) {
	case "slow":
		time.Sleep(time.Second)
	case "fail":
		return errors.New("out of paper")
	case "panic":
		panic("out of paper")
	case "crash":
		time.Sleep(200 * time.Millisecond)
		os.Exit(137)
	case "hang":
		time.Sleep(time.Hour)
	case "wait", "block":
		for !gateIsOpen() {
			if ctx.Err() != nil {
				fmt.Println("handler canceled")
				return ctx.Err()
			}
			time.Sleep(50 * time.Millisecond)
		}
	case "postpone":
		if !gateIsOpen() {
			return job.Postpone(ctx, client.NackOptions{Delay: 50 * time.Millisecond})
		}
	}
	return nil
}
