//go:build kube

package kube

import (
	"regexp"
	"strings"
	"testing"

	"github.com/skeinmq/skein/test/harness"
)

// oneBroker are values that say nothing about security.
const oneBroker = "replicas: 1\nminReadySeconds: 0\n"

// anonymous runs a command line of the CLI without TLS or a login.
func (r *release) anonymous(stdin, line string) (string, error) {
	harness.Eventually(r.t, ready, "the pods are rolled out", r.isRolledOut)
	return r.pods.exec(stdin, append(strings.Fields(line), "--broker=http://skein:9250")...)
}

// expectOpen checks that anyone can read the record "hello".
func (r *release) expectOpen() {
	r.t.Helper()
	if out, err := r.anonymous("", "consume greetings"); err != nil || !strings.Contains(out, "hello") {
		r.t.Fatalf("an anonymous client cannot read the record: %v\n%s", err, out)
	}
}

// expectSecured checks that admin can read the record "hello", and that others cannot.
func (r *release) expectSecured() {
	r.t.Helper()
	if out := r.admin("", "consume greetings"); !strings.Contains(out, "hello") {
		r.t.Fatalf("the record is gone:\n%s", out)
	}
	if out, err := r.anonymous("", "consume greetings"); err == nil {
		r.t.Fatalf("a client reads without TLS:\n%s", out)
	}
	ca := tempFile(r.t, r.node.Plane.secret(r.t, "skein-tls")["ca.crt"])
	if out, _ := r.pods.exec("", "consume", "greetings", "--broker=https://skein:9250", "--ca-file="+ca); !strings.Contains(out, "401") {
		r.t.Fatalf("a client without a login does not get 401:\n%s", out)
	}
}

// expectAdminPassword checks the Secret and the broker. The node mounts a Secret only when a pod starts.
func (r *release) expectAdminPassword(valid string, invalid ...string) {
	r.t.Helper()
	r.expectSecret("skein-admin", valid)
	harness.Eventually(r.t, ready, "the pods are rolled out", r.isRolledOut)
	r.node.await(r.t, 1, r.node.deletePod(r.t, 0))
	r.expectLogin("admin", valid, invalid...)
}

// deleteStatefulSet leaves the pods running, as when the volumes are enlarged.
func (r *release) deleteStatefulSet() {
	r.t.Helper()
	r.succeed(r.kubectl("delete", "statefulset", "skein", "--cascade=orphan"))
}

func TestDefaultIsSecured(t *testing.T) {
	forEachHelm(t, func(t *testing.T, r *release) {
		notes := r.succeed(r.upgradeCommand(Chart(), oneBroker))
		commands := regexp.MustCompile(`(?s)echo (\w+) \| [^\n]* /broker (produce .*?)\n.*? /broker (consume .*?)\n`).FindStringSubmatch(notes)
		if commands == nil {
			t.Fatalf("the notes have no produce and consume:\n%s", notes)
		}
		record, produce, consume := commands[1], commands[2], commands[3]
		r.admin(record+"\n", produce)
		if out := r.admin("", consume); !strings.Contains(out, record) {
			t.Fatalf("%s printed %q", consume, out)
		}
		r.expectSecured()

		t.Log("a rollback keeps a password that was edited or generated again")
		first := r.password("skein-admin")
		r.upgrade(Chart(), oneBroker)
		r.editSecret("skein-admin", "edited")
		r.succeed(r.helmCommand("rollback", "skein", "1"))
		r.expectAdminPassword("edited", first)
		r.succeed(r.kubectl("delete", "secret", "skein-admin"))
		r.upgrade(Chart(), oneBroker)
		generated := r.password("skein-admin")
		r.succeed(r.helmCommand("rollback", "skein", "1"))
		r.expectAdminPassword(generated, first, "edited")

		t.Log("the cluster stays secured without its StatefulSet")
		const open = oneBroker + "security: {enabled: false}"
		r.deleteStatefulSet()
		r.fail(r.upgradeCommand(Chart(), open), "Set security.enabled=true")
		r.upgrade(Chart(), oneBroker, "--set", "storage.size=40Gi")
		r.expectSecured()

		t.Log("and in a reinstall")
		r.uninstall()
		r.fail(r.upgradeCommand(Chart(), open), "Set security.enabled=true")
		r.upgrade(Chart(), oneBroker)
		r.expectSecret("skein-admin", generated)
		r.expectSecured()
	})
}

func TestUpgradeLocksOutNoClient(t *testing.T) {
	forEachHelm(t, func(t *testing.T, r *release) {
		const remedy = "security.enabled=false"
		old := r.released(release090)
		installOld := func() { r.upgrade(old, oneBroker, "--set", "image.tag=old") }
		installOld()
		if out, err := r.anonymous("hello\n", "produce greetings"); err != nil {
			t.Fatalf("%v\n%s", err, out)
		}
		r.createSecret("skein-admin", "left by an earlier release")

		t.Log("an upgrade stops, whether or not it sees the StatefulSet")
		r.fail(r.upgradeCommand(Chart(), oneBroker), remedy)
		r.fail(r.upgradeCommand(Chart(), "{}", "--reset-then-reuse-values"), remedy)
		r.fail(r.helmCommand("template", "skein", Chart(), "--set", "replicas=1"), remedy)
		r.deleteStatefulSet()
		r.fail(r.upgradeCommand(Chart(), oneBroker), remedy)
		r.upgrade(old, "{}", "--reuse-values")
		r.uninstall()
		r.fail(r.upgradeCommand(Chart(), oneBroker), remedy)
		installOld()
		r.expectOpen()

		t.Log("--reuse-values keeps it open, and so does the remedy")
		r.upgrade(Chart(), "image: {tag: dev}", "--reuse-values")
		r.expectOpen()
		r.upgrade(Chart(), oneBroker, "--set", remedy)
		r.expectOpen()
		r.uninstall()
		r.fail(r.upgradeCommand(Chart(), oneBroker), "the existing cluster is open")
		r.upgrade(Chart(), oneBroker, "--set", remedy)
		r.expectOpen()

		t.Log("it is secured in two steps")
		r.upgrade(Chart(), oneBroker+"security: {mode: optional}")
		r.expectOpen()
		r.upgrade(Chart(), oneBroker+"security: {enabled: true}")
		r.expectSecured()
	})
}

// The first revision of an older chart holds a copy of the admin password. It runs today's broker, so
// that the data directory allows a rollback.
func TestUpgradeOpensNothing(t *testing.T) {
	for name, rotate := range map[string]func(*release){
		"edited":  func(r *release) { r.editSecret("skein-admin", "edited") },
		"deleted": func(r *release) { r.succeed(r.kubectl("delete", "secret", "skein-admin")) },
	} {
		t.Run(name, func(t *testing.T) {
			forEachHelm(t, func(t *testing.T, r *release) { testUpgradeOpensNothing(t, r, rotate) })
		})
	}
}

func testUpgradeOpensNothing(t *testing.T, r *release, rotate func(*release)) {
	const secured = oneBroker + "security: {enabled: true}"
	r.upgrade(r.released(release090), secured, "--set", "image.tag=dev")
	r.admin("hello\n", "produce greetings")
	first := r.password("skein-admin")
	r.fail(r.upgradeCommand(Chart(), oneBroker+"security: {enabled: false}"), "Set security.enabled=true")
	r.fail(r.helmCommand("template", "skein", Chart(), "--set", "replicas=1,security.enabled=true"), "security.adminSecret")

	t.Log("without the StatefulSet, an upgrade needs the release's values")
	r.deleteStatefulSet()
	r.fail(r.upgradeCommand(Chart(), oneBroker), "set security.enabled=true")
	r.upgrade(Chart(), "image: {tag: dev}", "--reuse-values")
	r.expectSecured()

	t.Log("it can be rolled back, and upgraded without its values")
	r.succeed(r.helmCommand("rollback", "skein", "1"))
	r.expectSecured()
	r.upgrade(Chart(), oneBroker)
	r.expectSecret("skein-admin", first)
	r.expectSecured()

	t.Log("no attempt restores the copy once the password is replaced")
	rotate(r)
	r.upgrade(Chart(), oneBroker)
	second := r.password("skein-admin")
	r.fail(r.helmCommand("rollback", "skein", "1"), "skein-admin")
	r.fail(r.helmCommand("rollback", "skein", "1"), "skein-admin")
	r.upgrade(Chart(), oneBroker)
	r.expectAdminPassword(second, first)
	r.expectSecured()
}

func TestRemovedAccessReturnsOnlyByHand(t *testing.T) {
	forEachHelm(t, func(t *testing.T, r *release) {
		const values = oneBroker + `
apply:
  users: [{name: shop}]
  acls:
    - {principal: shop, producer: true, topics: ["*"]}
    - {principal: shop, producer: true, topics: [payroll], deny: true}
  quotas: [{principal: shop, produceRate: 10MiB}]`
		access := func() string { return r.admin("", "acls list") + r.admin("", "quotas list") }
		rotate := func(password string) {
			t.Helper()
			r.editSecret("skein-user-shop", password)
			r.upgrade(Chart(), values)
			r.expectLogin("shop", password)
		}
		r.upgrade(Chart(), values)
		declared := access()
		if !strings.Contains(declared, "payroll") || !strings.Contains(declared, "10MiB") {
			t.Fatalf("the installation left:\n%s", declared)
		}

		byHand := tempFile(t, []byte("acls: [{principal: shop, operations: []}]\nquotas: [{principal: shop}]"))
		r.admin("", "apply --file "+byHand)
		revoked := access()
		rotate("second")
		if got := access(); got != revoked || got == declared {
			t.Fatalf("a new password changed\n%s\nto\n%s", revoked, got)
		}

		r.admin("", "users delete shop --yes")
		r.upgrade(Chart(), values)
		r.expectLogin("shop", "", "second")
		r.editSecret("skein-user-shop", "third")
		r.upgrade(Chart(), values)
		r.expectLogin("shop", "", "second", "third")

		r.admin("by-hand", "users create shop --new-password-file -")
		r.admin("", "apply --yes --file "+tempFile(t, []byte(values)))
		rotate("fourth")
		if got := access(); got != declared {
			t.Errorf("the user returns with\n%s\nwant\n%s", got, declared)
		}
	})
}
