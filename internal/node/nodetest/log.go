package nodetest

import (
	"strings"
	"sync"
	"testing"
)

// logBuffer collects a broker's warnings and errors.
type logBuffer struct {
	mu   sync.Mutex
	text strings.Builder
}

func (l *logBuffer) Write(p []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.text.Write(p)
}

func (l *logBuffer) String() string {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.text.String()
}

// Log returns the warnings and errors that the broker has logged.
func (b *Broker) Log() string { return b.log.String() }

// CheckNoPanic fails t if the broker has logged a recovered panic.
func (b *Broker) CheckNoPanic(t testing.TB) {
	t.Helper()
	for line := range strings.Lines(b.log.String()) {
		if strings.Contains(line, "panic") {
			t.Fatal(line)
		}
	}
}
