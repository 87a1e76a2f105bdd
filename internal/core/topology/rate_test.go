package topology

import (
	"encoding/json"
	"errors"
	"strings"
	"testing"
)

func TestParseRate(t *testing.T) {
	for text, want := range map[string]string{
		"100/1m": "100/1m", "100/m": "100/1m", " 100 / min ": "100/1m", "100 per minute": "100/1m", "100/60s": "100/1m",
		"10/s": "10/1s", "3/5 seconds": "3/5s", "1/1h30m": "1/1h30m", "1/0.5s": "1/500ms", "7/day": "7/1d",
		"": "", "0": "", "none": "",
	} {
		rate, err := ParseRate(text)
		again, _ := ParseRate(rate.String())
		if err != nil || rate.String() != want || again != rate {
			t.Errorf("%q is %q, %v; want %q", text, rate, err, want)
		}
	}
	for _, text := range []string{
		"100", "100/", "/s", "0/s", "-1/s", "0.5/s", "1 0/s", "1e3/s", "10/0s", "10/-1s", "10/60", "10/M", "10/month", "10/2d",
		"10/1us", "10/s/s", "1000000001/s", "99999999999999999999/s",
	} {
		if rate, err := ParseRate(text); !errors.Is(err, ErrInvalid) || !strings.Contains(err.Error(), "maxRate") {
			t.Errorf("%q is %q, %v", text, rate, err)
		}
	}
}

func TestUnsetQueueLimitsAreOmitted(t *testing.T) {
	defaults := DefaultQueueSettings("q", false)
	for set, unset := range map[string]string{
		`{"maxPerKey":4}`: `{"maxPerKey":0}`, `{"maxRate":"10/s"}`: `{"maxRate":null}`, `{"maxRate":"1/h"}`: `{"maxRate":0}`,
	} {
		limited, err := defaults.Patched([]byte(set), defaults)
		if err != nil || limited.MaxPerKey == 0 && limited.MaxRate.IsZero() {
			t.Errorf("%s gives %+v, %v", set, limited, err)
		}
		plain, err := limited.Patched([]byte(unset), defaults)
		encoded, _ := json.Marshal(plain)
		if err != nil || !strings.HasSuffix(string(encoded), `"paused":false}`) {
			t.Errorf("%s gives %s, %v", unset, encoded, err)
		}
	}
}
