package topology

import "testing"

func TestTypedSettingsRoundTrip(t *testing.T) {
	for name, texts := range map[string]map[string]string{
		"retentionBytes": {"10": "10B", "1500": "1500B", "1.5 GiB": "1536MiB", "10\u00a0MB": "10000000B", "Unlimited": "none"},
		"retentionMs":    {"36h": "1d12h", "2d 4h": "2d4h", "1h0m0s": "1h", "1 year": "365d", "-1": "none"},
	} {
		s, _ := FindTopicSetting(name)
		for text, want := range texts {
			value, err := s.ParseTyped(text)
			again, _ := s.ParseTyped(want)
			if got := s.Format(value, "none"); err != nil || got != want || again != value {
				t.Errorf("%s %q is formatted as %q, want %q; error: %v", name, text, got, want, err)
			}
		}
	}
}

// Brokers of the last release read the stored text too.
func TestQueueStartIsStoredInItsPlainSpelling(t *testing.T) {
	defaults := DefaultQueueSettings("q", false)
	for text, want := range map[string]string{"2026-03-01 08:00 UTC": "2026-03-01T08:00Z", "2 hours ago": "2h"} {
		s, err := defaults.Patched([]byte(`{"from":"`+text+`"}`), defaults)
		if err != nil || s.From != want {
			t.Errorf("%q is stored as %q, want %q; error: %v", text, s.From, want, err)
		}
	}
}
