//go:build kube

package kube

import (
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/skeinmq/skein/test/harness"
)

// quoted returns the first group of the first match in a page of the manual.
func quoted(t *testing.T, page, pattern string) string {
	t.Helper()
	text, err := os.ReadFile(filepath.Join(harness.Root(), page))
	must(t, err)
	match := regexp.MustCompile(pattern).FindSubmatch(text)
	if match == nil {
		t.Fatalf("%s has no match of %s", page, pattern)
	}
	return string(match[1])
}

// guide prepares the `helm upgrade` command of a page that has some flag, with the text of values.yaml.
func (r *release) guide(page, flag, values string, extra ...string) *exec.Cmd {
	r.t.Helper()
	line := quoted(r.t, page, `(?m)^helm (upgrade [^#\n]*`+flag+`[^#\n]*)`)
	line = strings.Replace(line, "deploy/helm/skein", Chart(), 1)
	line = strings.Replace(line, "values.yaml", tempFile(r.t, []byte(values)), 1)
	args := append(strings.Fields(line), "--disable-openapi-validation")
	return r.helmCommand(append(args, extra...)...)
}

// An operator who follows the manual changes the count only by naming one.
func TestGuidesKeepTheCount(t *testing.T) {
	forEachHelm(t, func(t *testing.T, r *release) {
		const page = "docs/deploy/kubernetes.md"
		values := quoted(t, page, "(?s)```yaml\n(.*?)```") + "minReadySeconds: 0\n"
		expect := func(want int) {
			t.Helper()
			if got := r.node.Plane.replicas(t); got != want {
				t.Fatalf("the count is %d, want %d", got, want)
			}
		}
		r.succeed(r.guide(page, "--install", values, "--create-namespace"))
		expect(3)
		r.succeed(r.guide(page, "replicas=4", values))
		expect(4)

		t.Log("the file is edited, and the command repeated")
		values = strings.Replace(values, "- name: emails\n", "- name: emails\n      config: {retention: 8d}\n", 1)
		r.succeed(r.guide(page, "--install", values))
		r.expectRetention("emails", "8d")
		expect(4)

		t.Log("a misspelled topic fails an upgrade, which Helm rolls back")
		automatic := "--rollback-on-failure"
		if r.isHelm3 {
			automatic = "--atomic"
		}
		misspelled := strings.Replace(values, "mailer, topics: [emails]", "mailer, topics: [emials]", 1)
		r.pods.mayFail.Store(true)
		r.fail(r.guide(page, "--install", misspelled, automatic), "has been rolled back")
		r.pods.mayFail.Store(false)
		expect(4)

		t.Log("something else scales, and both directions of an upgrade keep its count")
		r.succeed(r.kubectl("scale", "statefulset", "skein", "--replicas=3"))
		r.succeed(r.guide("docs/operate/upgrading.md", "--wait", values))
		expect(3)
		r.succeed(r.guide("docs/operate/upgrading.md", "--no-hooks", values))
		expect(3)
	})
}

// The commands of docs/operate/upgrading.md lead from the last release to this one and back.
func TestGuidesUpgradeAndReturn(t *testing.T) {
	forEachHelm(t, testUpgradeAndReturn)
}

func testUpgradeAndReturn(t *testing.T, r *release) {
	const page = "docs/operate/upgrading.md"
	r.upgrade(r.lastRelease(), "{replicas: 1, minReadySeconds: 0, security: {enabled: true}}", "--set-string", "image.tag=old", "--wait")
	r.node.await(t, 1)
	r.admin("", "topics create orders --partitions 1")
	r.admin("first-order\n", "produce orders")

	change := func(flag, tag, retention string) {
		t.Helper()
		values := strings.Replace(securedValues(topicWithRetention(retention), "{name: shop}"), "released", tag, 1)
		oldPods := r.node.readyPods()
		r.succeed(r.guide(page, flag, values))
		r.node.await(t, 1, oldPods...)
		image := r.succeed(r.kubectl("get", "pod", "skein-0", "--output=jsonpath={.spec.containers[0].image}"))
		if image != "skein:"+tag {
			t.Fatalf("the broker runs %s, want the tag %s", image, tag)
		}
		r.expectLogin("shop", r.password("skein-user-shop"))
		if out := r.admin("", "consume orders"); !strings.Contains(out, "first-order") {
			t.Errorf("with the tag %s, the record is gone:\n%s", tag, out)
		}
	}
	change("--wait", "dev", "10d")
	r.expectRetention("orders", "10d")
	change("--no-hooks", "old", "10d")
	change("--wait", "dev", "20d")
	r.expectRetention("orders", "20d")
}
