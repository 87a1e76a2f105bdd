package harness

import (
	"fmt"
	"testing"
)

func TestProcessKeepsLinesWhole(t *testing.T) {
	var p Process
	stdout, stderr := stream{&p, 0}, stream{&p, 1}
	fmt.Fprint(stdout, "first\nsec")
	fmt.Fprint(stderr, "warning\n")
	fmt.Fprint(stdout, "ond\nprompt: ")
	if got, want := p.Output(), "first\nwarning\nsecond\nprompt: "; got != want {
		t.Errorf("output %q, want %q", got, want)
	}
}
