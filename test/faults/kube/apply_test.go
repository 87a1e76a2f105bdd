//go:build kube

package kube

import (
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/skeinmq/skein/test/harness"
)

// The values file of docs/deploy/kubernetes.md yields a secured cluster that runs an application's jobs.
func TestValuesConfigureTheCluster(t *testing.T) {
	page, err := os.ReadFile(filepath.Join(harness.Root(), "docs", "deploy", "kubernetes.md"))
	must(t, err)
	values := tempFile(t, regexp.MustCompile("(?s)```yaml\n(.*?)```").FindSubmatch(page)[1])
	n := startNode(t)
	pods := startJobRunner(t, n)

	// upgrade omits --wait, so the Job starts before the brokers are ready.
	upgrade := func(wantChanges int, flags ...string) {
		t.Helper()
		n.Plane.helm(t, Chart(), append(flags, "--values", values)...)
		if len(pods.logs) != 1 {
			t.Fatalf("Helm returned after %d runs of the Job, want 1", len(pods.logs))
		}
		changes := regexp.MustCompile(`(?m)^\w+ (of )?\S+ (created|changed)`).FindAllString(<-pods.logs, -1)
		if len(changes) != wantChanges {
			t.Fatalf("the Job reports %q, want %d changes", changes, wantChanges)
		}
	}
	// login returns a function that runs a command with the password that the Secret has now.
	login := func(user, secret string) func(stdin, line, want string) string {
		flags := []string{
			"--broker=https://skein:9250", "--user=" + user,
			"--ca-file=" + tempFile(t, n.Plane.secret(t, "skein-tls")["ca.crt"]),
			"--password-file=" + tempFile(t, n.Plane.secret(t, secret)["password"]),
		}
		return func(stdin, line, want string) string {
			t.Helper()
			words := strings.Fields(line)
			out, err := pods.exec(stdin, slices.Insert(words, 1, flags...)...)
			wantFailure := strings.HasPrefix(want, "status 4")
			if !strings.Contains(out, want) || (err != nil) != wantFailure {
				t.Fatalf("%s as %s: %v\n%s\nwant %q", line, user, err, out, want)
			}
			return out
		}
	}

	upgrade(8)
	admin := login("admin", "skein-admin")
	shop := login("shop", "skein-user-shop")
	worker := login("worker", "skein-user-worker")
	const work = "queues work mailer --topic emails --num 1 -- cat"
	shop("first-job\n", "produce emails", "")
	worker("", work, "first-job")
	shop("", "queues receive mailer --topic emails", "status 403")

	state := func() string {
		return admin("", "users list --json", "updated") + admin("", "schedules list --outcomes=false --json", "nextRun")
	}
	before := state()
	upgrade(0)
	if after := state(); after != before {
		t.Errorf("a second upgrade changed\n%s\nto\n%s", before, after)
	}

	rotated := object{"stringData": object{"password": "rotated\n"}}
	must(t, n.Plane.call("PATCH", paths["Secret"]+"/skein-user-shop", rotated, nil))
	upgrade(1, "--set", "replicas=4")
	n.await(t, 4)
	shop("", "whoami", "status 401")
	shop = login("shop", "skein-user-shop")
	shop("second-job\n", "produce emails", "")
	worker("", work, "second-job")
}

func tempFile(t *testing.T, content []byte) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), "file")
	must(t, os.WriteFile(path, content, 0o600))
	return path
}
