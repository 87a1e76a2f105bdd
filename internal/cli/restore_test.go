package cli

import (
	"regexp"
	"strings"
	"testing"
)

func TestRestore(t *testing.T) {
	t.Parallel()
	b, from := startBroker(t), "--from=file://"+storeCuts(t)
	planned := mustRun(t, b, "", "restore", from, "--dry-run")
	restored := mustRun(t, b, "", "restore", from, "--margin=0", "--keep-records")
	repeated := mustRun(t, b, "", "restore", from, "--margin=0")
	golden(t, "restore", regexp.MustCompile(`Target: .*`).ReplaceAllString(planned+"\n"+restored+"\n"+repeated, "Target:   ..."))
	if records := b.Stored("orders", 1); len(records) != 1 || b.Count("orders") != 1 {
		t.Errorf("records %v", records)
	}
	for args, want := range map[string]string{
		"--as=new":                "--as needs exactly one --topic",
		"--topic=orders --as=a/b": "--as: invalid topic",
		"--skip=records":          "must be accounts, groups, schemas or existing",
		"--margin=-1":             "invalid --margin",
		"--at=whenever":           "--at",
		"--at=1d":                 "no consistent cut is as old",
		"--at=150s":               "never overwrites a topic, and these exist: orders",
		"--topic=missing":         "has topic missing",
	} {
		if r := run(t, b, "", append([]string{"restore", from}, strings.Fields(args)...)...); r.code == 0 || !strings.Contains(r.err, want) {
			t.Errorf("%s: %+v, want %q", args, r, want)
		}
	}
}
