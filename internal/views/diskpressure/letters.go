package diskpressure

import (
	"slices"
	"sync"

	"github.com/google/uuid"

	"github.com/skeinmq/skein/internal/core/deadletter"
	"github.com/skeinmq/skein/internal/core/recordbatch"
)

// A flood is a group or queue that turns the records of one topic into dead letters in another, which
// is stopped.
type flood struct {
	reader         string
	source, target uuid.UUID
}

// letterCounts has the bytes of the letters that this broker has written to topics with objections.
type letterCounts struct {
	mu    sync.Mutex
	bytes map[flood]int64
}

// CountLetter is called for each dead letter that a group or queue has written to the topic target.
// Letters are written by the leader of the partition that they come from, which can then stop it.
func (m *Monitor) CountLetter(reader string, letter *recordbatch.Record, target uuid.UUID) {
	if !m.verdict.Load().objectedTo[target] {
		return
	}
	source, err := uuid.Parse(deadletter.TopicID(letter))
	if err != nil {
		return
	}
	m.letters.mu.Lock()
	defer m.letters.mu.Unlock()
	m.letters.bytes[flood{reader, source, target}] += int64(letter.Bytes())
}

// floods returns those that are not negligible. It forgets the ones whose target takes writes again.
func (c *letterCounts) floods(v *verdict) (floods []flood) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for f, bytes := range c.bytes {
		switch {
		case !v.objectedTo[f.target]:
			delete(c.bytes, f)
		case bytes > v.disk.negligibleBytes():
			floods = append(floods, f)
		}
	}
	return floods
}

// IsFlooding reports whether the dead letters of a group or queue stop the writes to a topic here.
func (m *Monitor) IsFlooding(reader string, topic uuid.UUID) bool {
	return slices.ContainsFunc(m.verdict.Load().floods, func(f flood) bool { return f.reader == reader && f.source == topic })
}
