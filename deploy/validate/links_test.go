package validate

import (
	"slices"
	"testing"

	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
)

func TestLinksSecretIsMounted(t *testing.T) { checkSecretFile(t, "links", "SKEIN_LINKS_FILE") }

func TestWebhooksSecretIsMounted(t *testing.T) { checkSecretFile(t, "webhooks", "SKEIN_WEBHOOKS_FILE") }

// checkSecretFile checks that the value NAME.secret mounts a Secret, and points a variable at NAME.yaml in it.
func checkSecretFile(t *testing.T, name, variable string) {
	for _, security := range []string{"security: {enabled: false}", managed} {
		pod := typed[appsv1.StatefulSet](t, release{}.upgrade(t, chart, name+": {secret: mine}\n"+security)["statefulsets/skein"]).Spec.Template.Spec
		broker := pod.Containers[0]
		if !slices.ContainsFunc(pod.Volumes, func(v corev1.Volume) bool { return v.Name == name && v.Secret.SecretName == "mine" }) ||
			!hasMount(broker, corev1.VolumeMount{Name: name, MountPath: "/etc/skein/" + name, ReadOnly: true}) ||
			!slices.Contains(broker.Env, corev1.EnvVar{Name: variable, Value: "/etc/skein/" + name + "/" + name + ".yaml"}) {
			t.Errorf("volumes %v, mounts %v, environment %v", pod.Volumes, broker.VolumeMounts, broker.Env)
		}
	}
}
