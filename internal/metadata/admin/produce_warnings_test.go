package admin

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/google/uuid"
	"github.com/rs/zerolog"

	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/discovery"
)

func TestProduceWarningIsRepeatedAndExpires(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		members, err := discovery.NewStatic(0, []string{"a", "b", "c"})
		if err != nil {
			t.Fatal(err)
		}
		var log strings.Builder
		topic := topology.Topic{ID: uuid.UUID{1}, Name: "logs"}
		w := NewProduceWarnings(ProduceWarningsConfig{
			Lookup:  func(string) (topology.Topic, bool) { return topic, true },
			Members: members,
			Peers:   unreachablePeers{},
			Logger:  zerolog.New(&log),
		})
		for range 25 {
			w.Report("logs", "ann", "text", false)
			time.Sleep(time.Minute)
		}
		if n := strings.Count(log.String(), `"principal":"ann"`); n != 3 || w.Latest(topic.ID) == nil {
			t.Errorf("in 25 minutes: %d log lines, and the warning %v", n, w.Latest(topic.ID))
		}
		time.Sleep(warningRetention)
		if latest := w.Latest(topic.ID); latest != nil {
			t.Errorf("%+v is still shown", latest)
		}
		topic.ID = uuid.UUID{2}
		w.Report("logs", "ann", "text", false)
		if len(w.topics) != 1 {
			t.Errorf("%d topics are remembered, want 1", len(w.topics))
		}
	})
}

func TestRejectionsForMissingTopicsAreBounded(t *testing.T) {
	members, err := discovery.NewStatic(0, []string{"a", "b", "c"})
	if err != nil {
		t.Fatal(err)
	}
	var log strings.Builder
	w := NewProduceWarnings(ProduceWarningsConfig{
		Lookup:  func(string) (topology.Topic, bool) { return topology.Topic{}, false },
		Members: members,
		Logger:  zerolog.New(&log),
	})
	for n := range 10_000 {
		w.Report(fmt.Sprint("topic-", n), "ann", "text", true)
	}
	if lines := strings.Count(log.String(), "\n"); lines != 256 || len(w.topics) != 256 {
		t.Errorf("%d log lines and %d remembered topics, want 256", lines, len(w.topics))
	}
}

type unreachablePeers struct{}

func (unreachablePeers) Call(context.Context, topology.Ordinal, string, []byte) ([]byte, error) {
	return nil, topology.ErrUnavailable
}
