package monitor

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"syscall"
	"testing"
	"time"

	"github.com/rs/zerolog"

	"github.com/skeinmq/skein/internal/lag"
)

// once is a source that tells what scripted does when it runs first, and later not of the commits.
type once struct{ ran *bool }

func (o once) Run(ctx context.Context, out lag.Sink) error {
	if *o.ran {
		out.Observe(
			lag.Topics{Topics: []lag.Topic{{Name: "t", Partitions: 1}}},
			lag.Ends{At: time.Now(), Partitions: []lag.PartitionEnd{{Topic: "t", End: 100}}},
			lag.Health{Up: true, Ready: true},
		)
		<-ctx.Done()
		return nil
	}
	*o.ran = true
	return (&scripted{runs: 1}).Run(ctx, out)
}

// New settings go on with the windows, and tell nobody twice; those with a mistake change nothing.
func TestSettingsAreReadAgain(t *testing.T) {
	told := make(chan string, 1000)
	hook := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) { told <- r.URL.Path }))
	defer hook.Close()
	ran := false
	load := func(notify string) (*Monitor, error) {
		return New(fmt.Appendf(nil, `
listen: 127.0.0.1:0
clusters:
  lab: {kafka: {servers: [a:1]}}
notify:
  first: {every: 20ms, http: {url: "%[1]s/first"}}
`+notify, hook.URL), Makers{Kafka: func(lag.KafkaSettings, zerolog.Logger) (lag.Source, error) { return once{&ran}, nil }}, quiet)
	}
	m, err := load("  each: {every: 20ms, remind: 1ms, http: {url: \"%[1]s/each\"}}\n")
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(t.Context())
	again, done, loads := make(chan os.Signal), make(chan error, 1), 0
	go func() {
		done <- Serve(ctx, m, again, func() (*Monitor, error) {
			if loads++; loads == 1 {
				return nil, errors.New("a mistake")
			}
			return load("  second: {every: 20ms, http: {url: \"%[1]s/second\"}}\n")
		})
	}()
	for looks := 0; looks < 2; { // what the first one told is noted by the second
		if <-told == "/each" {
			looks++
		}
	}
	again <- syscall.SIGHUP
	again <- syscall.SIGHUP
	for firsts := 0; ; {
		got := <-told
		if got == "/first" {
			firsts++
		}
		if got == "/second" {
			if firsts > 0 { // the one from before was read already, or comes before the first "each"
				t.Error("the first notifier has told it twice")
			}
			break
		}
	}
	cancel()
	if err := <-done; err != nil {
		t.Error(err)
	}
}
