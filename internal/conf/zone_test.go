package conf

import (
	"strings"
	"testing"
)

func TestZoneSettings(t *testing.T) {
	for _, tc := range []struct{ name, value, wantErr string }{
		{"SKEIN_ZONE", "eu-west-1a", ""},
		{"SKEIN_ZONE", "a,b", "up to 63"},
		{"SKEIN_ZONE", strings.Repeat("a", 64), "up to 63"},
		{"SKEIN_ZONE_NODE", "worker", "requires stateful-set"},
	} {
		_, err := Load(nil, func(name string) (string, bool) { return tc.value, name == tc.name })
		if (err == nil) != (tc.wantErr == "") || err != nil && !strings.Contains(err.Error(), tc.wantErr) {
			t.Errorf("%s=%s: %v, want %q", tc.name, tc.value, err, tc.wantErr)
		}
	}
}
