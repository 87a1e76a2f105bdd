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
	name := os.Getenv("GROUP")
	member := client.ConsumerConfig{Group: name, Topics: []string{name}, StartAt: client.Earliest, SessionTimeout: 30 * time.Second}
	err = c.Consume(ctx, member, func(_ context.Context, r *client.Record) error {
		response, err := http.Get(fmt.Sprintf("%s/%d/%d", os.Getenv("HANDLER"), r.Partition, r.Offset))
		if err != nil {
			return err
		}
		defer response.Body.Close()
		if response.StatusCode != http.StatusNoContent {
			return errors.New(response.Status)
		}
		return nil
	})
	if !errors.Is(err, context.Canceled) {
		log.Fatal(err)
	}
}
