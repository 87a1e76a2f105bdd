package client

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

// serveInOrder returns a client whose requests get one response each.
func serveInOrder(t *testing.T, cfg Config, responses ...http.HandlerFunc) *Client {
	var served atomic.Int32
	cfg.Logger = slog.New(slog.NewTextHandler(t.Output(), nil))
	t.Cleanup(func() {
		if int(served.Load()) != len(responses) {
			t.Errorf("the client made %d requests, want %d", served.Load(), len(responses))
		}
	})
	return serveInMemory(t, cfg, func(w http.ResponseWriter, r *http.Request) {
		responses[min(int(served.Add(1)), len(responses))-1](w, r)
	})
}

func rejecting(status int, reason string) http.HandlerFunc {
	return func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Skein-Reason", reason)
		w.WriteHeader(status)
	}
}

// events responds to a request that has the parameter want. It then stays silent for so long, and ends.
func events(t *testing.T, want, text string, silence time.Duration) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		if !slices.Contains(strings.Split(r.URL.RawQuery, "&"), want) {
			t.Errorf("the query is %s, want %s", r.URL.RawQuery, want)
		}
		w.Header().Set("Content-Type", "text/event-stream")
		fmt.Fprint(w, text)
		w.(http.Flusher).Flush()
		_ = pause(r.Context(), silence)
	}
}

const firstPosition = "event: position\ndata: {}\nid: 0\n\n"

func recordEvent(n int) string { return fmt.Sprintf("data: {\"value\":\"v%d\"}\nid: %d\n\n", n, n) }

func TestStreamResumesAfterItsLastCompleteEvent(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := serveInOrder(t, Config{},
			events(t, "key=ann", firstPosition, 0),
			events(t, "lastEventId=0", recordEvent(1)+": heartbeat\n\n"+strings.TrimSuffix(recordEvent(2), "\n"), 0),
			rejecting(http.StatusServiceUnavailable, "no-leader"),
			rejecting(http.StatusForbidden, ""), // a proxy
			events(t, "lastEventId=1", recordEvent(2), time.Hour),
			rejecting(http.StatusNotFound, "unknown-topic"),
			rejecting(http.StatusBadRequest, reasonTopicChanged),
			events(t, "from=earliest", recordEvent(3), 0),
			rejecting(http.StatusForbidden, "forbidden"),
		)
		began := time.Now()
		var got []string
		var failure error
		for r, err := range c.Stream(t.Context(), "t", StreamOptions{Key: []byte("ann")}) {
			if failure = err; err == nil {
				got = append(got, string(r.Value))
			}
		}
		if !slices.Equal(got, []string{"v1", "v2", "v3"}) || !errors.Is(failure, ErrForbidden) {
			t.Errorf("got %q and %v", got, failure)
		}
		if took := time.Since(began); took > time.Minute {
			t.Errorf("the silent connection was kept for %v", took)
		}
	})
}

func TestStreamKeepsItsConnectionWhileTheLoopIsBusy(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := serveInOrder(t, Config{}, func(w http.ResponseWriter, r *http.Request) {
			events(t, "raw=true", recordEvent(1), time.Second)(w, r)
			events(t, "raw=true", recordEvent(2), time.Hour)(w, r)
		})
		for r, err := range c.Stream(t.Context(), "t", StreamOptions{}) {
			if err != nil || string(r.Value) == "v2" {
				break
			}
			time.Sleep(time.Minute)
		}
	})
}

func TestStreamEndsWithAnError(t *testing.T) {
	for name, c := range map[string]struct {
		cfg       Config
		options   StreamOptions
		responses []http.HandlerFunc
		want      error
	}{
		"empty key":     {options: StreamOptions{Key: []byte{}}, want: ErrInvalid},
		"missing topic": {responses: []http.HandlerFunc{rejecting(http.StatusNotFound, "unknown-topic")}, want: ErrUnknownTopic},
		"deadline":      {responses: []http.HandlerFunc{events(t, "raw=true", firstPosition, time.Hour)}, want: context.DeadlineExceeded},
		"large event": {
			cfg: Config{MaxAnswerBytes: 10}, responses: []http.HandlerFunc{events(t, "raw=true", recordEvent(1), 0)}, want: ErrTooLarge,
		},
		"pinned topic": {
			cfg:       Config{PinTopics: true},
			responses: []http.HandlerFunc{events(t, "raw=true", firstPosition, 0), rejecting(http.StatusBadRequest, reasonTopicChanged)},
			want:      ErrTopicChanged,
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				ctx, cancel := context.WithTimeout(t.Context(), 3*time.Second)
				defer cancel()
				var got []error
				for _, err := range serveInOrder(t, c.cfg, c.responses...).Stream(ctx, "t", c.options) {
					got = append(got, err)
				}
				if len(got) != 1 || !errors.Is(got[0], c.want) {
					t.Errorf("got %v, want %v", got, c.want)
				}
			})
		})
	}
}
