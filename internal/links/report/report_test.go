package report

import "testing"

// Brokers and commands of 0.10.0 find the topic in the text.
func TestProblemOfKeepsTheReleasedText(t *testing.T) {
	const released = "topic a.b: read its configs: denied"
	if got := ProblemOf("a.b", "read its configs: %s", "denied"); got.Text != released || got.Topic != "a.b" {
		t.Errorf("got %+v, want the text %q", got, released)
	}
}
