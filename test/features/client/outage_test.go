//go:build integration

package client

import (
	"context"
	"log"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/skeinmq/skein/client"
	"github.com/skeinmq/skein/internal/node/nodetest"
)

// warnings collects the lines of a log that have a text.
type warnings struct {
	text  string
	mu    sync.Mutex
	lines []string
}

func (w *warnings) Write(line []byte) (int, error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if _, rest, found := strings.Cut(string(line), "WARN "+w.text+" "); found {
		w.lines = append(w.lines, strings.TrimSpace(rest))
	}
	return len(line), nil
}

// take returns the fields of the warnings since the last call.
func (w *warnings) take() []string {
	w.mu.Lock()
	defer w.mu.Unlock()
	lines := w.lines
	w.lines = nil
	return lines
}

// watchDefaultLog collects the warnings that slog.Default gets. The test must not be parallel.
func watchDefaultLog(t *testing.T, text string) *warnings {
	w := &warnings{text: text}
	original := log.Writer()
	log.SetOutput(w)
	t.Cleanup(func() { log.SetOutput(original) })
	return w
}

// startReaders runs each kind of endless reader on the topic t. The group "spare" has more members
// than partitions.
func startReaders(t *testing.T, c *client.Client) {
	ctx, cancel := context.WithCancel(t.Context())
	var readers sync.WaitGroup
	t.Cleanup(readers.Wait)
	t.Cleanup(cancel)
	topics := []string{"t"}
	for _, group := range []string{"consume", "spare", "spare"} {
		readers.Go(func() {
			_ = c.Consume(ctx, client.ConsumerConfig{Group: group, Topics: topics}, func(context.Context, *client.Record) error { return nil })
		})
	}
	readers.Go(func() {
		_ = c.Process(ctx, client.ProcessConfig{Group: "process", Topics: topics}, func(context.Context, []*client.Record) ([]client.Record, error) { return nil, nil })
	})
	readers.Go(func() {
		_ = c.Work(ctx, client.WorkConfig{Queue: "work", Topic: "t"}, func(context.Context, *client.Job) error { return nil })
	})
	readers.Go(func() {
		for range c.Read(ctx, "t", 0, client.FromEarliest()) {
		}
	})
}

func TestLastingOutageIsLoggedWithoutALogger(t *testing.T) {
	logged := watchDefaultLog(t, "requests keep failing; will retry")
	everyReader := []string{"group=consume", "group=process", "queue=work", "read t/0"}
	wantOutage := func(t *testing.T, readers ...string) {
		t.Helper()
		time.Sleep(100 * time.Second)
		lines := strings.Join(logged.take(), "\n")
		for _, reader := range readers {
			if n := strings.Count(lines, reader); n < 1 || n > 6 {
				t.Errorf("%s has %d warnings, want one a minute for each broker at most:\n%s", reader, n, lines)
			}
		}
	}

	t.Run("from the start", func(t *testing.T) {
		nodetest.Bubble(t, func(t *testing.T) {
			cluster := nodetest.StartCluster(t, 1)
			c := cluster.Client(client.Config{})
			cluster.Kill(0)
			startReaders(t, c)
			wantOutage(t, everyReader...)
		})
	})
	t.Run("after a failover", func(t *testing.T) {
		nodetest.Bubble(t, func(t *testing.T) {
			cluster := nodetest.StartCluster(t, 3)
			cluster.Broker(0).Create("t", 1)
			startReaders(t, cluster.Client(client.Config{}))
			time.Sleep(20 * time.Second)
			cluster.Kill(0)
			time.Sleep(30 * time.Second)
			if lines := logged.take(); len(lines) > 0 {
				t.Errorf("an available cluster caused warnings:\n%s", strings.Join(lines, "\n"))
			}
			cluster.Kill(1)
			wantOutage(t, "group=consume", "queue=work")
			cluster.Kill(2)
			wantOutage(t, everyReader...)
		})
	})
}
