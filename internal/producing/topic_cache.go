package producing

import (
	"sync"

	"github.com/google/uuid"
	"github.com/skeinmq/skein/internal/core/recordbatch"
)

// maxTopicStates bounds a topicCache. An eviction costs only one compression trial.
const maxTopicStates = 16 << 10

// topicCache is a bounded map of per-topic state. The caller synchronizes access.
type topicCache[S any] map[uuid.UUID]*S

// of returns the state of a topic, and creates it if necessary.
func (m topicCache[S]) of(topic uuid.UUID) (s *S, made bool) {
	if s = m[topic]; s != nil {
		return s, false
	}
	if len(m) >= maxTopicStates {
		for id := range m {
			delete(m, id)
			if len(m) < maxTopicStates*3/4 {
				break
			}
		}
	}
	s = new(S)
	m[topic] = s
	return s, true
}

// payoffs tracks per topic whether compression pays off.
type payoffs struct {
	mu     sync.Mutex
	topics topicCache[recordbatch.Payoff] // under mu
}

func (p *payoffs) of(topic uuid.UUID) *recordbatch.Payoff {
	p.mu.Lock()
	defer p.mu.Unlock()
	s, _ := p.topics.of(topic)
	return s
}
