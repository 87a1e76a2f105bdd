package client

import "testing"

// ServersForExamples starts a broker in this process that only takes records, for the examples of producers.
func ServersForExamples() (servers []string, stop func()) {
	t := &exampleTB{}
	f := newProduceFake(t, 1)
	f.create("orders", 12)
	return []string{f.addr(0)}, t.end
}

// exampleTB stands in for a test where there is none.
type exampleTB struct {
	testing.TB
	cleanups []func()
}

func (e *exampleTB) Helper()           {}
func (e *exampleTB) Cleanup(f func())  { e.cleanups = append(e.cleanups, f) }
func (e *exampleTB) Fatal(args ...any) { panic(args) }
func (e *exampleTB) end() {
	for _, f := range e.cleanups {
		f()
	}
}
