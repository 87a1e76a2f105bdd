//go:build integration

package cli

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/skeinmq/skein/client"
	"github.com/skeinmq/skein/internal/base/integration"
)

func TestConsumeSearch(t *testing.T) {
	integration.Test(t)
	t.Parallel()
	b := startBroker(t)
	b.Create("orders", 2)
	for i, day := range []int{20, 21, 23, 22, 25, 24} {
		b.Add("orders", i/4, client.Record{
			Timestamp: time.Date(2024, 12, day, 0, 0, 0, 0, time.UTC), Key: []byte{0, byte(day)}, Value: fmt.Append(nil, "d", day),
			Headers: []client.Header{{Name: "odd", Value: fmt.Append(nil, day%2 == 1)}},
		})
	}
	for flags, want := range map[string]result{
		"--contains D22":                {"d22 ", "Found 1 in 6 records.\n", 0},
		"--contains none":               {"", "Found 0 in 6 records.\n", 0},
		"--key 0015":                    {"d21 ", "Found 1 in 6 records.\n", 0},
		"--key 0015\u200b":              {"d21 ", `Searched for records where the key is "0015\u200b" or "0015".` + "\nFound 1 in 6 records.\n", 0},
		"--header odd=true -n 2":        {"d21 d23 ", "Found 2 in 3 records; stopped before the end.\n", 0},
		"--header odd --header other":   {"", "Found 0 in 6 records.\n", 0},
		"--contains d2 --scan-limit 2":  {"d20 d21 ", "Found 2 in 2 records; stopped at --scan-limit.\n", 0},
		"--contains d24 --scan-limit 6": {"d24 ", "Found 1 in 6 records.\n", 0},
		"--until 2024-12-22T00:00:00Z":  {"d20 d21 ", "Found 2 in 6 records.\n", 0},
		"--key 0015 --follow -n 1":      {"d21 ", "Found 1 in 2 records; stopped before the end.\n", 0},
		"--from 2024-12-23T00:00:00Z --until 2024-12-25T00:00:00Z": {"d23 d24 ", "Found 2 in 4 records.\n", 0},
	} {
		if got := run(t, b, "", append([]string{"consume", "orders", "-f", "%v "}, strings.Fields(flags)...)...); got != want {
			t.Errorf("%s: got %+v, want %+v", flags, got, want)
		}
	}
	for flags, want := range map[string]string{
		"--contains x -g g":    "would commit",
		"--scan-limit -1":      "must not be negative",
		"--until soon":         "--until",
		"--from 1h --until 2h": "not after the start",
	} {
		if got := run(t, b, "", append([]string{"consume", "orders"}, strings.Fields(flags)...)...); got.code != 2 || !strings.Contains(got.err, want) {
			t.Errorf("%s: got %+v, want a usage error with %q", flags, got, want)
		}
	}
}

func TestConsumeSearchesDecodedRecords(t *testing.T) {
	t.Parallel()
	b := startBroker(t)
	b.Create("totals", 1)
	b.Do("POST /registry/subjects/totals-value/versions", `{"schema":"\"long\""}`, nil)
	b.Add("totals", 0, client.Record{Value: []byte("\x00\x00\x00\x00\x01\x54")}, client.Record{Value: []byte("\x00\x00\x00\x00\x01\x02")})
	if got := mustRun(t, b, "", "consume", "totals", "--decode", "--contains", "42"); got != "42\n" {
		t.Errorf("found %q, want 42", got)
	}
	if got := run(t, b, "", "consume", "totals", "--contains", "42"); got.out != "" || !strings.Contains(got.err, "add --decode") {
		t.Errorf("got %+v, want no match and a hint", got)
	}
}
