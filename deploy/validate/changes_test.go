package validate

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	batchv1 "k8s.io/api/batch/v1"
	corev1 "k8s.io/api/core/v1"
)

// shop returns values with a topic of the given retention, and a user with a generated password.
func shop(retention string) string {
	return secured(fmt.Sprintf("topics: [{name: orders, config: {retention: %s}}], users: [{name: shop}]", retention))
}

func secured(lists string) string {
	return "security: {enabled: true, tlsSecret: b, peerTLSSecret: c}\napply: {" + lists + "}\n"
}

func installShop(t *testing.T) *installation {
	in := newInstallation(t)
	in.expect(shop("1d"), "topics/orders", "users/shop")
	return in
}

// installChart060 leaves what chart 0.6.0 does for shop("1d"). With failed, a later upgrade of that
// chart has written the file, and has failed.
func installChart060(t *testing.T, failed bool) *installation {
	in := newInstallation(t)
	in.live["statefulsets/skein"] = values(t, `
{apiVersion: apps/v1, kind: StatefulSet, metadata: {annotations: {skein/security: required}}, spec: {replicas: 3, template: {spec: {
  containers: [{name: broker, env: [{name: SKEIN_AUTH, value: required},
    {name: SKEIN_TLS_CERT_FILE, value: /etc/skein/tls/tls.crt}, {name: SKEIN_PEER_TLS_CERT_FILE, value: /etc/skein/peer-tls/tls.crt}]}]}}}}`)
	for _, name := range []string{"skein-admin", "skein-user-shop"} {
		in.create("Secret", name, "{metadata: {annotations: {helm.sh/resource-policy: keep}}, data: {password: b2xk}}", "helm")
	}
	const file = "data: {skein.yaml: '{topics: [{name: orders, config: {retention: 1d}}], users: [{name: shop, passwordFile: password-0}]}'}"
	in.create("ConfigMap", "skein-apply", file, "helm")
	in.create("Secret", "sh.helm.release.v1.skein.v1", "metadata: {labels: {status: deployed}}", "Helm")
	in.revisions = append(in.revisions, release{})
	if failed {
		in.create("ConfigMap", "skein-apply", file, "helm")
		in.revisions = append(in.revisions, release{})
	}
	return in
}

func TestUpgradeAppliesOnlyChangedEntries(t *testing.T) {
	in := installShop(t)
	in.expect(shop("1d") + "replicas: 4")
	in.expect(shop("1d") + "image: {tag: new}")
	in.expect(shop("2d"), "topics/orders")
	in.expect(shop("1d"), "topics/orders")
	in.expect(secured("topics: [{name: new}, {name: orders, config: {retention: 1d}}], users: [{name: first}, {name: shop}]"), "topics/new", "users/first")
}

// Drift checks compare the next manifest with the installed one, and some compare the hooks too.
func TestUnchangedReleaseRendersTheSameManifest(t *testing.T) {
	const generated = "security: {enabled: true}\napply: {topics: [{name: a}], users: [{name: shop}]}"
	const blankLines = `apply: {schedules: [{name: a, topic: a, every: 1d, value: "one\n\ntwo\n"}]}`
	for _, version := range []string{"v3.19.0", "v4.2.0"} {
		for _, history := range [][]string{{shop("1d"), shop("2d")}, {generated}, {blankLines}} {
			in := newInstallation(t)
			in.helmVersion = version
			for _, text := range history {
				in.upgrade(text)
				installed := in.manifest
				in.expect(text)
				if in.manifest != installed {
					t.Errorf("with Helm %s, the manifest of %s changes:\n%s", version, text, firstDifference(installed, in.manifest))
				}
				hooks := in.hooks
				in.expect(text)
				if in.hooks != hooks {
					t.Errorf("with Helm %s, the hooks of %s keep changing:\n%s", version, text, firstDifference(hooks, in.hooks))
				}
			}
		}
	}
}

func firstDifference(before, after string) string {
	beforeLines := strings.Split(before, "\n")
	afterLines := strings.Split(after, "\n")
	for i := range min(len(beforeLines), len(afterLines)) {
		if beforeLines[i] != afterLines[i] {
			return "-" + beforeLines[i] + "\n+" + afterLines[i]
		}
	}
	return "the number of lines differs"
}

// The changes of a revision stay applied, even if an upgrade from an earlier one has changed nothing since.
func TestUnchangedUpgradeForgetsNoSuccess(t *testing.T) {
	user := func(secret string) string { return secured("users: [{name: a, passwordSecret: " + secret + "}]") }
	in := newInstallation(t)
	in.setPassword("first", "first")
	in.setPassword("second", "second")
	in.upgrade(user("first"))
	in.expect(user("second"), "users/a")
	later := in.revisions[1]
	in.rollback()
	in.expect(user("first"))
	in.rollbackTo(later)
	in.expect(user("second"))
}

// ACLs and quotas that were edited by hand stay.
func TestNewPasswordAppliesOnlyItsUser(t *testing.T) {
	withShop := secured(`users: [{name: shop}],
acls: [{principal: "User:shop", producer: true, topics: [a]}], quotas: [{principal: shop, produceRate: 1MiB}]`)
	in := newInstallation(t)
	in.expect(withShop, "acls/User:shop", "quotas/shop", "users/shop")
	in.setPassword("skein-user-shop", "rotated")
	in.expect(withShop, "users/shop")
}

func TestACLsOfAPrincipalAreAppliedTogether(t *testing.T) {
	const (
		allow = "{principal: shop, producer: true, topics: [a]}"
		deny  = "{principal: 'User:shop', producer: true, topics: [b], deny: true}"
		other = "{principal: other, operations: []}"
	)
	acls := func(entries ...string) string { return secured("acls: [" + strings.Join(entries, ",") + "]") }
	in := newInstallation(t)
	in.upgrade(acls(deny, other))
	in.expect(acls(allow, deny, other), "acls/User:shop", "acls/shop")
	in.expect(acls(other, deny, allow))
	in.expect(acls(other, deny), "acls/User:shop")
}

func TestUnfinishedChangesAreRetried(t *testing.T) {
	in := installShop(t)
	in.attempt(shop("2d"), false)
	in.attempt(shop("2d"), false)
	in.expect(shop("2d"), "topics/orders")
	in.expect(shop("2d"))

	in.attempt(shop("3d"), false) // which may have changed the topic
	in.expect(shop("2d"), "topics/orders")

	in.live["persistentvolumeclaims"] = values(t, `
{apiVersion: v1, kind: PersistentVolumeClaimList, items: [{metadata: {name: data-skein-0}}]}`)
	in.upgrade(shop("4d") + "replicas: 0")
	in.expect(shop("4d")+"replicas: 3", "topics/orders")
}

// Helm 3 does not remove a key that a failed upgrade has added to the ConfigMap.
func TestOnlyTheLatestChangesAreRetried(t *testing.T) {
	in := installShop(t)
	in.attempt(shop("2d"), false)
	in.live["configmaps/skein-apply"]["data"].(map[string]any)["changes-0.yaml"] = "users: [{name: shop}]"
	in.expect(shop("2d"), "topics/orders")
}

func TestNewClusterGetsEverything(t *testing.T) {
	in := installShop(t)
	in.upgrade(shop("1d") + "replicas: 0") // and no volume is left
	in.expect(shop("1d")+"replicas: 3", "topics/orders", "users/shop")

	in.revisions = nil // an uninstall, which keeps the Secrets
	in.attempt(shop("1d"), false)
	in.expect(shop("1d"), "topics/orders", "users/shop")
}

func TestUpgradeAfterRollback(t *testing.T) {
	in := installShop(t)
	in.setPassword("skein-user-shop", "rotated")
	in.expect(shop("30d"), "topics/orders", "users/shop")
	in.rollback()
	in.expect(shop("1d"))

	in.setPassword("skein-user-shop", "rotated again")
	in.attempt(shop("2d"), false)
	in.rollback()
	in.expect(shop("2d"), "topics/orders", "users/shop")
}

// A rollback runs no Job, so the next upgrade undoes the change in the brokers.
func TestUpgradeCompletesARollback(t *testing.T) {
	topic := func(config string) string { return "topics: [{name: a, config: {" + config + "}}]" }
	for _, tc := range []struct {
		good, mistake string
		want          []string
	}{
		{"acls: [{principal: a, operations: []}]", "acls: [{principal: a, producer: true, topics: [b]}]", []string{"acls/a"}},
		{topic("retention: 30d"), topic("retention: 1h"), []string{"topics/a"}},
		{topic("retention: -1"), topic("retention: default"), []string{"topics/a"}},
		{topic("retainUnsettled: true"), topic("retainUnsettled: false"), []string{"topics/a"}},
		{topic("retention: 1d, segmentAge: 1h"), topic("retention: 1d, segmentAge: 2h"), []string{"topics/a"}},
		// These could delete records, or revive a password.
		{topic("retention: 30d"), topic("retention: -1"), nil},
		{topic("retention: default"), topic("retention: 30d"), nil},
		{topic("retention: 30d, retentionBytes: 1GiB"), topic("retention: 1h, retentionBytes: 2GiB"), nil},
		{"users: [{name: a, passwordSecret: first}]", "users: [{name: a, passwordSecret: second}]", nil},
	} {
		t.Run(tc.mistake, func(t *testing.T) {
			in := newInstallation(t)
			in.setPassword("first", "first")
			in.setPassword("second", "second")
			in.upgrade(secured(tc.good))
			in.upgrade(secured(tc.mistake))
			in.rollback()
			in.expect(secured(tc.good), tc.want...)
			in.expect(secured(tc.good))
		})
	}
}

// Helm deletes an object that has the name of a hook.
func TestHooksReplaceNoForeignSecret(t *testing.T) {
	for _, name := range []string{"skein-admin", "skein-user-shop", "skein-applied"} {
		in := newInstallation(t)
		in.create("Secret", name, "data: {admin-password: c2VjcmV0}", "kubectl")
		_, err := in.render(shop("1d"))
		if !strings.Contains(fmt.Sprint(err), "the Secret "+name) {
			t.Errorf("with a Secret %s: %v", name, err)
		}
	}
}

// With --yes, a sync would lower a retention that an operator has raised.
func TestJobConfirmsNothing(t *testing.T) {
	args := applyPod(t, release{}.upgrade(t, chart, shop("1d"))).Spec.Containers[0].Args
	if slices.Contains(args, "--yes") {
		t.Errorf("the Job runs %q", args)
	}
}

func TestChangedSecretsAreApplied(t *testing.T) {
	own := func(secret string) string {
		return secured("users: [{name: shop}, {name: worker, passwordSecret: " + secret + "}]")
	}
	in := newInstallation(t)
	in.setPassword("spare", "spare")
	in.upgrade(own("late"))
	in.setPassword("late", "first")
	in.expect(own("late"), "users/worker")
	in.setPassword("late", "first")
	in.expect(own("late"))
	in.setPassword("late", "second")
	in.expect(own("late"), "users/worker")
	in.expect(own("spare"), "users/worker")
	delete(in.live, "secrets/skein-user-shop")
	in.expect(own("spare"), "users/shop")
	in.expect(own("spare"))

	in.create("Secret", "parent", "{metadata: {annotations: {meta.helm.sh/release-name: skein}}, data: {password: b2xk}}", "helm")
	in.upgrade(own("parent"))
	in.expect(own("parent"), "users/worker")
	delete(in.live, "secrets/parent") // so that the parent chart generates it again
	in.expect(own("parent"), "users/worker")
}

func TestFirstUpgradeFromChart060(t *testing.T) {
	for _, version := range []string{"v3.19.0", "v4.2.0"} {
		in := installChart060(t, false)
		in.helmVersion = version
		in.attempt(shop("1d"), false)
		in.expect(shop("1d"))
	}
	installChart060(t, false).expect(shop("2d"), "topics/orders")
	installChart060(t, true).expect(shop("1d"), "topics/orders", "users/shop")

	in := installChart060(t, false)
	in.setPassword("skein-user-shop", "rotated")
	in.expect(shop("1d"), "users/shop")
}

func TestRevisionsHoldNoPassword(t *testing.T) {
	const secret = "secrets/skein-user-shop"
	expectCopy := func(in *installation, want bool) {
		t.Helper()
		in.upgrade(shop("1d"))
		if _, got := in.revisions[len(in.revisions)-1][secret]; got != want {
			t.Errorf("with Helm %s, revision %d has the Secret: %t, want %t", in.helmVersion, len(in.revisions), got, want)
		}
	}
	for version, needsCopy := range map[string]bool{"v3.19.0": true, "v4.1.1": true, "v4.2.0+a+b": false, "v4.10.0": false} {
		fresh := newInstallation(t)
		fresh.helmVersion = version
		expectCopy(fresh, false)
		expectCopy(fresh, false)

		old := installChart060(t, false)
		old.helmVersion = version
		expectCopy(old, needsCopy)
		expectCopy(old, needsCopy)
		old.setPassword("skein-user-shop", "rotated")
		expectCopy(old, false)
		expectCopy(old, false)
	}
}

func TestDefaultRevisionsHoldNoAdminPassword(t *testing.T) {
	const secret = "secrets/skein-admin"
	for _, version := range []string{"v3.19.0", "v4.2.0"} {
		reinstalled := installChart060(t, false)
		reinstalled.revisions = nil
		for _, in := range []*installation{newInstallation(t), reinstalled} {
			in.helmVersion = version
			in.upgrade(secured(""))
			generated := fmt.Sprint(in.live[secret]["data"])
			in.upgrade(secured(""))
			if fmt.Sprint(in.live[secret]["data"]) != generated {
				t.Errorf("with Helm %s, an upgrade changes the admin password", version)
			}
			for i, revision := range in.revisions {
				if revision[secret] != nil {
					t.Errorf("with Helm %s, revision %d holds the admin password", version, i+1)
				}
			}
		}
	}
}

// Kubernetes rejects a change of type, and so a rollback to a revision with an Opaque copy.
func TestReplacedPasswordGetsAnotherType(t *testing.T) {
	for _, version := range []string{"v3.19.0", "v4.2.0"} {
		in := installChart060(t, false)
		in.helmVersion = version
		in.expect(shop("1d"))
		in.setPassword("skein-user-shop", "rotated")
		delete(in.live, "secrets/skein-admin")
		in.expect(shop("1d"), "users/shop")
		in.expect(shop("1d"))
		for _, name := range []string{"skein-admin", "skein-user-shop"} {
			if got := typed[corev1.Secret](t, in.live["secrets/"+name]).Type; got != corev1.SecretTypeBasicAuth {
				t.Errorf("with Helm %s, %s has the type %q", version, name, got)
			}
		}
		if got := typed[corev1.Secret](t, in.live["secrets/skein-user-shop"]).Data["password"]; string(got) != "rotated" {
			t.Errorf("with Helm %s, the password is %q", version, got)
		}
	}
}

// Helm would delete it on leaving the release.
func TestReplacedSecretIsKept(t *testing.T) {
	in := installChart060(t, false)
	in.create("Secret", "skein-admin", "data: {password: bWluZQ==}", "kubectl")
	in.upgrade(shop("1d"))
	got := fmt.Sprint(in.live["secrets/skein-admin"])
	if !strings.Contains(got, "helm.sh/resource-policy:keep") || !strings.Contains(got, "password:bWluZQ==") {
		t.Errorf("the Secret is %s", got)
	}

	in.create("Secret", "skein-user-shop", "data: {password: bWluZQ==}", "kubectl")
	in.expect(shop("1d"), "users/shop")
	in.expect(shop("1d"))
}

func TestJobRetriesOnlyUntilBrokersAcceptItsLogin(t *testing.T) {
	const optional = oneTopic + "security: {enabled: true, mode: optional, " + existing + "}"
	in := newInstallation(t)
	in.setPassword("a", "first")
	expectRetries := func(text string, want int32) {
		t.Helper()
		in.upgrade(text)
		job := typed[batchv1.Job](t, in.live["jobs/skein-apply"]).Spec
		if *job.BackoffLimit != want || job.ActiveDeadlineSeconds == nil {
			t.Errorf("the Job has %d retries, want %d and a deadline", *job.BackoffLimit, want)
		}
	}
	expectRetries(oneTopic+"security: {enabled: false}", 0)
	expectRetries(optional, 3)
	expectRetries(optional, 0)
	in.setPassword("a", "rotated")
	expectRetries(optional, 3)
	expectRetries(optional, 0)
}

// Brokers keep the retention in effect unless a variable has a value, so the chart must supply none.
func TestOmittedRetentionStaysUnset(t *testing.T) {
	const before = "settings: {retention-age: 30d, backup-retention: 7d}"
	for _, after := range []string{"{}", "settings: {retention-age: '', backup-retention: ''}", "archive: {url: 's3://b/p', secret: keys}"} {
		_, pod := archiveOf(t, release{}.upgrade(t, chart, before).upgrade(t, chart, after))
		for _, v := range pod.Containers[0].Env {
			if strings.Contains(v.Name, "RETENTION") && v.Value != "" {
				t.Errorf("with %s, the chart sets %s=%s", after, v.Name, v.Value)
			}
		}
	}
}
