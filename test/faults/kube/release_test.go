//go:build kube

package kube

import (
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/skeinmq/skein/test/harness"
)

// release060 is the last release whose chart applies every entry in each upgrade. Today's chart reads
// what that one stored.
const release060 = "63e0fc0c"

// release090 is the last release whose chart is open by default, and keeps generated passwords in its
// revisions. Today's chart reads what that one stored too.
const release090 = "f5787ada"

// release is the release skein with one broker, as an operator with one version of Helm manages it.
type release struct {
	t       *testing.T
	node    *Node
	pods    *jobRunner
	helm    string // path of the program
	isHelm3 bool
}

// forEachHelm runs test with Helm 3 and Helm 4, each on a control plane of its own. The image tag
// "released" is 0.6.0.
func forEachHelm(t *testing.T, test func(*testing.T, *release)) {
	broker := harness.ReleasedBroker(t, release060)
	for _, version := range []struct {
		name    string
		program func(testing.TB, string) string
	}{{"helm3", clientProgram}, {"helm4", program}} {
		t.Run(version.name, func(t *testing.T) {
			n := StartNode(t, 1, nil)
			n.mu.Lock()
			n.images["skein:released"] = broker
			n.mu.Unlock()
			test(t, &release{t: t, node: n, pods: startJobRunner(t, n), helm: version.program(t, "helm"), isHelm3: version.name == "helm3"})
		})
	}
}

func chart060(t *testing.T) string {
	return filepath.Join(harness.ReleasedSource(t, release060), "deploy", "helm", "skein")
}

// released returns the chart of a release, and gives its image the tag "old".
func (r *release) released(commit string) string {
	broker := harness.ReleasedBroker(r.t, commit)
	r.node.mu.Lock()
	r.node.images["skein:old"] = broker
	r.node.mu.Unlock()
	return filepath.Join(harness.ReleasedSource(r.t, commit), "deploy", "helm", "skein")
}

// lastRelease is released for the last release.
func (r *release) lastRelease() string { return r.released(harness.LastRelease) }

// succeed runs a command, and returns its output.
func (r *release) succeed(cmd *exec.Cmd) string {
	r.t.Helper()
	out, err := cmd.CombinedOutput()
	if err != nil {
		r.t.Fatalf("%s: %v\n%s", cmd, err, out)
	}
	return string(out)
}

// fail runs a command that must fail with some text in its output.
func (r *release) fail(cmd *exec.Cmd, want string) {
	r.t.Helper()
	out, err := cmd.CombinedOutput()
	if err == nil || !strings.Contains(string(out), want) {
		r.t.Fatalf("%s: %v\n%s\nwant a failure with %q", cmd, err, out, want)
	}
}

func (r *release) helmCommand(args ...string) *exec.Cmd { return r.node.Plane.command(r.helm, args...) }

func (r *release) kubectl(args ...string) *exec.Cmd {
	return r.node.Plane.command(clientProgram(r.t, "kubectl"), args...)
}

// upgradeCommand installs or upgrades the release with the text of a values file.
func (r *release) upgradeCommand(chart, values string, flags ...string) *exec.Cmd {
	return r.helmCommand(upgradeArgs(chart, append(flags, "--values", tempFile(r.t, []byte(values)))...)...)
}

func (r *release) upgrade(chart, values string, flags ...string) {
	r.t.Helper()
	r.succeed(r.upgradeCommand(chart, values, flags...))
}

func (r *release) rollback() {
	r.t.Helper()
	r.succeed(r.helmCommand("rollback", "skein"))
}

// uninstall returns when the pods are gone. Their volumes stay.
func (r *release) uninstall() {
	r.t.Helper()
	r.succeed(r.helmCommand("uninstall", "skein"))
	r.node.await(r.t, 0)
	r.node.mu.Lock()
	r.node.admitted = false
	r.node.mu.Unlock()
}

// password returns the password in a Secret.
func (r *release) password(secret string) string {
	return string(r.node.Plane.secret(r.t, secret)["password"])
}

func (r *release) createSecret(name, password string) {
	r.t.Helper()
	r.succeed(r.kubectl("create", "secret", "generic", name, "--from-literal=password="+password))
}

func (r *release) editSecret(name, password string) {
	r.t.Helper()
	r.succeed(r.kubectl("patch", "secret", name, "--patch", `{"stringData": {"password": "`+password+`"}}`))
}

// isRolledOut reports whether all pods are ready, and none is about to restart.
func (r *release) isRolledOut() bool {
	var set struct {
		Metadata struct{ Generation int }
		Spec     struct{ Replicas int }
		Status   struct {
			ObservedGeneration int
			UpdateRevision     string
		}
	}
	must(r.t, r.node.Plane.call("GET", paths["StatefulSet"]+"/skein", nil, &set))
	if set.Status.ObservedGeneration < set.Metadata.Generation {
		return false
	}
	var updated struct{ Items []pod }
	selector := "?labelSelector=controller-revision-hash=" + set.Status.UpdateRevision
	must(r.t, r.node.Plane.call("GET", paths["Pod"]+selector, nil, &updated))
	for _, p := range updated.Items {
		isServing := slices.Contains(r.node.readyPods(), r.node.address(&p))
		if !isServing || p.Metadata.DeletionTimestamp != nil {
			return false
		}
	}
	return len(updated.Items) == set.Spec.Replicas
}

// cli runs a command line of the CLI as a user. It first waits for the rollout, because Helm returns
// before a changed pod has restarted, and the only broker is unavailable meanwhile.
func (r *release) cli(user, password, stdin, line string) (string, error) {
	harness.Eventually(r.t, ready, "the pods are rolled out", r.isRolledOut)
	return r.pods.exec(stdin, slices.Insert(strings.Fields(line), 1,
		"--broker=https://skein:9250", "--user="+user,
		"--ca-file="+tempFile(r.t, r.node.Plane.secret(r.t, "skein-tls")["ca.crt"]),
		"--password-file="+tempFile(r.t, []byte(password)),
	)...)
}

func (r *release) admin(stdin, line string) string {
	r.t.Helper()
	out, err := r.cli("admin", r.password("skein-admin"), stdin, line)
	if err != nil {
		r.t.Fatalf("%s: %v\n%s", line, err, out)
	}
	return out
}

// expectLogin checks that one password of a user works, and that the others are rejected.
// With valid empty, none works.
func (r *release) expectLogin(user, valid string, invalid ...string) {
	r.t.Helper()
	if valid != "" {
		if out, err := r.cli(user, valid, "", "whoami"); err != nil {
			r.t.Fatalf("%s cannot log in with %q: %v\n%s", user, valid, err, out)
		}
	}
	for _, password := range invalid {
		if out, _ := r.cli(user, password, "", "whoami"); !strings.Contains(out, "status 401") {
			r.t.Fatalf("%s logs in with %q, want status 401:\n%s", user, password, out)
		}
	}
}

func (r *release) expectSecret(name, want string) {
	r.t.Helper()
	if got := r.password(name); got != want {
		r.t.Fatalf("the Secret %s has the password %q, want %q", name, got, want)
	}
}

func (r *release) expectRetention(topic, want string) {
	r.t.Helper()
	out := r.admin("", "topics config "+topic)
	if !strings.Contains(strings.Join(strings.Fields(out), " "), "retention "+want+" ") {
		r.t.Fatalf("the retention of %s is not %s:\n%s", topic, want, out)
	}
}

// lastLog returns the output of the Job's latest pod, and how many pods have run since the last call.
func (r *release) lastLog() (log string, runs int) {
	for ; len(r.pods.logs) > 0; runs++ {
		log = <-r.pods.logs
	}
	return log, runs
}
