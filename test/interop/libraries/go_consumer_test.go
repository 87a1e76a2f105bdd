//go:build cluster

package libraries

import (
	"cmp"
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
	member.Concurrency = 2
	member.HandlerTimeout = secondsIn("HANDLER_TIMEOUT")
	if os.Getenv("BATCHES") != "" {
		member.MaxBatchWait = secondsIn("BATCH_WAIT")
		err = c.ConsumeBatches(ctx, member, callHandler)
	} else {
		err = c.Consume(ctx, member, func(ctx context.Context, r *client.Record) error { return callHandler(ctx, []*client.Record{r}) })
	}
	if err != nil {
		log.Fatal(err)
	}
}

// secondsIn returns 0 for a variable that is not set.
func secondsIn(variable string) time.Duration {
	d, err := time.ParseDuration(cmp.Or(os.Getenv(variable), "0") + "s")
	if err != nil {
		log.Fatal(err)
	}
	return d
}

func callHandler(ctx context.Context, batch []*client.Record) error {
	var offsets []string
	for _, r := range batch {
		offsets = append(offsets, strconv.FormatInt(r.Offset, 10))
	}
	url := fmt.Sprintf("%s/%s/%d/%s", os.Getenv("HANDLER"), batch[0].Topic, batch[0].Partition, strings.Join(offsets, ","))
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, url, nil)
	if err != nil {
		return err
	}
	response, err := http.DefaultClient.Do(request)
	if err != nil {
		return err
	}
	defer response.Body.Close()
	switch response.StatusCode {
	case http.StatusNoContent:
		return nil
	case statusSkip:
		return client.ErrSkip
	case statusDeadLetter:
		return client.ErrDeadLetter
	}
	return errors.New(response.Status)
}
