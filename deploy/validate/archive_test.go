package validate

import (
	"fmt"
	"reflect"
	"slices"
	"strings"
	"testing"

	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
)

// archiveOf returns the archive variables of a release, and its pod.
func archiveOf(t *testing.T, r release) (env []string, pod corev1.PodSpec) {
	pod = typed[appsv1.StatefulSet](t, r["statefulsets/skein"]).Spec.Template.Spec
	for _, v := range pod.Containers[0].Env {
		if name, ok := strings.CutPrefix(v.Name, "SKEIN_ARCHIVE_"); ok {
			if v.ValueFrom != nil {
				v.Value = v.ValueFrom.SecretKeyRef.Name + "." + v.ValueFrom.SecretKeyRef.Key
			}
			env = append(env, name+"="+v.Value)
		}
	}
	return env, pod
}

func TestArchiveKeysComeFromASecret(t *testing.T) {
	env, _ := archiveOf(t, release{}.upgrade(t, chart, "archive: {url: 's3://b/p', endpoint: 'http://s3:8333', region: r, secret: keys}"))
	if got := fmt.Sprint(env); got != "[ENDPOINT=http://s3:8333 REGION=r URL=s3://b/p ACCESS_KEY=keys.accessKey SECRET_KEY=keys.secretKey]" {
		t.Error(got)
	}
}

func TestArchiveWithAPrivateCA(t *testing.T) {
	for _, others := range []string{"security: {enabled: false}", managed, "links: {secret: links}"} {
		env, pod := archiveOf(t, release{}.upgrade(t, chart,
			"archive: {url: 's3://b', workloadIdentity: true, hostStyle: true, caSecret: store-ca, encryption: alias/k}\n"+others))
		if fmt.Sprint(env) != "[CA_FILE=/etc/skein/archive-ca/ca.crt ENCRYPTION=alias/k HOST_STYLE=true URL=s3://b WORKLOAD_IDENTITY=true]" ||
			!hasMount(pod.Containers[0], corev1.VolumeMount{Name: "archive-ca", MountPath: "/etc/skein/archive-ca", ReadOnly: true}) ||
			!slices.ContainsFunc(pod.Volumes, func(v corev1.Volume) bool { // the Secret's private key stays out
				return v.Name == "archive-ca" && v.Secret.SecretName == "store-ca" && len(v.Secret.Items) == 1
			}) {
			t.Errorf("%v, volumes %v", env, pod.Volumes)
		}
	}
}

func TestArchiveWithWorkloadIdentity(t *testing.T) {
	r := release{}.upgrade(t, chart, "archive: {url: 's3://b', workloadIdentity: true}\nserviceAccount: {annotations: {eks.amazonaws.com/role-arn: role}}")
	env, _ := archiveOf(t, r)
	annotations := typed[corev1.ServiceAccount](t, r["serviceaccounts/skein"]).Annotations
	if fmt.Sprint(env) != "[URL=s3://b WORKLOAD_IDENTITY=true]" || annotations["eks.amazonaws.com/role-arn"] != "role" {
		t.Errorf("%v, annotations %v", env, annotations)
	}
}

func TestArchiveOnAzure(t *testing.T) {
	env, _ := archiveOf(t, release{}.upgrade(t, chart, "archive: {url: 'azblob://acme/backups/p', secret: keys}"))
	if got := fmt.Sprint(env); got != "[URL=azblob://acme/backups/p SECRET_KEY=keys.accountKey SESSION_TOKEN=keys.sasToken]" {
		t.Error(got)
	}
	r := release{}.upgrade(t, chart, "archive: {url: 'azblob://acme/backups', workloadIdentity: true}\npodLabels: {team: a}")
	if labels := typed[appsv1.StatefulSet](t, r["statefulsets/skein"]).Spec.Template.Labels; labels["azure.workload.identity/use"] != "true" || labels["team"] != "a" {
		t.Errorf("labels %v", labels)
	}
}

func TestArchiveOnASharedVolume(t *testing.T) {
	for _, security := range []string{"security: {enabled: false}", managed} {
		env, pod := archiveOf(t, release{}.upgrade(t, chart, "archive: {claim: shared}\n"+security))
		if fmt.Sprint(env) != "[URL=file:///archive]" ||
			!hasMount(pod.Containers[0], corev1.VolumeMount{Name: "archive", MountPath: "/archive"}) ||
			!slices.ContainsFunc(pod.Volumes, func(v corev1.Volume) bool {
				return v.Name == "archive" && v.PersistentVolumeClaim.ClaimName == "shared"
			}) {
			t.Errorf("%v, volumes %v", env, pod.Volumes)
		}
	}
}

func TestIncompleteArchiveValues(t *testing.T) {
	for text, want := range map[string]string{
		"archive: {url: 's3://b'}":                                    "needs either archive.secret or archive.workloadIdentity",
		"archive: {url: 's3://b', secret: k, workloadIdentity: true}": "needs either",
		"archive: {url: 's3://b', secret: k, claim: c}":               "archive.claim cannot be combined",
		"archive: {url: 'file:///tmp'}":                               "url",
		"archive: {url: 's3://key:secret@b', secret: k}":              "url",
		"archive: {secret: k}":                                        "need archive.url",
		"archive: {caSecret: k}":                                      "need archive.url",
		"settings: {archive-session-token: s}":                        "use archive.secret",
		"settings: {archive-secret-key: s}":                           "use archive.secret",
	} {
		if _, err := Chart(chart, "skein", "prod", templateValues(t, text)); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: got %v, want an error with %q", text, err, want)
		}
	}
}

func hasMount(container corev1.Container, want corev1.VolumeMount) bool {
	return slices.ContainsFunc(container.VolumeMounts, func(m corev1.VolumeMount) bool { return reflect.DeepEqual(m, want) })
}
