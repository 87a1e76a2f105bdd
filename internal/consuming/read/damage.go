package read

import (
	"fmt"
	"strings"
	"sync"

	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/data"
)

// LogDamage logs and counts a damaged range once per group, which is empty for a read without one.
func (s *Service) LogDamage(group, topic string, p topology.Partition, r data.OffsetRange) {
	key := strings.Join([]string{group, topic, fmt.Sprintf("%d:%d-%d", p, r.From, r.To)}, "\x00")
	if !s.damageLogged.first(key) {
		return
	}
	s.metrics.damaged.Add(float64(r.To - r.From))
	s.cfg.Logger.Error().Str("group", group).Str("topic", topic).Int32("partition", int32(p)).Int64("from", int64(r.From)).
		Int64("to", int64(r.To)).Msg("skipping damaged records")
}

// seenSet deduplicates log messages. It is cleared when it reaches maxSeen.
type seenSet struct {
	mu   sync.Mutex
	keys map[string]struct{} // under mu
}

const maxSeen = 10_000

func (o *seenSet) first(key string) bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	if _, ok := o.keys[key]; ok {
		return false
	}
	if o.keys == nil || len(o.keys) >= maxSeen {
		o.keys = map[string]struct{}{}
	}
	o.keys[key] = struct{}{}
	return true
}
