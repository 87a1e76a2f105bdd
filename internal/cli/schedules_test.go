//go:build integration

package cli

import (
	"strings"
	"testing"
)

func TestSchedules(t *testing.T) {
	t.Parallel()
	b := startBroker(t)
	const set = `set leap -t reports --value {"a":"<b>"} -k eu -H x=1 --cron @yearly --time-zone Asia/Tokyo`
	for _, c := range []struct {
		line string
		code int
		want string
	}{
		{set, 0, "Schedule leap created. Next run: "},
		{"create other -t jobs --value text --every 1d", 0, "Schedule other created."},
		{"pause leap", 0, "Schedule leap paused."},
		{set, 0, "Schedule leap set. It is paused."},
		{"list -t reports", 0, "STATE RECENT JOBS leap reports @yearly (Asia/Tokyo) - - paused"},
		{"resume leap", 0, "-12-31T15:00:00Z"},
		{"get leap", 0, `Key "eu" Value {"a":"<b>"} Headers [["x","1"]]`},
		{"get leap", 0, "Queues none that you may see reads this topic"},
		{"list -t reports", 0, "active (no queue reads its topic)"},
		{"set other -t jobs --value text --every 2days --skip-if-unfinished --json", 0, `"skipIfUnfinished": true`},
		{"run other", 0, "Schedule other w"},
		{"run missing", 1, "See 'broker schedules list'"},
		{"describe other --json", 0, `"text": true`},
		{"delete leap other --yes", 0, "Schedule other deleted."},
		{"list --json", 0, `"schedules": []`},
		{"pause leap", 1, "See 'broker schedules list'"},
		{"set a -t jobs --value 1", 2, "either --every or --cron"},
		{"set a -t jobs --every 1s", 2, "--topic and --value are required"},
		{"set a -t jobs --value 1 --every 60", 1, "with its unit"},
	} {
		r := run(t, b, "", strings.Fields("schedules "+c.line)...)
		if got := strings.Join(strings.Fields(r.out+r.err), " "); r.code != c.code || !strings.Contains(got, c.want) {
			t.Errorf("%s: got %+v, want %q", c.line, r, c.want)
		}
	}
}
