package kafka

import (
	"context"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/skeinmq/skein/internal/base/wait"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/twmb/franz-go/pkg/kmsg"
)

func TestTaskPanicIsContained(t *testing.T) {
	c := conn{s: &Server{}}
	err := c.contain(func() error {
		eachResource(t.Context(), []string{"a", "b"}, strings.ToLower, func(context.Context, string, error) int { panic("boom") })
		return nil
	})
	if err == nil || !strings.Contains(err.Error(), "boom") {
		t.Errorf("got %v, want the panic", err)
	}
}

type stalledGroups struct{ core.KafkaGroups }

func (stalledGroups) Delete(ctx context.Context, _ core.Caller, _ string) error {
	wait.Sleep(ctx, 10*time.Second)
	return topology.ErrUnavailable
}

func TestGroupsShareOneDeadline(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var cfg Config
		cfg.Core.KafkaGroups = stalledGroups{}
		req, start := &kmsg.DeleteGroupsRequest{Groups: []string{"a", "b", "c", "d"}}, time.Now()
		for _, a := range supportedAPIs(&cfg) {
			if a.key == req.Key() {
				_, _ = a.start(t.Context(), &call{session: &session{}, cfg: &cfg}, req)()
			}
		}
		if took := time.Since(start); took != requestTimeout {
			t.Errorf("took %v, want %v", took, requestTimeout)
		}
	})
}
