package cli

import (
	"strings"
	"testing"
)

func TestGrowthSaysWhatHappensToKeyOrder(t *testing.T) {
	t.Parallel()
	b := startBroker(t)
	mustRun(t, b, "", "topics", "create", "t", "-p", "1")
	for _, c := range []struct{ args, want string }{
		{"-p 2 --dry-run", "can be consumed before its older ones"},
		{"-p 2", "can be consumed before its older ones"},
		{"-p 3 --keep-key-order", "get the records of each key in order"},
		{"--keep-key-order false", "write --keep-key-order=false"},
	} {
		r := run(t, b, "", append([]string{"topics", "config", "t"}, strings.Fields(c.args)...)...)
		if !strings.Contains(r.err, c.want) {
			t.Errorf("%s: %+v, want %q", c.args, r, c.want)
		}
	}
	if r := run(t, b, "", "topics", "config", "t", "-p", "4", "--dry-run"); r.err != "" {
		t.Errorf("with the setting, a dry run warns: %s", r.err)
	}
}
