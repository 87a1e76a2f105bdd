// A mail service that sets no option. See second_month_test.go for its arguments.
package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log"
	"os"
	"os/signal"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/skeinmq/skein/client"
)

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM)
	defer stop()
	c, err := client.New(client.Config{Servers: strings.Split(os.Getenv("SKEIN_URL"), ","), User: "shop", Password: "password"})
	if err != nil {
		log.Fatal(err)
	}
	defer c.Close()

	if os.Args[1] == "work" {
		err = c.Work(ctx, client.WorkConfig{Queue: os.Args[2], Topic: os.Getenv("TOPIC")}, send)
	} else {
		count, _ := strconv.Atoi(os.Args[3])
		seconds, _ := strconv.Atoi(os.Args[4])
		err = enqueue(ctx, c, os.Args[2], count, time.Duration(seconds)*time.Second)
	}
	if err != nil {
		log.Fatal(err)
	}
}

func send(_ context.Context, job *client.Job) error {
	var value struct{ Mail string }
	if err := json.Unmarshal(job.Value, &value); err != nil {
		return err
	}
	if _, err := os.Stat(os.Getenv("OUTAGE")); err == nil {
		fmt.Println("failed", value.Mail)
		return errors.New("the mail server is down")
	}
	fmt.Println("sent", value.Mail)
	return nil
}

func enqueue(ctx context.Context, c *client.Client, name string, count int, delay time.Duration) error {
	for i := range count {
		record := client.Record{
			Topic: os.Getenv("TOPIC"),
			Key:   fmt.Appendf(nil, "customer-%d", i),
			Value: fmt.Appendf(nil, `{"mail":"%s-%d"}`, name, i),
		}
		if delay > 0 {
			record.Headers = []client.Header{client.Delay(delay)}
		}
		if _, err := c.Enqueue(ctx, record, client.EnqueueOptions{}); err != nil {
			return err
		}
	}
	return nil
}
