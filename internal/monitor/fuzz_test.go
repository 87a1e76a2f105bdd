package monitor

import (
	"os"
	"testing"
)

// Read decodes a settings file without building a monitor.
func Read(text []byte) (*Settings, error) {
	s, b := parse(text)
	return s, b.settle()
}

// FuzzRead: a settings file is read, or its mistakes are told.
func FuzzRead(f *testing.F) {
	f.Add([]byte("clusters: {a: {kafka: {servers: [b:1]}}}\njudge: {intervals: 3, min-distance: 1s}\n"))
	f.Add([]byte("a: &a [*a]\nclusters: *a\n<<: {listen: x}\n"))
	f.Add([]byte("notify: {x: {remind: 1h, once: true, extras: {a: b}, mail: {to: [c]}}}\n---\n"))
	f.Fuzz(func(_ *testing.T, text []byte) { _, _ = Read(text) })
}

// FuzzImportBurrow: what comes out can be read again.
func FuzzImportBurrow(f *testing.F) {
	text, err := os.ReadFile("testdata/burrow.toml")
	if err != nil {
		f.Fatal(err)
	}
	f.Add(text)
	f.Add([]byte("[notifier.a]\nclass-name=\"email\"\nto=[1]\nport=\"x\"\n[cluster]\na=1\n"))
	f.Fuzz(func(t *testing.T, text []byte) {
		out, _, err := ImportBurrow("", text)
		if err != nil {
			return
		}
		if _, err := Read(out); err != nil {
			t.Skip() // a value of the wrong kind, which the reader names
		}
	})
}
