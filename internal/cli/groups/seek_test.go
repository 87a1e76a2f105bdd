package groups

import (
	"bytes"
	"encoding/json"
	"strings"
	"testing"
	"time"

	"github.com/skeinmq/skein/internal/cli/command"
)

func TestSeekTargets(t *testing.T) {
	for to, want := range map[string]struct{ request, warning string }{
		"5":           {`"to":"offset","offset":5`, ""},
		"+5":          {`"to":"shift","shift":5`, ""},
		"-5":          {`"to":"shift","shift":-5`, ""},
		"-1d":         {`"time":"2025-12-31T00:00:00Z"`, ""},
		"@1767225600": {`"time":"1970-`, "looks like seconds"},
		"2030-06-15":  {`"time":"2030-06-`, "in the future"},
	} {
		var stderr bytes.Buffer
		a := commands{Env: &command.Env{Err: &stderr, Now: func() time.Time { return time.Unix(1767225600, 0) }}}
		request, err := a.seekRequest(to)
		body, _ := json.Marshal(request)
		if err != nil || !strings.Contains(string(body), want.request) ||
			!strings.Contains(stderr.String(), want.warning) || (stderr.Len() == 0) != (want.warning == "") {
			t.Errorf("--to %s: request %s, stderr %q, error %v", to, body, &stderr, err)
		}
	}
}
