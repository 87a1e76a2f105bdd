package producing

import (
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/producing/fixture"
)

func TestDelayMustEndWithinRetention(t *testing.T) {
	hour, forever := new(time.Hour.Milliseconds()), new(int64(-1))
	for name, tc := range map[string]struct {
		config topology.TopicConfig
		delay  time.Duration
		want   error
	}{
		"within retention":    {topology.TopicConfig{RetentionMS: hour}, time.Hour - time.Second, nil},
		"at retention":        {topology.TopicConfig{RetentionMS: hour}, time.Hour, topology.ErrInvalid},
		"unlimited retention": {topology.TopicConfig{RetentionMS: forever}, 1000 * time.Hour, nil},
		"compacted":           {topology.TopicConfig{RetentionMS: hour, CleanupPolicy: new(topology.CleanupCompact)}, 2 * time.Hour, nil},
	} {
		p := &Producer{cfg: ProducerConfig{Topics: fixture.NewTopics()}}
		req := &request{in: &core.AppendRequest{Delay: &tc.delay}, topic: fixture.TopicA}
		req.topic.Config = tc.config
		if err := p.checkDelay(t.Context(), req); !errors.Is(err, tc.want) {
			t.Errorf("%s: got %v, want %v", name, err, tc.want)
		}
	}
}

func TestDelayHeaderOfAClientBatchMustBeInLowerCase(t *testing.T) {
	err := new(Producer).checkEncodedHeader(t.Context(), &request{}, []byte("Skein-Delay"), []byte("1h"))
	if err == nil || !strings.Contains(err.Error(), "write skein-delay") {
		t.Errorf("got %v, want an error with the right spelling", err)
	}
}
