//go:build kube

package kube

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/skeinmq/skein/test/harness"
)

// securedValues returns values for one broker of 0.6.0, with the given topics and users.
func securedValues(topics, users string) string {
	return fmt.Sprintf(`
replicas: 1
minReadySeconds: 0
image: {tag: released}
security: {enabled: true}
apply: {topics: [%s], users: [%s]}
`, topics, users)
}

func topicWithRetention(retention string) string {
	return fmt.Sprintf("{name: orders, partitions: 1, config: {retention: %s}}", retention)
}

// What an operator has changed by hand outlasts every upgrade that does not change the same entry.
func TestUpgradesApplyOnlyTheirChanges(t *testing.T) {
	forEachHelm(t, func(t *testing.T, r *release) {
		const users = "{name: shop}, {name: worker}, {name: billing}"
		values := securedValues(topicWithRetention("1h"), users)
		r.upgrade(chart060(t), values)
		leaked := r.password("skein-user-shop")
		deleted := r.password("skein-user-worker")
		r.admin("by-hand", "users passwd shop --new-password-file -")
		r.admin("", "users delete worker --yes")
		r.admin("", "topics config orders --retention 30d")
		r.admin("first-order\n", "produce orders")
		expectManualChanges := func() {
			t.Helper()
			r.expectLogin("shop", "by-hand", leaked)
			r.expectLogin("worker", "", deleted)
			r.expectRetention("orders", "30d")
		}

		t.Log("the first upgrade applies only a Secret that was edited for it")
		r.editSecret("skein-user-billing", "edited")
		r.upgrade(Chart(), values)
		expectManualChanges()
		r.expectLogin("billing", "edited")

		t.Log("a new image, after the Job has expired")
		r.succeed(r.kubectl("delete", "job", "skein-apply"))
		oldPods := r.node.readyPods()
		r.upgrade(Chart(), "image: {tag: dev}", "--reuse-values", "--wait")
		r.node.await(t, 1, oldPods...)
		expectManualChanges()

		t.Log("a mistake fails in one run, and the next upgrade tries again")
		withQueue := "apply: {queues: [{name: mailer, topics: [emails]}]}"
		r.lastLog()
		r.pods.mayFail.Store(true)
		r.fail(r.upgradeCommand(Chart(), withQueue, "--reuse-values"), "topic emails does not exist")
		r.pods.mayFail.Store(false)
		if _, runs := r.lastLog(); runs != 1 {
			t.Errorf("the Job ran %d times, want 1", runs)
		}
		r.admin("", "topics create emails --partitions 1")
		r.upgrade(Chart(), withQueue, "--reuse-values")
		if log, _ := r.lastLog(); !strings.Contains(log, "mailer created") {
			t.Fatalf("the queue was not created:\n%s", log)
		}
		expectManualChanges()

		t.Log("blank values are rejected")
		r.fail(r.upgradeCommand(Chart(), "apply: {topics: ["+topicWithRetention("")+"]}", "--reuse-values"), "config.retention has no value")

		t.Log("scaling")
		r.upgrade(Chart(), "{}", "--reuse-values", "--set", "replicas=2")
		r.node.await(t, 2)
		expectManualChanges()
		if out := r.admin("", "consume orders"); !strings.Contains(out, "first-order") {
			t.Errorf("the record is gone:\n%s", out)
		}

		t.Log("a changed entry is applied, but lowers no retention")
		for _, step := range [][2]string{{"2h", "30d"}, {"40d", "40d"}, {"1h", "40d"}} {
			r.upgrade(Chart(), "apply: {topics: ["+topicWithRetention(step[0])+"]}", "--reuse-values")
			r.expectRetention("orders", step[1])
		}
		r.expectLogin("shop", "by-hand", leaked)
	})
}

// An upgrade from the last release applies nothing, and repeating it does not change the manifest.
func TestRepeatedUpgradeKeepsTheManifest(t *testing.T) {
	forEachHelm(t, func(t *testing.T, r *release) {
		values := securedValues(topicWithRetention("1h"), "{name: shop}")
		r.upgrade(r.lastRelease(), values)
		r.admin("", "topics config orders --retention 30d")
		r.upgrade(Chart(), values)
		r.expectRetention("orders", "30d")

		values = securedValues(topicWithRetention("2h"), "{name: shop}")
		r.upgrade(Chart(), values)
		installed := r.succeed(r.helmCommand("get", "manifest", "skein"))
		r.admin("", "topics config orders --retention 20d")
		r.upgrade(Chart(), values)
		r.expectRetention("orders", "20d")
		if repeated := r.succeed(r.helmCommand("get", "manifest", "skein")); repeated != installed {
			t.Errorf("the manifest has changed from\n%s\nto\n%s", installed, repeated)
		}
	})
}

// A Job waits for a Secret, the release is rolled back, and then the Secret is created.
func TestLateSecretSwapsNoPasswords(t *testing.T) {
	forEachHelm(t, func(t *testing.T, r *release) {
		const users = "{name: shop}, {name: worker}"
		values := securedValues("", users)
		withLateUser := func(name string) string {
			return securedValues("", fmt.Sprintf("{name: %[1]s, passwordSecret: %[1]s-login}, %s", name, users))
		}
		timeOutAndRollBack := func(chart, user string) {
			t.Helper()
			r.fail(r.upgradeCommand(chart, withLateUser(user), "--timeout=5s"), "post-upgrade hooks failed")
			r.rollback()
		}
		r.upgrade(chart060(t), values)
		shop := r.password("skein-user-shop")
		worker := r.password("skein-user-worker")
		createLateSecret := func(user string) {
			t.Helper()
			r.createSecret(user+"-login", user)
			r.pods.runRound()
			r.expectLogin("shop", shop, user)
			r.expectLogin("worker", worker, shop)
		}

		t.Log("the first upgrade is rolled back")
		timeOutAndRollBack(Chart(), "billing")
		createLateSecret("billing")

		t.Log("a Job of 0.6.0 is left over")
		timeOutAndRollBack(chart060(t), "audit")
		r.upgrade(Chart(), values)
		createLateSecret("audit")

		t.Log("a later upgrade is rolled back, and repeated")
		timeOutAndRollBack(Chart(), "search")
		createLateSecret("search")
		r.upgrade(Chart(), withLateUser("search"))
		r.expectLogin("search", "search", shop)
		r.expectLogin("shop", shop, "search")
	})
}

func TestRollbackChangesNoPassword(t *testing.T) {
	forEachHelm(t, func(t *testing.T, r *release) {
		values := securedValues("", "{name: shop}, {name: worker}")
		r.upgrade(chart060(t), values)
		admin := r.password("skein-admin")
		shop := r.password("skein-user-shop")
		worker := r.password("skein-user-worker")

		t.Log("the generated Secrets survive the first upgrade and its rollback")
		r.upgrade(Chart(), values)
		r.rollback()
		r.upgrade(Chart(), values)
		r.expectSecret("skein-admin", admin)
		r.expectSecret("skein-user-shop", shop)
		r.expectSecret("skein-user-worker", worker)

		if r.isHelm3 {
			t.Log("Helm 3 does not roll back past the first rotation of a Secret from 0.6.0")
			r.editSecret("skein-user-shop", "first")
			r.succeed(r.kubectl("delete", "secret", "skein-user-worker"))
			r.upgrade(Chart(), values)
			r.fail(r.helmCommand("rollback", "skein"), "no Secret with the name")
			r.expectSecret("skein-user-shop", "first")
			r.expectLogin("shop", "first", shop)
			r.upgrade(Chart(), values)
			worker = r.password("skein-user-worker")
		}

		t.Log("one Secret is edited, and one is generated again")
		r.editSecret("skein-user-shop", "rotated")
		r.succeed(r.kubectl("delete", "secret", "skein-user-worker"))
		r.upgrade(Chart(), values)
		generated := r.password("skein-user-worker")
		expectRotation := func() {
			t.Helper()
			r.expectSecret("skein-user-shop", "rotated")
			r.expectSecret("skein-user-worker", generated)
			r.expectLogin("shop", "rotated", shop)
			r.expectLogin("worker", generated, worker)
		}
		expectRotation()
		r.rollback()
		expectRotation()
		r.upgrade(Chart(), values)
		expectRotation()
	})
}

// Flux appends a digest to the chart's version.
func TestVersionWithBuildMetadata(t *testing.T) {
	forEachHelm(t, func(t *testing.T, r *release) {
		const version = "0.7.0+4fda46fd8c4e"
		dir := t.TempDir()
		r.succeed(r.helmCommand("package", Chart(), "--version", version, "--app-version", version, "--destination", dir))
		chart := filepath.Join(dir, "skein-"+version+".tgz")
		values := securedValues(topicWithRetention("1h"), "{name: shop}")
		r.upgrade(chart060(t), values)
		shop := r.password("skein-user-shop")
		r.upgrade(chart, values)
		r.expectLogin("shop", shop)

		t.Log("a parent chart installs it on empty volumes, beside the Secrets that were kept")
		r.uninstall()
		r.node.Cluster.Wipe(t, 0)
		parent := filepath.Join(dir, "parent")
		must(t, os.MkdirAll(filepath.Join(parent, "charts"), 0o755))
		must(t, os.Rename(chart, filepath.Join(parent, "charts", filepath.Base(chart))))
		must(t, os.WriteFile(filepath.Join(parent, "Chart.yaml"), []byte(`
{apiVersion: v2, name: parent, version: 1.0.0, dependencies: [{name: skein, version: "*", condition: skein.enabled}]}
`), 0o644))
		r.upgrade(parent, "skein:"+strings.ReplaceAll(values, "\n", "\n  "), "--set", "skein.enabled=true,skein.image.tag=")
		r.expectLogin("shop", shop)
		r.expectRetention("orders", "1h")
	})
}

// `helm template` feeds kubectl, with the command of docs/deploy/gitops.md.
func TestTemplateIntoKubectl(t *testing.T) {
	forEachHelm(t, func(t *testing.T, r *release) {
		r.succeed(r.kubectl("create", "namespace", namespace))
		deploy := func(chart, retention, tag string, wantRuns int) string {
			t.Helper()
			values := fmt.Sprintf("{replicas: 1, minReadySeconds: 0, security: {enabled: false}, image: {tag: %s}, apply: {topics: [%s]}}", tag, topicWithRetention(retention))
			manifest := r.succeed(r.helmCommand("template", "skein", chart, "--values", tempFile(t, []byte(values))))
			apply := r.kubectl("apply", "--filename=-", "--prune", "--prune-allowlist=batch/v1/Job", "--selector=app.kubernetes.io/instance=skein")
			apply.Stdin = strings.NewReader(manifest)
			r.succeed(apply)
			harness.Eventually(t, ready, "the Job is complete", func() bool {
				return r.succeed(r.kubectl("get", "jobs", "--output=jsonpath={.items[*].status.succeeded}")) == "1"
			})
			log, runs := r.lastLog()
			if runs != wantRuns {
				t.Fatalf("with the retention %s and the tag %s, the Job ran %d times, want %d", retention, tag, runs, wantRuns)
			}
			return log
		}
		deploy(chart060(t), "1h", "released", 1)
		for _, retention := range []string{"2h", "3h"} {
			if log := deploy(Chart(), retention, "released", 1); !strings.Contains(log, "orders changed") {
				t.Errorf("the retention %s was not applied:\n%s", retention, log)
			}
		}
		deploy(Chart(), "3h", "released", 0)
		deploy(Chart(), "3h", "dev", 1)
		if log := deploy(Chart(), "2h", "dev", 1); !strings.Contains(log, "keeps retention 3h") {
			t.Errorf("the retention was lowered:\n%s", log)
		}
		deploy(Chart(), "2h", "dev", 0)
	})
}
