package conf

import (
	"fmt"
	"strings"
	"testing"
)

func TestArchiveCredentialsAreNeverShown(t *testing.T) {
	for name, value := range map[string]string{
		"SKEIN_ARCHIVE_ACCESS_KEY": "hunter2", "SKEIN_ARCHIVE_SECRET_KEY": "hunter2", "SKEIN_ARCHIVE_SESSION_TOKEN": "hunter2",
		"SKEIN_ARCHIVE_URL": "s3://id:hunter2@bucket", "SKEIN_ARCHIVE_ENDPOINT": "https://store.example?key=hunter2",
	} {
		s, err := Load(nil, func(variable string) (string, bool) { return value, variable == name })
		if shown := fmt.Sprint(err, s.Shared()); strings.Contains(shown, "hunter2") || (err == nil) != (value == "hunter2") {
			t.Errorf("%s: %s", name, shown)
		}
	}
}
