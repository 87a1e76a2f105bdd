package data

import (
	"runtime"
	"strings"
	"testing"
	"time"

	"github.com/google/uuid"
	"github.com/skeinmq/skein/internal/core/topology"
)

// A log whose files are opened on a slow disk is locked meanwhile. Who lists topics waits for that, and holds up nobody who finds
// or makes other logs.
func TestTopicsDoesNotBlockOtherLogs(t *testing.T) {
	s := &Store{logs: &logTable{byID: map[topology.LogID]*log{}, byTopic: map[uuid.UUID][]*log{}}}
	l := s.logs.getOrCreate(topology.LogID{Topic: uuid.New()})
	l.end = 1
	l.mu.Lock()
	listed := make(chan int)
	go func() { listed <- len(s.Topics()) }()
	for stacks := make([]byte, 1<<20); !waitsInTopics(string(stacks[:runtime.Stack(stacks, true)])); {
		runtime.Gosched()
	}
	made := make(chan struct{})
	go func() {
		defer close(made)
		s.logs.getOrCreate(topology.LogID{Topic: uuid.New()})
	}()
	select {
	case <-made:
	case <-time.After(20 * time.Second):
		t.Error("no log can be made")
	}
	l.mu.Unlock()
	if n := <-listed; n != 1 {
		t.Errorf("%d topics", n)
	}
	<-made
}

// waitsInTopics reports whether a goroutine waits for a mutex in Topics.
func waitsInTopics(stacks string) bool {
	for g := range strings.SplitSeq(stacks, "\n\n") {
		if state, _, _ := strings.Cut(g, "\n"); strings.Contains(state, "Mutex.Lock") && strings.Contains(g, "(*Store).Topics(") {
			return true
		}
	}
	return false
}
