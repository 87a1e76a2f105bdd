//go:build integration

package twins

import (
	"slices"
	"testing"
)

// shrink removes steps for as long as the program fails in the same way. It tries long runs of
// steps first, and ends when no single step can go.
func shrink(p program, failure *mismatch, run func(program) *mismatch) (program, *mismatch) {
	for length := max(1, len(p.steps)/4); length > 0; {
		before := len(p.steps)
		for end := len(p.steps); end > 0; end -= length {
			shorter := p
			shorter.steps = slices.Concat(p.steps[:max(0, end-length)], p.steps[end:])
			if again := run(shorter); again != nil && again.kind == failure.kind {
				p, failure = shorter, again
			}
		}
		if length > 1 || len(p.steps) == before {
			length /= 2
		}
	}
	return p, failure
}

func TestShrinkKeepsOnlyTheCause(t *testing.T) {
	failure := &mismatch{kind: "the fault"}
	run := func(p program) *mismatch {
		has := func(number int) bool {
			return slices.ContainsFunc(p.steps, func(s step) bool { return s.number == number })
		}
		switch {
		case !has(3):
			return &mismatch{kind: "another fault"}
		case has(4) && has(17):
			return failure
		}
		return nil
	}
	got, _ := shrink(generate(1), failure, run)
	if want := generate(1).only("3,4,17"); got.String() != want.String() {
		t.Errorf("got %v\nwant %v", got, want)
	}
}
