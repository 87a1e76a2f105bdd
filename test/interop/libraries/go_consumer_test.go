//go:build cluster

package libraries

import (
	"context"
	"errors"
	"fmt"
	"log"
	"log/slog"
	"net/http"
	"os"
	"os/signal"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/skeinmq/skein/client"
)

// goConsumerEnv makes the test binary run the Go consumer of consumerPrograms.
const goConsumerEnv = "GO_CONSUMER"

func runGoConsumer() {
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM)
	defer stop()
	cfg := client.Config{Servers: strings.Split(os.Getenv("SKEIN_URL"), ","), Logger: slog.Default()}
	if len(cfg.Servers) == 1 { // a gateway
		cfg.Via = client.Through
	}
	c, err := client.New(cfg)
	if err != nil {
		log.Fatal(err)
	}
	member := client.ConsumerConfig{
		Group: os.Getenv("GROUP"), Topics: strings.Split(os.Getenv("TOPICS"), ","), SessionTimeout: 30 * time.Second,
	}
	var cleanStop error
	if os.Getenv("BATCHES") != "" {
		cleanStop = context.Canceled
		err = pollBatches(ctx, c, member)
	} else {
		member.Concurrency = 2
		err = c.Consume(ctx, member, func(_ context.Context, r *client.Record) error { return callHandler([]*client.Record{r}) })
	}
	if !errors.Is(err, cleanStop) {
		log.Fatal(err)
	}
}

// pollBatches makes a call for each partition in a poll.
func pollBatches(ctx context.Context, c *client.Client, cfg client.ConsumerConfig) error {
	member, err := c.Consumer(cfg)
	if err != nil {
		return err
	}
	defer member.Close(ctx)
	for {
		records, err := member.Poll(ctx, 500)
		if err != nil {
			return err
		}
		batches := map[client.TopicPartition][]*client.Record{}
		for _, r := range records {
			at := client.TopicPartition{Topic: r.Topic, Partition: r.Partition}
			batches[at] = append(batches[at], r)
		}
		for _, batch := range batches {
			if err := callHandler(batch); err != nil {
				return err
			}
		}
	}
}

func callHandler(batch []*client.Record) error {
	var offsets []string
	for _, r := range batch {
		offsets = append(offsets, strconv.FormatInt(r.Offset, 10))
	}
	response, err := http.Get(fmt.Sprintf("%s/%s/%d/%s", os.Getenv("HANDLER"), batch[0].Topic, batch[0].Partition, strings.Join(offsets, ",")))
	if err != nil {
		return err
	}
	defer response.Body.Close()
	if response.StatusCode != http.StatusNoContent {
		return errors.New(response.Status)
	}
	return nil
}
